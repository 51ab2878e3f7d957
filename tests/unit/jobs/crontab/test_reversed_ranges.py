"""Ranges such as `sat-sun` and `22-2`: what the doctor says, and which runs the agent expects."""

from dataclasses import replace

import pytest

from leader.base.durations import DAY_MS
from leader.doctor import FindingSeverity
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN, LEADER_CRON, parse_schedule
from tests.support.inventories import CrontabTree
from tests.unit.doctor.dialect_findings import GUARDED, findings
from tests.unit.jobs.crontab.crontab_tree import scan

CRONIE_1_7 = replace(CRONIE, has_strict_fields=True)
CRONIE_1_8 = replace(CRONIE_1_7, rejects_reversed_ranges=True)
CRITICAL, WARNING = FindingSeverity.CRITICAL, FindingSeverity.WARNING
NEVER, SCHEDULE = "crontab-never", "crontab-schedule"
SUNDAY_MS = 3 * DAY_MS
"""The start of 4 January 1970."""


@pytest.mark.parametrize(
    ("schedule", "code", "advice"),
    [
        ("0 6 * * sat-sun", NEVER, "sat-sun as 6-7"),
        ("0 6 * * MON-SUN", NEVER, "MON-SUN as 1-7"),
        ("0 6 * * 6-0", NEVER, "6-0 as 6-7"),
        ("0 6 * * fri-sun/2", NEVER, "fri-sun/2 as 5-7/2"),
        ("0 6 * * fri-mon", NEVER, "lower value of fri-mon"),
        ("0 5-0 * * *", NEVER, "lower value of 5-0"),
        ("0 6 20-10 * sat-sun", NEVER, "sat-sun as 6-7"),
        ("0 6 * * wed,sat-sun", SCHEDULE, "sat-sun as 6-7"),
        ("0 6 15 * sat-sun", SCHEDULE, "sat-sun as 6-7"),
        ("0 5,22-2 * * *", SCHEDULE, "lower value of 22-2"),
    ],
)
def test_empty_range_is_reported_with_its_repair(schedule, code, advice):
    """It is critical even if the schedule has other times, since nothing else reports the lost runs."""
    (finding,) = findings(f"{schedule} root {GUARDED}\n", DEBIAN)
    assert (finding.severity, finding.code) == (CRITICAL, code)
    assert advice in finding.remedy


@pytest.mark.parametrize(
    "days", ["* * sat-sun", "* * 6-0", "* * fri-sun/2", "* * wed,sat-sun", "20-10 * MON-SUN"]
)
def test_range_to_sunday_is_only_a_warning_on_cronie(days):
    """Fedora's 1.7.2 runs it, and Debian's does not."""
    (finding,) = findings(f"0 6 {days} root {GUARDED}\n", CRONIE_1_7)
    assert (finding.severity, "some builds" in finding.what, "-7" in finding.remedy) == (WARNING, True, True)


@pytest.mark.parametrize("schedule", ["0 6 * * fri-mon", "0 5-0 * * *", "0 22-2 * * sat-sun"])
def test_schedule_that_no_build_of_cronie_runs_is_critical(schedule):
    """Only a range of weekdays that ends on Sunday is uncertain."""
    (finding,) = findings(f"{schedule} root {GUARDED}\n", CRONIE_1_7)
    assert (finding.severity, finding.code) == (CRITICAL, "crontab-never")


@pytest.mark.parametrize(
    ("cron", "days"),
    [
        (CRONIE_1_7, "6-7"),
        (CRONIE_1_8, "sat-sun"),
        (DEBIAN, "sat-7"),
        (BUSYBOX, "sat-sun"),
        (LEADER_CRON, "sat-sun"),
    ],
    ids=["cronie 1.7", "cronie 1.8", "debian", "busybox", "leader cron"],
)
def test_working_weekend_range_is_not_reported(cron, days):
    """BusyBox, cronie 1.8 and `leader cron` run `sat-sun`."""
    assert parse_schedule(f"0 6 * * {days}", cron).days_of_week == {6, 0}
    assert findings(f"0 6 * * {days} {GUARDED}\n", cron, "stdin") == []


def test_day_zero_on_busybox_is_reported_as_never_due():
    """This schedule is empty without a reversed range."""
    (finding,) = findings(f"0 6 0 * * {GUARDED}\n", BUSYBOX, "stdin")
    assert (finding.code, "1 to 31" in finding.remedy) == ("crontab-never", True)


@pytest.mark.parametrize(("days", "due_days"), [("sat-sun", []), ("wed,sat-sun", [3]), ("6-7", [0, 6])])
def test_no_run_is_missed_or_started_late_on_a_day_that_cronie_may_skip(tmp_path, days, due_days):
    """Missed runs and late starts need a due time. No alert is raised, since the job may well run."""
    tree = CrontabTree(tmp_path)
    tree.write(f"0 6 * * {days} root leader once report --catch-up 6h -- job\n")
    inventory = scan(tree, CRONIE_1_7)
    (line,) = inventory.lines
    due_times = line.due_times(SUNDAY_MS, SUNDAY_MS + 7 * DAY_MS)
    assert [(at_ms - SUNDAY_MS) // DAY_MS for at_ms in due_times] == due_days
    assert line.can_start_late == bool(due_days)
    assert "crontab-never" not in {finding.code for finding in inventory.findings}


@pytest.mark.parametrize("schedule", ["0 6 * * fri-mon", "0 5,22-2 * * *", "0 6 * * fri-sun/2"])
def test_cronie_1_8_loses_only_the_line_with_another_reversed_range(tmp_path, schedule):
    """It does not run that line at its other times either."""
    tree = CrontabTree(tmp_path)
    tree.write(f"{schedule} root leader once a -- job\n0 6 * * sat-sun root leader once b -- job\n")
    inventory = scan(tree, CRONIE_1_8)
    (line,) = inventory.lines
    due_times = line.due_times(SUNDAY_MS, SUNDAY_MS + 7 * DAY_MS)
    assert (line.job, [(at_ms - SUNDAY_MS) // DAY_MS for at_ms in due_times]) == ("b", [0, 6])
    assert (SCHEDULE, 1) in {(finding.code, finding.number) for finding in inventory.findings}
