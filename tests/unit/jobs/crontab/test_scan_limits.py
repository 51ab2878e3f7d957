"""How the scanner combines the results of all crontabs within its limits. Each file's result is given."""

from dataclasses import replace

import pytest

from leader.jobs.crontab import scanner
from leader.jobs.crontab.file_scan import CrontabFileScan, CrontabFileScanner
from leader.jobs.crontab.isolation import IsolatedFailure
from leader.model.inventory import (
    AskReason,
    CronGuardCommand,
    CrontabIssue,
    GuardedCrontabLine,
    IncompleteScanReason,
)
from leader.model.schedule import UTC
from tests.unit.jobs.crontab.parsed_lines import HOST

A, B, C = (f"/etc/cron.d/{name}" for name in "abc")
ROOT, APP, GUEST = (f"/var/spool/cron/crontabs/{user}" for user in ("root", "app", "guest"))
TOO_LARGE = IncompleteScanReason.TOO_LARGE


class Machine:
    """A scanner that gets prepared results, and records what it would do in a child process."""

    def __init__(self, directory):
        host = replace(
            HOST, may_claim="guest".__ne__, has_program=lambda program, _path: program == "/bin/sh"
        )
        self.scanner = scanner.CrontabScanner(directory, host, ("default",), UTC, lambda *_: [])
        self.results, self.isolated, self.unreadable, self.search_fails = {}, [], [], False

    def list_crontabs(self, _host, _spools, on_unreadable):
        for directory in self.unreadable:
            on_unreadable(directory)
        return list(self.results)

    def map_isolated(self, function, items, **_limits):
        self.isolated.append(items)
        if getattr(function, "__func__", None) is CrontabFileScanner.scan:
            return [self.results[name] for name in items]
        return [IsolatedFailure.TIMEOUT] if self.search_fails else map(function, items)

    def add(self, name, **fields):
        self.results[name] = CrontabFileScan(name, **fields)

    def scan(self):
        return self.scanner.scan()


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """Provide a machine on which all users but guest may run jobs."""
    machine = Machine(tmp_path)
    monkeypatch.setattr(scanner, "list_crontabs", machine.list_crontabs)
    monkeypatch.setattr(scanner, "map_isolated", machine.map_isolated)
    return machine


def lines(file, count=1, **fields):
    """Return a file's lines, whose jobs are named after it: a1, a2 and so on."""
    name = file.rpartition("/")[2]
    return [
        GuardedCrontabLine(f"{name}{n}", file=file, number=n, may_claim=file != GUEST, **fields)
        for n in range(1, count + 1)
    ]


def findings(file, count=1):
    """Return some findings about a file."""
    return [CrontabIssue("crontab-syntax", file, number) for number in range(count)]


def jobs(found):
    """Return the names of some lines' jobs."""
    return " ".join(line.job for line in found)


def test_roots_crontabs_are_read_first_and_unpermitted_users_apart(machine):
    """No user can then use up the time of root. The inventory keeps the order of the files."""
    for name in (GUEST, APP, ROOT, A):
        machine.add(name, lines=lines(name))
    assert jobs(machine.scan().lines) == "app1 root1 a1 guest1"
    assert machine.isolated == [[ROOT, A, APP], [GUEST]]


def test_failure_makes_the_inventory_incomplete_unless_its_user_is_unpermitted(machine):
    """So does a directory that cannot be listed."""
    machine.unreadable = ["/var/spool/cron/tabs"]
    machine.results = {A: IsolatedFailure.ERROR, B: IsolatedFailure.TIMEOUT, GUEST: IsolatedFailure.ERROR}
    assert machine.scan().scan_errors == (
        CrontabIssue(IncompleteScanReason.UNREADABLE, "/var/spool/cron/tabs"),
        CrontabIssue(IncompleteScanReason.MALFORMED, A),
        CrontabIssue(TOO_LARGE, B),
    )


def test_latest_change_and_commands_come_from_privileged_files_that_are_no_copies(machine):
    """Cron ignores the backup file, and runs its job from the original."""
    machine.add(A, changed_ms=1, commands=["a", "shared"], contents={"job"})
    machine.add(B, changed_ms=2, commands=["shared"])
    machine.add(f"{A}.bak", changed_ms=3, commands=["copy"], contents={"job"}, is_accepted=False)
    machine.add(GUEST, changed_ms=4, commands=["guest"])
    machine.scan()
    assert (machine.scanner.changed_ms, machine.scanner.commands) == (2, ["a", "shared"])


def test_missing_programs_are_listed_for_protected_lines_unless_the_search_fails(machine):
    """After a failure they are unknown, which differs from none."""
    machine.add(A, lines=lines(A, 2), programs={1: ["/bin/sh"], 2: ["/bin/sh", "/missing"]})
    machine.add(GUEST, lines=lines(GUEST), programs={1: ["/missing"]})
    assert machine.scan().jobs_without_program == (("a2", "default"),)
    machine.search_fails = True
    assert machine.scan().jobs_without_program is None


@pytest.mark.parametrize(
    ("counts", "kept"), [((2, 3, 11), "abc"), ((12, 2, 3), "bc"), ((5, 5, 7), "ab"), ((7, 8, 9), "a")]
)
def test_largest_files_are_left_out_of_an_inventory_that_is_too_large(machine, counts, kept):
    """An empty inventory takes 4 of 20 units, and each line one. After a cut, two units stay free."""
    machine.scanner.size_share = lambda inventory: (4 + len(inventory.lines)) / 20
    for name, count in zip((A, B, C), counts, strict=True):
        machine.add(name, lines=lines(name, count))
    inventory = machine.scan()
    assert {line.file[-1] for line in inventory.lines} == set(kept)
    assert inventory.scan_errors == tuple(
        CrontabIssue(TOO_LARGE, name) for name in (A, B, C) if name[-1] not in kept
    )


@pytest.mark.parametrize(
    ("counts", "expected", "errors"),
    [
        ((1, 1), "a1 b1 guest1 guest2", ()),
        ((3, 1), "a1 a2 a3 b1 guest1", ()),
        ((6, 2), "a1 a2 a3 b1 b2", (CrontabIssue(TOO_LARGE, A, 4),)),
    ],
)
def test_line_limit_cuts_unpermitted_users_first_and_then_the_longest_file(
    machine, monkeypatch, counts, expected, errors
):
    """The limit is five lines, of which unpermitted users get two at most."""
    monkeypatch.setattr(scanner, "MAX_LINES", 5)
    monkeypatch.setattr(scanner, "MAX_UNPRIVILEGED_LINES", 2)
    for name, count in zip((A, B, GUEST), (*counts, 3), strict=True):
        machine.add(name, lines=lines(name, count))
    inventory = machine.scan()
    assert (jobs(inventory.lines), inventory.scan_errors) == (expected, errors)


@pytest.mark.parametrize(("max_lines", "counts"), [(2, [1, 0, 0]), (5, [2, 2, 0]), (7, [2, 3, 1])])
def test_refused_unguarded_and_ignored_lines_share_the_remaining_room(
    machine, monkeypatch, max_lines, counts
):
    """One line is scheduled, and there are three of each other kind. Refused lines also count as issues."""
    monkeypatch.setattr(scanner, "MAX_LINES", max_lines)
    monkeypatch.setattr(scanner, "MAX_ISSUES", 2)
    machine.add(A, lines=lines(A))
    machine.add(B, refused_lines=lines(B, 3), unguarded_lines=lines(B, 3), ignored_lines=lines(B, 3))
    found = machine.scan()
    assert [len(found.refused_lines), len(found.unguarded_lines), len(found.ignored_lines)] == counts


@pytest.mark.parametrize(("count", "of_guest"), [(1, 1), (3, 0)])
def test_findings_of_unpermitted_users_get_only_the_remaining_room(machine, monkeypatch, count, of_guest):
    """The limit is two. A file is listed as ignored only with the finding that explains it."""
    monkeypatch.setattr(scanner, "MAX_ISSUES", 2)
    machine.add(A, findings=findings(A, count), ignored_files=findings(A, count))
    machine.add(GUEST, findings=findings(GUEST, 3))
    inventory, kept = machine.scan(), findings(A, 2 - of_guest)
    assert (inventory.findings, inventory.ignored_files) == ((*kept, *findings(GUEST, of_guest)), (*kept,))


def test_ignored_line_is_listed_unless_a_protected_line_runs_its_job(machine):
    """An unpermitted user's line starts no job."""
    machine.add(A, lines=lines(A))
    machine.add(B, ignored_lines=[*lines(A), *lines(B), *lines(GUEST)])
    machine.add(GUEST, lines=lines(GUEST))
    assert jobs(machine.scan().ignored_lines) == "b1 guest1"


@pytest.mark.parametrize(("launcher_user", "expected"), [("root", "app1"), ("app", "app1"), ("other", "")])
def test_line_with_catch_up_needs_a_launcher_of_root_or_its_user(machine, launcher_user, expected):
    """A line without catch-up has no use for one."""
    machine.add(A, lines=lines(A, user="app"), launcher_users={launcher_user})
    machine.add(APP, lines=lines(APP, user="app", catch_up_ms=60_000))
    assert jobs(line for line in machine.scan().lines if line.has_launcher) == expected


def test_is_leader_lines_only_ask_under_an_unknown_scheduler(machine):
    """Its calls may differ from cron's."""
    machine.add(A, lines=lines(A, guard=CronGuardCommand.IS_LEADER, is_claiming=True))
    assert machine.scan().lines[0].is_claiming
    machine.scanner.errors.append(CrontabIssue(IncompleteScanReason.UNKNOWN_SCHEDULER))
    assert machine.scan().lines[0].ask_reason == AskReason.SCHEDULER
