"""The lines that belong to a job: its command, and the launcher of its late runs."""

from dataclasses import replace

import pytest

from leader.errors import Refused
from leader.guards.crontab_shell import current_user
from leader.guards.line_name import job_name_for_line
from leader.jobs.crontab import job_lines
from leader.jobs.crontab.job_lines import (
    cron_root,
    find_local_jobs,
    has_own_launcher,
    output_redirections,
    read_children,
    read_claiming_commands,
    read_commands,
    read_job_lines,
    read_short_commands,
)
from leader.model.job_status import JobStatus, JobStatusReport
from tests.support.inventories import CrontabTree
from tests.support.node import PROJECT
from tests.unit.display.job_examples import JOBS, LINE
from tests.unit.jobs.crontab.crontab_tree import SHELL, SPOOL, scan


@pytest.mark.parametrize(("schedule", "expected"), [("0 2 * * *", ["backup --all"]), ("0 3 * * *", [])])
def test_command_is_shown_only_while_its_line_has_the_reported_schedule(
    tmp_path, monkeypatch, schedule, expected
):
    """After an edit, the line with that number may belong to another job."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    CrontabTree(tmp_path).write(f"{schedule} root backup --all\n", LINE.file)
    job = JobStatus("backup", lines=(replace(LINE, number=1, schedule="0 2 * * *"),))
    assert list(read_commands(replace(JOBS, jobs=(job,))).values()) == expected


def test_claiming_command_is_given_only_for_a_readable_line(tmp_path, monkeypatch):
    """The agent reports only the reason."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    CrontabTree(tmp_path).write("@daily root a\n@daily root leader is-leader && backup &\n", LINE.file)
    view = replace(LINE, guard="is-leader", ask_reason="background")
    job = JobStatus("backup", lines=(view,))
    assert read_claiming_commands(job, [view])[view].endswith("leader is-leader && backup")
    assert read_claiming_commands(job, []) == {}
    looping = replace(view, ask_reason="loop")
    assert read_claiming_commands(replace(job, lines=(looping,)), [looping]) == {}


def test_line_is_found_by_the_name_that_it_requests(tmp_path, monkeypatch):
    """Only the scan of all crontabs grants that name."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    CrontabTree(tmp_path).write("@daily root LEADER_JOB=dump leader is-leader && backup\n", LINE.file)
    assert [local.guard.number for local in read_job_lines(LINE.file, JobStatus("dump"))] == [1]
    assert read_job_lines(LINE.file, JobStatus("other")) == []


def test_typed_name_finds_exact_and_short_names(tmp_path, monkeypatch):
    """A chosen name has no short form."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    lines = ("pg_dump shop", "pg_dump blog", "LEADER_JOB=db-statistics analyze")
    CrontabTree(tmp_path).write(SHELL + "".join(f"@daily root {line}\n" for line in lines))
    names = ("pg_dump", job_name_for_line("root", "default", b"pg_dump blog")[:12], "db-statistics", "db")
    assert [len(find_local_jobs(name, str(tmp_path / "socket"))) for name in names] == [2, 1, 1, 0]


@pytest.mark.parametrize(
    ("name", "guards", "command", "expected"),
    [
        ("dump-aaaaaaaaaa", ["leader-once", "once"], "dump shop", ["dump shop"]),
        ("dump-aaaaaaaaaa", ["leader-once"], "dump $LEADER_JOB", ["dump $LEADER_JOB"]),
        ("backup", ["leader-once"], "dump shop", []),
        ("db-statistics", ["once"], "dump shop", []),
        ("db-statistics", ["leader-once"], "LEADER_JOB=db-statistics dump shop", []),
    ],
)
def test_summary_has_only_the_commands_of_generated_names(
    tmp_path, monkeypatch, name, guards, command, expected
):
    """A chosen name can look generated."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    CrontabTree(tmp_path).write(f"\n{LINE.schedule} root {command}\n", LINE.file)
    job = JobStatus(name, lines=tuple(replace(LINE, guard=guard) for guard in guards))
    assert list(read_short_commands(replace(JOBS, jobs=(job,))).values()) == expected


@pytest.mark.parametrize(
    ("text", "name", "has_launcher"),
    [
        ((PROJECT / "packaging/cron/leader-catch-up").read_text(), "/etc/cron.d/leader-catch-up", True),
        ("* * * * * leader job catch-up\n", f"{SPOOL}/daemon", True),
        ("* * * * * bin leader job catch-up\n", "/etc/cron.d/other", False),
        ("0 * * * * root leader job catch-up\n", "/etc/cron.d/other", False),
        ("#* * * * * root leader job catch-up\n", "/etc/cron.d/other", False),
        ("* * * * * root leader job catch-up\n", "/etc/cron.d/other.dpkg-old", False),
        (f"{SHELL}* * * * * root leader job catch-up\n", "/etc/cron.d/other", False),
    ],
    ids=["package", "own user", "other user", "hourly", "comment", "ignored file", "guarded"],
)
def test_scanner_finds_a_launcher_only_if_cron_runs_it_for_that_line(tmp_path, text, name, has_launcher):
    """The line belongs to the user daemon."""
    tree = CrontabTree(tmp_path)
    tree.write("0 0 * * * daemon leader once backup --catch-up 6h -- job >> log 2>&1\n")
    tree.write(text, name)
    (line,) = (line for line in scan(tree).lines if line.job == "backup")
    assert (line.can_start_late, line.has_launcher) == (True, has_launcher)


@pytest.fixture
def tree(tmp_path, monkeypatch):
    """Provide the machine's crontabs."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    return CrontabTree(tmp_path)


@pytest.mark.parametrize(
    ("command", "targets"),
    [
        ("dump", []),
        ("dump >>/log 2>&1 </input", ["/log"]),
        ("dump 2>/errors | logger -t dump", ["the program logger"]),
        ("dump | gzip >/dump.gz", ["/dump.gz"]),
        ("dump | </input", []),
        ("dump; { a >/a; b | mail root; } >/b", ["/b", "/a", "the program mail"]),
        ("sh -c 'dump >/inner' >/outer", ["/outer", "/inner"]),
    ],
)
def test_output_goes_to_the_files_or_last_programs_of_pipelines(tree, command, targets):
    """They explain why a run has no stored output."""
    tree.write(f"@daily root leader once backup -- {command}\n", LINE.file)
    assert output_redirections(JobStatus("backup", lines=(LINE,))) == targets


def test_output_is_unknown_without_a_readable_line(tree):
    """That differs from a line without redirections. A line beyond cron's limit is not parsed."""
    job = JobStatus("backup", lines=(LINE,))
    assert output_redirections(job) is None
    tree.write(f"{SHELL}@daily root LEADER_JOB=backup dump >/{'x' * 1000}\n", LINE.file)
    assert output_redirections(job) is None


def test_line_of_another_election_belongs_to_another_job(tree):
    """A job's key is its name and its election."""
    tree.write("@daily root leader once a -- x\n@daily root leader once a --election db -- x\n", LINE.file)
    assert [local.guard.number for local in read_job_lines(LINE.file, JobStatus("a", "db"))] == [2]


@pytest.mark.parametrize(
    ("file", "mode", "message"),
    [
        ("/etc/cron.d/app.bak", 0o600, "cron does not load"),
        ("/etc/cron.d/app", 0o666, "cron does not load"),
        ("/etc/cron.d/other", 0o600, "cannot be read: No such file"),
    ],
)
def test_file_that_cron_does_not_load_is_refused(tree, file, mode, message):
    """Its name or its mode is wrong, or it is missing."""
    for name in ("app", "app.bak"):
        tree.write("@daily root leader once a -- x\n", f"/etc/cron.d/{name}", mode)
    with pytest.raises(Refused, match=message):
        read_job_lines(file, JobStatus("a"))


def test_crash_of_the_parser_refuses_only_its_file(tree, monkeypatch):
    """The error's text could quote the crontab."""
    tree.write("@daily root leader once a -- x\n", LINE.file)
    monkeypatch.setattr(job_lines, "load_crontab", lambda *_: 1 // 0)
    with pytest.raises(Refused, match="cannot be read: it cannot be parsed"):
        read_job_lines(LINE.file, JobStatus("a"))


def test_ignored_scheduler_explains_only_a_file_that_is_no_crontab(tree, monkeypatch):
    """Under `leader cron`, `docker exec` as another user cannot read the scheduler's copy."""
    tree.write("@daily root leader once a -- x\n", LINE.file)
    monkeypatch.setattr(job_lines, "explain_ignored_scheduler", lambda _socket: "it runs as user 1000")
    assert read_job_lines(LINE.file, JobStatus("a"))
    with pytest.raises(Refused, match="it runs as user 1000"):
        read_job_lines("/app/crontab", JobStatus("a"))


def test_commands_are_shown_only_for_this_nodes_existing_lines(tree):
    """Another node's file of that name may have other commands."""
    tree.write(f"{LINE.schedule} root a\n{LINE.schedule} root b\n", LINE.file)
    own, other, gone = (replace(LINE, number=n, nodes=(node,)) for n, node in enumerate("aba", 1))
    assert read_commands(JobStatusReport("a", 0, (JobStatus("job", lines=(own, other, gone)),))) == {own: "a"}


def test_children_are_the_enabled_jobs_that_need_a_parent_at_any_depth(tree):
    """A job below a disabled one still counts, and a cycle ends the search."""
    parents = {"dump": "mail", "pack": "dump", "send": "pack", "mail": "send", "other": "unrelated"}
    text = "".join(
        f"@daily root leader once {job} --needs {parent} -- x\n" for job, parent in parents.items()
    )
    tree.write(text, LINE.file)
    line = replace(LINE, nodes=("a",))
    jobs = tuple(JobStatus(job, lines=(line,), disabled=job in ("dump", "send")) for job in parents)
    assert read_children(JobStatusReport("a", 0, jobs), {("dump", "default")}) == ["pack", "mail"]
    assert read_children(JobStatusReport("b", 0, jobs), {("dump", "default")}) == []


def test_own_launcher_is_a_line_in_the_users_own_crontab(tree):
    """It must run every minute."""
    user = current_user()
    assert not has_own_launcher(user)
    tree.write("0 * * * * leader job catch-up\n", f"{SPOOL}/{user}")
    assert not has_own_launcher(user)
    tree.write("* * * * * leader job catch-up\n", f"{SPOOL}/{user}")
    assert has_own_launcher(user)


@pytest.mark.parametrize(("value", "root"), [("", "/"), ("none", "/"), ("/srv/root", "/srv/root")])
def test_root_of_the_crontabs_is_the_variable_if_that_is_a_path(monkeypatch, value, root):
    """`none` only turns the scan off."""
    monkeypatch.setenv("LEADER_CRON_ROOT", value)
    assert str(cron_root()) == root


def test_only_the_call_with_the_setting_is_a_child_and_only_if_its_user_may_run_jobs(tree):
    """Both calls share a line. The parent itself is unknown to this node."""
    tree.write("@daily root leader once pack --needs dump -- x; leader once other -- x\n", LINE.file)
    for may_claim, children in ((True, ["pack"]), (False, [])):
        line = replace(LINE, nodes=("a",), may_claim=may_claim)
        jobs = tuple(JobStatus(job, lines=(line,)) for job in ("pack", "other"))
        assert read_children(JobStatusReport("a", 0, jobs), {("dump", "default")}) == children
