"""What the scan of one crontab adds to the inventory, given the doctor's findings."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.jobs.crontab.container.scheduler_file import scheduler_file
from leader.jobs.crontab.dialects import CRONIE
from leader.jobs.crontab.file_scan import (
    UNREADABLE_LINE,
    WRONG_PERMISSIONS,
    CrontabFileScan,
    CrontabFileScanner,
    ignored_copies,
)
from leader.model.inventory import (
    PERSONAL_UNGUARDED,
    SHELL_OVERRIDDEN,
    USER_REFUSED,
    CrontabIssue,
    IncompleteScanReason,
)
from leader.model.schedule import UTC
from tests.support.inventories import CrontabTree
from tests.support.scheduler import NAME, scheduler_crontab
from tests.unit.jobs.crontab import parsed_lines

SYSTEM, SPOOL = "/etc/cron.d/jobs", "/var/spool/cron/crontabs"
PERSONAL = f"{SPOOL}/guest"
HOST = replace(parsed_lines.HOST, socket="/run/leader/leader.sock", may_claim="root".__eq__)
JOB, GUEST_JOB = "@daily root leader once dump -- job", "@daily guest /srv/leader once mine -- job"
LAUNCHER, MALFORMED = "* * * * * root leader job catch-up", "61 * * * * root job"


@pytest.fixture
def scan(tmp_path):
    """Provide a function that writes the lines to a crontab and scans it. Only root may run jobs."""
    tree = CrontabTree(tmp_path)

    def scan_lines(*lines, name=SYSTEM, mode=0o600, found=(), **host):
        tree.write("\n".join([*lines, ""]), name, mode)
        host = replace(HOST, root=tmp_path, **host)
        return CrontabFileScanner(host, ["default"], UTC, lambda *_: found).scan(name)

    return scan_lines


def numbers(items) -> list[int]:
    """Return the line numbers of lines or issues."""
    return [item.number for item in items]


def issues(items) -> list[tuple[int, str]]:
    """Return the line number and code of each issue."""
    return [(item.number, item.code) for item in items]


def test_file_that_only_mentions_leader_adds_nothing(scan):
    """Its problems are not those of a leader-only job."""
    result = scan("# leader", MALFORMED, found=[(2, "crontab-schedule")])
    assert (result.findings, result.errors, result.ignored_files) == ((), (), ())


def test_only_lines_of_this_agent_and_its_elections_are_listed(scan, tmp_path):
    """A link to its socket counts. The findings about another agent's lines are left to that agent."""
    (tmp_path / "other.sock").touch()
    (tmp_path / "link.sock").symlink_to(HOST.socket)
    lines = [
        JOB.replace("--", f"--socket {tmp_path}/{name}.sock --") for name in ("link", "other", "missing")
    ]
    result = scan(*lines, JOB.replace("--", "--election db --"), found=[(n, "code") for n in (1, 2, 3, 4)])
    assert (numbers(result.lines), numbers(result.findings)) == ([1], [1, 3, 4])


@pytest.mark.parametrize(
    ("socket", "more", "has_findings"),
    [("other", "", False), ("other", "@daily root leader once $NAME -- job", True), ("missing", "", True)],
)
def test_file_that_uses_only_another_agent_has_no_findings(scan, tmp_path, socket, more, has_findings):
    """An unresolved line may be this agent's, and a wrong socket is nobody else's."""
    (tmp_path / "other.sock").touch()
    line = JOB.replace("--", f"--socket {tmp_path}/{socket}.sock --")
    assert bool(scan(line, more, found=[(0, "code")]).findings) == has_findings


@pytest.mark.parametrize(
    ("name", "line", "is_error"),
    [
        (SYSTEM, "root leader once $NAME -- job", True),
        (SYSTEM, "guest leader once $NAME -- job", False),
        (SYSTEM, "guest leader status; leader is-leader $ELECTION && job", True),
        (f"{SPOOL}/root", "leader once $NAME -- job", True),
        (PERSONAL, "leader is-leader $ELECTION && job", False),
    ],
)
def test_unresolved_line_is_an_error_only_if_it_could_be_protected(scan, name, line, is_error):
    """Only the first such line is reported."""
    errors = scan(*[f"@daily {line}"] * 2, name=name).errors
    assert issues(errors) == ([(1, IncompleteScanReason.UNRESOLVED)] if is_error else [])


def test_file_with_wrong_mode_is_ignored_for_that_reason_alone(scan):
    """Cron does not read it, so its malformed line is no cause, and its launcher never runs."""
    assert scan(JOB, LAUNCHER).launcher_users == {"root"}
    assert not scan(JOB, LAUNCHER, mode=0o666).launcher_users
    result = scan(JOB, GUEST_JOB, MALFORMED, mode=0o666)
    assert (result.lines, result.errors, numbers(result.ignored_lines)) == ((), (), [1])
    assert result.ignored_files == result.findings == [CrontabIssue(WRONG_PERMISSIONS, SYSTEM)]


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        ([(2, "other"), (3, "crontab-schedule")], [(3, "crontab-schedule"), (2, "other")]),
        ([(0, "crontab-encoding")], [(0, "crontab-encoding")]),
        ([(1, "crontab-character")], [(2, UNREADABLE_LINE), (1, "crontab-character")]),
    ],
)
def test_first_finding_of_a_malformed_file_explains_why_cron_ignores_it(scan, found, expected):
    """If the doctor has no such finding about a malformed line, the first of them is named."""
    result = scan(JOB, MALFORMED, MALFORMED, found=found)
    assert (issues(result.findings), issues(result.ignored_files)) == (expected, expected[:1])
    assert issues(result.errors) == [(2, IncompleteScanReason.MALFORMED)]


def test_cronie_keeps_the_other_lines_of_a_malformed_file(scan):
    """Only the guards of protected lines are watched."""
    result = scan(JOB, GUEST_JOB, MALFORMED, cron=CRONIE)
    assert (numbers(result.lines), result.ignored_files) == ([1, 2], ())
    assert [command.paths for command in result.commands] == [("/usr/bin/leader", "/bin/leader")]


@pytest.mark.parametrize(("code", "unguarded"), [(SHELL_OVERRIDDEN, [3]), ("other", [])])
def test_lines_below_an_overriding_shell_are_unguarded(scan, code, unguarded):
    """Cron does not run the malformed one at all."""
    lines = "SHELL=/usr/bin/leader-once", "SHELL=/bin/sh", "@daily root a", "@daily root b\r"
    assert numbers(scan(*lines, found=[(2, code)], cron=CRONIE).unguarded_lines) == unguarded


@pytest.mark.parametrize(("more", "listed"), [("", [1, 2]), ("61 * * * * job", [2])])
def test_personal_crontab_raises_no_alert_and_keeps_its_claiming_lines(scan, more, listed):
    """All its half-guarded lines share one finding."""
    found = [(0, "other"), (1, USER_REFUSED), (2, "crontab-guard-ends"), (3, "crontab-guard-not-joined")]
    lines = "@daily leader once mine -- job", "@daily leader is-leader && job", more
    result = scan(*lines, name=PERSONAL, found=found)
    assert issues(result.findings) == [(2, PERSONAL_UNGUARDED), (1, USER_REFUSED)]
    assert (numbers(result.lines), result.errors, result.ignored_files, result.changed_ms) == (
        listed,
        [],
        (),
        0,
    )


def test_contents_are_the_protected_jobs_and_the_text_of_other_lines_that_may_use_leader(scan):
    """They tell whether an ignored file is only a copy."""
    contents = scan(JOB, GUEST_JOB, LAUNCHER, MALFORMED, "@daily root unguarded").contents
    assert contents == {("dump", "default"), GUEST_JOB, LAUNCHER, MALFORMED}


def test_ignored_file_is_a_copy_if_cron_runs_all_its_jobs_from_other_files():
    """Cron runs nothing from an accepted file with a malformed line."""
    scans = [
        CrontabFileScan("live", contents=frozenset("ab")),
        CrontabFileScan("malformed", contents=frozenset("c"), ignored_files=[CrontabIssue(UNREADABLE_LINE)]),
        *(
            CrontabFileScan(jobs, is_accepted=False, contents=frozenset(jobs))
            for jobs in ("", "a", "ab", "ac", "d")
        ),
    ]
    assert ignored_copies(scans) == {"a", "ab"}


@pytest.mark.parametrize("offset_ms", [-1000, 1000])
def test_linked_crontab_has_changed_when_its_link_or_its_target_has(scan, tmp_path, monkeypatch, offset_ms):
    """A deploy may switch the link to an older file."""
    scan(JOB)
    path, lstat = tmp_path / SYSTEM.lstrip("/"), type(tmp_path).lstat
    file_ms = path.stat().st_ctime_ns // MILLISECOND_NS
    link = SimpleNamespace(st_mode=0, st_ctime_ns=(file_ms + offset_ms) * MILLISECOND_NS)
    monkeypatch.setattr(type(path), "lstat", lambda each: link if each == path else lstat(each))
    result = CrontabFileScanner(replace(HOST, root=tmp_path), ["default"], UTC, lambda *_: ()).scan(SYSTEM)
    assert result.changed_ms == file_ms + max(0, offset_ms)


def test_crontab_of_leader_cron_is_scanned_although_it_does_not_mention_leader(tmp_path):
    """It has changed when the scheduler wrote its copy."""
    scheduler = scheduler_crontab("@daily job", tmp_path / "leader.sock")
    copy = scheduler_file(scheduler.socket)
    copy.touch()
    host = replace(parsed_lines.HOST, socket=scheduler.socket).with_scheduler(scheduler)
    result = CrontabFileScanner(host, ["default"], UTC, lambda *_: ()).scan(NAME)
    assert (numbers(result.lines), result.changed_ms) == ([1], copy.stat().st_ctime_ns // MILLISECOND_NS)
