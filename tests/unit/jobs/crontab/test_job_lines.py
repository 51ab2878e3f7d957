"""The lines that belong to a job: its command, and the launcher of its late runs."""

from dataclasses import replace

import pytest

from leader.guards.line_name import job_name_for_line
from leader.jobs.crontab.job_lines import (
    find_local_jobs,
    read_claiming_commands,
    read_commands,
    read_job_lines,
    read_short_commands,
)
from leader.model.job_status import JobStatus
from tests.support.inventories import CrontabTree
from tests.support.node import PROJECT
from tests.unit.display.job_examples import JOBS, LINE
from tests.unit.jobs.crontab.test_scanner import SHELL, SPOOL, scan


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
