"""A node's cron state follows from its inventory and cron's calls, and unknown is never evidence."""

from dataclasses import replace

import pytest

from leader.base.clock import SECOND_NS
from leader.cron_failover.detector import (
    EXTERNAL_JOB_TTL_NS,
    MAX_EXTERNAL_JOBS,
    CronReadinessDetector,
    SavedCronObservations,
    next_call_timeout,
)
from leader.cron_failover.readiness import CronReadiness
from leader.inventory.model import (
    CronGuardCommand,
    CrontabInventory,
    CrontabIssue,
    GuardedCrontabLine,
    NodeCronSnapshot,
    NodeCronStatus,
)

START_MS = 1_800_000_000_000
LINE = GuardedCrontabLine("job")
IS_LEADER = replace(LINE, guard=CronGuardCommand.IS_LEADER)


def node(*lines: GuardedCrontabLine, running: bool | None = True, **inventory: object) -> NodeCronSnapshot:
    """Return a node with these lines."""
    return NodeCronSnapshot("a", NodeCronStatus(cron_running=running), CrontabInventory(lines, **inventory))


READY = node(LINE)


def observe(
    detector: CronReadinessDetector, first_s: int, last_s: int, facts: NodeCronSnapshot = READY
) -> CronReadiness:
    """Observe every second and return the last state. A line is due at 60 s."""
    return [detector.observe(facts, s * SECOND_NS, START_MS + s * 1000) for s in range(first_s, last_s + 1)][
        -1
    ]


@pytest.fixture
def detector() -> CronReadinessDetector:
    """Return the detector of an agent that has just started."""
    return CronReadinessDetector("default", SavedCronObservations(), 0)


@pytest.mark.parametrize(
    ("facts", "state"),
    [
        (READY, CronReadiness.SILENT),
        (node(IS_LEADER), CronReadiness.READY),
        (node(replace(LINE, is_predictable=False)), CronReadiness.READY),
        (node(LINE, scan_errors=(CrontabIssue("unreadable"),)), CronReadiness.SILENT),
        (node(LINE, scan_errors=(CrontabIssue("scan-failed"),)), CronReadiness.READY),
        (node(LINE, running=False), CronReadiness.NO_DAEMON),
        (node(replace(LINE, may_claim=False)), CronReadiness.NO_LINES),
        (node(replace(LINE, election="other")), CronReadiness.NO_LINES),
        (node(LINE, running=None), CronReadiness.UNKNOWN),
        (node(running=False, scan_errors=(CrontabIssue("unreadable"),)), CronReadiness.UNKNOWN),
        (NodeCronSnapshot("a"), CronReadiness.UNKNOWN),
    ],
)
def test_cron_readiness_without_any_call_follows_inventory_and_daemon(
    detector: CronReadinessDetector, facts: NodeCronSnapshot, state: CronReadiness
) -> None:
    """Only a line that was surely due makes a missing call evidence."""
    assert observe(detector, 1, 80, facts) is state


def test_cron_is_silent_from_call_timeout_until_its_next_call(detector: CronReadinessDetector) -> None:
    """A timer's call does not show that cron works again."""
    assert next_call_timeout(60 * SECOND_NS, START_MS + 60_000) == 75 * SECOND_NS
    assert observe(detector, 1, 74) is CronReadiness.READY
    assert observe(detector, 75, 75) is CronReadiness.SILENT
    detector.on_call("timer", 76 * SECOND_NS, leads=False)
    assert observe(detector, 76, 120) is CronReadiness.SILENT
    detector.on_call("job", 121 * SECOND_NS, leads=False)
    assert observe(detector, 121, 180) is CronReadiness.READY


def test_silent_cron_state_expires_after_an_hour(detector: CronReadinessDetector) -> None:
    """No further call is expected in that hour."""
    observe(detector, 1, 75)
    assert observe(detector, 3674, 3674, node(IS_LEADER)) is CronReadiness.SILENT
    assert observe(detector, 3675, 3675, node(IS_LEADER)) is CronReadiness.READY


def test_starting_or_stalled_agent_does_not_mark_cron_silent(detector: CronReadinessDetector) -> None:
    """It could not have received the call."""
    assert observe(detector, 62, 119) is CronReadiness.READY
    assert observe(detector, 134, 150) is CronReadiness.READY


def test_cron_restart_or_clock_step_does_not_mark_cron_silent(detector: CronReadinessDetector) -> None:
    """Cron skips the minute in both cases."""
    observe(detector, 1, 61)
    detector.on_cron_restarted(62 * SECOND_NS)
    assert observe(detector, 62, 100) is CronReadiness.READY
    assert detector.observe(READY, 101 * SECOND_NS, START_MS + 136_000) is CronReadiness.READY


def test_line_skipped_while_still_running_does_not_mark_cron_silent(detector: CronReadinessDetector) -> None:
    """The run may have ended between the due time and the check."""
    detector.on_job_running(58 * SECOND_NS)
    assert observe(detector, 1, 80, node(LINE, skips_running_lines=True)) is CronReadiness.READY


def test_external_jobs_are_those_never_in_the_inventory(detector: CronReadinessDetector) -> None:
    """A line that is scanned after its call, or removed before it, is not external."""
    detector.on_call("job", 0, leads=True)
    observe(detector, 1, 1)
    observe(detector, 2, 2, node())
    detector.on_call("job", 0, leads=True)
    detector.on_call("on-a-follower", 0, leads=False)
    assert not detector.has_external_jobs(0)
    for number in range(100):
        detector.on_call(f"timer-{number}", 0, leads=True)
    assert len(detector.evidence.external_jobs) == MAX_EXTERNAL_JOBS
    assert detector.has_external_jobs(EXTERNAL_JOB_TTL_NS - 1)
    assert not detector.has_external_jobs(EXTERNAL_JOB_TTL_NS)
