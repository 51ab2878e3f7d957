"""Which crontab lines enter the inventory, and when it is incomplete."""

import os
from datetime import datetime

import pytest

from leader.base.capacity import MAX_LINES
from leader.base.durations import HOUR_MS
from leader.guards.line_name import job_name_for_line
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN, CronDialect
from leader.jobs.crontab.time_zones import machine_zone, named_zone
from leader.jobs.inventory.wire import decode_inventory, encode_inventory
from leader.model.inventory import CrontabIssue
from tests.support.inventories import CrontabTree
from tests.unit.jobs.crontab.crontab_tree import HOST, JOBS, LINE, SHELL, SPOOL, scan


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("leader is-leader && job", [("is-leader", "default", True)]),
        ("A=1 /usr/bin/leader is-leader db && job", [("is-leader", "db", True)]),
        ("cd /srv/sleep-study && leader is-leader && sleep 5 && job", [("is-leader", "default", True)]),
        ("if leader is-leader; then job; fi", [("is-leader", "default", True)]),
        ("flock -n /x leader is-leader && job", [("is-leader", "default", True)]),
        ("flock -n /x -c 'leader is-leader && job'", [("is-leader", "default", True)]),
        ("leader is-leader && job +%F", [("is-leader", "default", True)]),
        ("sleep 30; leader is-leader && job", [("is-leader", "default", False)]),
        ("sh -c '/bin/sleep 30 && leader is-leader && job'", [("is-leader", "default", False)]),
        ("perl -e 'sleep(rand 30)' && leader is-leader && job", [("is-leader", "default", False)]),
        ("leader once x --election db -- job | logger", [("once", "db", True)]),
        ("leader once x --gap 1m -- job", [("once", "default", False)]),
        ("test -e /x && leader once x -- job", [("once", "default", False)]),
        ("flock -n /x leader once x -- job", [("once", "default", False)]),
        ("leader once x -- date +%F", [("once", "default", False)]),
        ("leader once x -- a; leader once y -- b", [("once", "default", True), ("once", "default", False)]),
        ("leader once x --socket /other.sock -- job", []),
        ("export LEADER_RUNTIME_DIR=/other; leader is-leader && job", []),
        ("leader once x --unknown -- job", []),
        ("leader is-leader unknown && job", []),
        ("leader status", []),
    ],
)
def test_scanner_finds_guards_with_their_election_and_predictability(
    tree: CrontabTree, command: str, expected: list[tuple[str, str, bool]]
) -> None:
    """A guard counts if it reaches this agent, and is predictable if nothing can skip it."""
    tree.write(f"* * * * * root {command}\n")
    inventory = scan(tree)
    assert [(line.guard, line.election, line.is_predictable) for line in inventory.lines] == expected
    assert inventory.is_complete


def test_scanned_line_carries_catch_up_setting(tree: CrontabTree) -> None:
    """It comes from the option, the line or the crontab, and an empty value switches it off."""
    tree.write(
        "@daily root leader once a --catch-up 2h -- true\n"
        f"{SHELL}@daily root LEADER_CATCH_UP=3h b\n"
        'LEADER_CATCH_UP=4h\n@daily root c\n@daily root LEADER_CATCH_UP="" d\n'
    )
    assert [line.catch_up_ms for line in scan(tree).lines] == [2 * HOUR_MS, 3 * HOUR_MS, 4 * HOUR_MS, 0]


@pytest.mark.parametrize(("gap", "is_surely_due"), [("4m", True), ("5m", False)])
def test_gap_variable_and_option_have_the_same_effect_on_catch_up(
    tree: CrontabTree, gap: str, *, is_surely_due: bool
) -> None:
    """A run that the gap may suppress is neither missed nor started late."""
    every = "*/5 * * * * root"
    tree.write(
        f"{every} leader once a --catch-up 4m --gap {gap} -- true\n"
        f"{SHELL}LEADER_CATCH_UP=4m\n{every} LEADER_GAP={gap} b\nLEADER_GAP={gap}\n{every} c\n"
    )
    found = [(line.is_predictable, line.can_start_late) for line in scan(tree).lines]
    assert found == [(is_surely_due, is_surely_due)] * 3


def test_refused_lines_are_listed_by_name_and_never_due(tree: CrontabTree) -> None:
    """They stay out of `lines`, on which hand-overs and the search for missed runs rely."""
    tree.write(
        "@daily root leader once --max-run soon first --election db -- true\n"
        "@daily root leader once second --unknown -- true\n"
        "@daily root leader once --unknown nameless -- true\n"
        f"{SHELL}@daily root LEADER_JOB=third LEADER_RETRIES=many true\n"
        "LEADER_OVERLAP=never\n@daily root backup\n"
    )
    inventory = scan(tree)
    assert [(line.job, line.election, line.number) for line in inventory.refused_lines] == [
        ("first", "db", 1),
        ("second", "default", 2),
        ("third", "default", 5),
        (job_name_for_line("root", "default", b"backup"), "default", 7),
    ]
    assert {line.next_run_ms(0) for line in inventory.refused_lines} == {None}
    assert inventory.lines == ()


def test_job_names_depend_on_user_and_do_not_reveal_arguments(tree: CrontabTree) -> None:
    """Findings quote no command either."""
    tree.write(f"{SHELL}@daily daemon backup --key hunter2\n@daily root echo 'hunter2%\n")
    tree.write(f"{SHELL}@daily backup --key hunter2\n", f"{SPOOL}/daemon")
    inventory = scan(tree)
    name = job_name_for_line("daemon", "default", b"backup --key hunter2")
    assert [line.location for line in inventory.lines if line.job == name] == [
        f"{JOBS}:2",
        f"{SPOOL}/daemon:2",
    ]
    assert f"{JOBS}:3" in {finding.location for finding in inventory.findings}
    assert "hunter2" not in encode_inventory(inventory)


@pytest.mark.parametrize(
    ("name", "mode", "code"),
    [(f"{JOBS}.cron", 0o644, "crontab-ignored-name"), (JOBS, 0o666, "crontab-permissions")],
)
def test_crontab_ignored_by_cron_has_findings_but_no_lines(
    tree: CrontabTree, name: str, mode: int, code: str
) -> None:
    """The inventory stays complete, so leadership can move."""
    tree.write(LINE, name, mode)
    inventory = scan(tree)
    assert (inventory.lines, inventory.is_complete) == ((), True)
    assert CrontabIssue(code, name) in inventory.findings


BAD_LINES = {
    "schedule": ("61 * * * * root job\n", "malformed"),
    "no newline": (LINE.strip(), "malformed"),
    "CR LF": (LINE.replace("\n", "\r\n"), "malformed"),
    "binary": ("\0\udcff\x1b\n", "malformed"),
    "user": ("* * * * * no-such-user job\n", "malformed"),
    "nesting": ("* * * * * root " + "(" * 900 + "leader is-leader\n", "unresolved"),
    "job variable": ("* * * * * root leader once $JOB -- job\n", "unresolved"),
    "election variable": ("* * * * * root leader is-leader $E && job\n", "unresolved"),
    "gap variable": ("* * * * * root leader once x --gap $GAP -- job\n", "unresolved"),
    "huge": ("#" * 2_000_000, "too-large"),
}


@pytest.mark.parametrize("case", BAD_LINES)
def test_bad_crontab_makes_inventory_incomplete(tree: CrontabTree, case: str) -> None:
    """The error names file and line, and other files are still scanned."""
    text, code = BAD_LINES[case]
    tree.write(LINE + text)
    tree.write(LINE, "/etc/cron.d/other")
    inventory = scan(tree)
    assert inventory.scan_errors == (CrontabIssue(code, JOBS, 2),)
    assert inventory.lines[-1].file == "/etc/cron.d/other"


def test_special_files_are_skipped_and_unreadable_ones_reported(tree: CrontabTree) -> None:
    """Opening a FIFO would block forever."""
    directory = tree.root / "etc/cron.d"
    os.mkfifo(directory / "fifo")
    (directory / "directory").mkdir()
    for name, target in {"dangling": "missing", "link": "fifo", "loop": "loop"}.items():
        (directory / name).symlink_to(target)
    assert scan(tree).scan_errors == (CrontabIssue("unreadable", "/etc/cron.d/loop"),)


def test_unreadable_file_is_no_scan_error_if_cron_ignores_its_name(tree: CrontabTree) -> None:
    """Cron runs no job from such a file, so the inventory lacks none."""
    for name in ("loop", "loop.2026-01-14"):
        (tree.root / "etc/cron.d" / name).symlink_to(name)
    assert scan(tree).scan_errors == (CrontabIssue("unreadable", "/etc/cron.d/loop"),)


def test_exceeding_line_limit_makes_inventory_incomplete(tree: CrontabTree) -> None:
    """The error names the first line that is left out."""
    tree.write(SHELL + "".join(f"@daily root j{n}\n" for n in range(MAX_LINES + 1)))
    assert scan(tree).scan_errors == (CrontabIssue("too-large", JOBS, MAX_LINES + 2),)


def test_lines_below_malformed_setting_are_unpredictable(tree: CrontabTree) -> None:
    """Cronie runs the rest of the file, but does not know a time zone that ends in a carriage return."""
    tree.write(f"nonsense\n{LINE}CRON_TZ=JST-9\r\n{LINE}")
    assert [(line.number, line.is_predictable) for line in scan(tree, CRONIE).lines] == [
        (2, True),
        (4, False),
    ]


@pytest.mark.parametrize("extra", ["", "nonsense\n", "@daily leader once $X -- y\n", "#" * 70_000], ids=len)
def test_unprivileged_users_crontab_does_not_affect_readiness(tree: CrontabTree, extra: str) -> None:
    """Such a crontab can neither make a node ready nor its inventory incomplete."""
    tree.write(f"* * * * * leader is-leader && job\n{extra}", f"{SPOOL}/nobody")
    inventory = scan(tree)
    assert (inventory.is_complete, inventory.elections) == (True, set())


@pytest.mark.parametrize("file", [JOBS, "/etc/crontab"])
def test_system_crontab_protects_only_the_is_leader_line_of_an_unpermitted_user(
    tree: CrontabTree, file: str
) -> None:
    """The user still may not claim a job."""
    tree.write("@daily nobody leader is-leader && a\n@daily nobody leader once x --election db -- b\n", file)
    inventory = scan(tree)
    assert [(line.may_claim, line.is_protected) for line in inventory.lines] == [
        (False, True),
        (False, False),
    ]
    assert inventory.elections == {"default"}


def test_unresolved_is_leader_line_of_any_user_makes_a_system_crontab_incomplete(tree: CrontabTree) -> None:
    """Otherwise nothing would say that the line has no protection."""
    tree.write("@daily nobody leader is-leader $ELECTION && job\n")
    assert not scan(tree).is_complete


def test_scan_follows_rules_of_each_cron_dialect(tree: CrontabTree) -> None:
    """Crons differ in the files, variables and schedules that they read."""
    tree.write(LINE + "nonsense\n")
    tree.write(f"{SHELL}LEADER_ELECTION=db\nCRON_TZ=JST-9\n@daily a\n0~59 * * * * b\n", f"{SPOOL}/root")

    def summary(cron: CronDialect) -> list[tuple[str, int | None]]:
        return [(line.election, line.next_run_ms(0)) for line in scan(tree, cron).lines]

    assert summary(DEBIAN) == [("db", 24 * HOUR_MS), ("db", HOUR_MS)]
    assert summary(CRONIE) == [("default", 60_000), ("db", 15 * HOUR_MS), ("db", None)]
    assert summary(BUSYBOX) == [("default", 24 * HOUR_MS)]


@pytest.mark.parametrize(
    ("schedule", "expected"),
    [
        ("*/20 9-17 * * mon-fri", "2026-01-05T09:00Z"),
        ("5 4 13 * 5", "2026-01-09T04:05Z"),
        ("5 4 */12 * 5", "2026-02-13T04:05Z"),
        ("59 23 * * 7", "2026-01-04T23:59Z"),
        ("0 0 1 3 *", "2026-03-01T00:00Z"),
        ("0 0 29 2 *", "2028-02-29T00:00Z"),
        ("0 0 30 2 *", None),
        ("@reboot", None),
    ],
)
def test_next_run_time_matches_cron_schedule(tree: CrontabTree, schedule: str, expected: str | None) -> None:
    """The search starts on Saturday, 3 January 2026."""
    tree.write(f"{schedule} root leader is-leader && job\n")
    (line,) = scan(tree).lines
    assert line.next_run_ms(1_767_398_400_000) == (
        expected and datetime.fromisoformat(expected).timestamp() * 1000
    )


def test_time_zone_lookup_finds_dst_changes_and_rejects_paths(tree: CrontabTree) -> None:
    """European summer time changes at 01:00 UTC, and `CRON_TZ` cannot name an arbitrary file."""
    zone = machine_zone(tree.root, "CET-1CEST,M3.5.0,M10.5.0/3")
    assert [(at / HOUR_MS % 24, offset / HOUR_MS) for at, offset in zone.changes] == [(1, 2), (1, 1)] * 4
    assert named_zone(zone.name) == zone
    assert [named_zone(name) for name in ("/x", ":/x", "a/../../x")] == [None] * 3


def command_digests(tree: CrontabTree, crontab: str) -> list[int | None]:
    """Return the digest of each line's command, as another node decodes it."""
    tree.write(crontab)
    return [line.command_digest for line in decode_inventory(encode_inventory(scan(tree))).lines]


@pytest.mark.parametrize(
    ("old", "new", "differs"),
    [
        ("3", "30", True),
        ("%input", "%other", True),
        ("LEADER_RETRIES=1", "LEADER_RETRIES=2", True),
        ("@daily root", "\n@hourly\troot  ", False),
        ("MAILTO=a", "MAILTO=b", False),
        ("MAILTO=a", f"LEADER_SOCKET={HOST.socket}", False),
    ],
)
@pytest.mark.parametrize("guard", ["LEADER_JOB=clean", "leader once clean --"])
def test_command_digest_covers_the_command_and_leader_settings(
    tree: CrontabTree, guard: str, old: str, new: str, *, differs: bool
) -> None:
    """The schedule is compared separately, and the agent's socket may differ between nodes."""
    crontab = f"MAILTO=a\nLEADER_RETRIES=1\n@daily root {guard} purge 3 days %input\n"
    before, after = (command_digests(tree, SHELL + text) for text in (crontab, crontab.replace(old, new)))
    assert None not in (*before, *after)
    assert (len(before), before != after) == (1, differs)


def test_only_named_lines_of_permitted_users_have_a_command_digest(tree: CrontabTree) -> None:
    """Another user must not be able to mark a job as different."""
    lines = "@daily root leader is-leader && a\n@daily nobody leader once x -- a\n"
    *others, named = command_digests(tree, f"{lines}{SHELL}@daily root a\n@daily root LEADER_JOB=x a\n")
    assert others == [None] * 3
    assert named in range(256)


@pytest.mark.parametrize(("name", "mode"), [(f"{JOBS}.2026-01-14", 0o644), (f"{JOBS}-20260114", 0o666)])
@pytest.mark.parametrize(
    ("live", "copy", "is_reported"),
    [
        (LINE, LINE, False),
        (LINE, LINE.replace("*", "5", 1), False),
        ("* * * * * root leader job catch-up\n",) * 2 + (False,),
        (LINE, LINE + LINE.replace("report", "other"), True),
        (LINE, LINE + LINE.replace("report", "$NAME"), True),
        (LINE + "* * root true\n", LINE, True),
    ],
    ids=["same", "earlier schedule", "launcher", "further job", "unknown job", "live file is broken"],
)
def test_ignored_file_is_no_fault_if_its_jobs_run_from_another_file(
    tree, name, mode, live, copy, is_reported
):
    """Administrators keep a dated copy before an edit."""
    tree.write(live)
    tree.write(copy, name, mode)
    assert any(finding.file == name for finding in scan(tree).findings) == is_reported
