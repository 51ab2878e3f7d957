"""The guarantees for scheduled runs around hand-overs, checked in virtual time.

`test_handover.py` runs each check on the real core, and again on the mutants that it must catch.
"""

from dataclasses import replace
from itertools import product
from pathlib import Path

from leader.jobs.missed_runs.gaps import (
    LastKnownLeader,
    LeaderlessPeriod,
    LeaderlessPeriodTracker,
    find_uncertain_runs,
)

from leader.base.durations import DAY_MS, MINUTE_MS
from leader.model.handover import due_windows
from leader.model.inventory import CronGuardCommand, CrontabInventory, CrontabIssue, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.model.schedule import Schedule
from tests.scenarios.story import play

DUE = 20_000 * DAY_MS
LINE = GuardedCrontabLine(
    "report", guard=CronGuardCommand.IS_LEADER, schedule=Schedule("0 * * * *", minutes=1)
)
NODE = NodeCronSnapshot("b", NodeCronStatus(cron_running=True), CrontabInventory((LINE,)))
LEASE_MS, HEARTBEAT_MS, HANDOVER_MS = 9_000, 3_000, 200
SKEWS_MS = (-2_000, 0, 2_000)
CALL_DELAYS_MS = (0, 1_000, 2_200)
BUSY_CALL_DELAY_MS = 7_900


def handover_time(node: NodeCronSnapshot, requested_ms: int) -> int:
    """Return when a planned hand-over starts."""
    window = due_windows(node, requested_ms).get("default")
    return window.end_ms if window and window.contains(requested_ms) else requested_ms


def follower(last_renewal_ms: int) -> LeaderlessPeriodTracker:
    """Return the tracker of node b, which has watched node a renew term 1."""
    tracker = LeaderlessPeriodTracker("b", LEASE_MS)
    for beats in range(5, -1, -1):
        assert tracker.on_other_leader(1, "a", last_renewal_ms - beats * HEARTBEAT_MS) is None
    return tracker


def restarted(leader: str = "a") -> LeaderlessPeriodTracker:
    """Return the tracker of node b, whose agent was down from a minute before the run."""
    return LeaderlessPeriodTracker("b", LEASE_MS, LastKnownLeader(1, leader, DUE - MINUTE_MS))


def is_reported(period: LeaderlessPeriod | None, node: NodeCronSnapshot = NODE) -> bool:
    """Return whether the run is reported as uncertain."""
    return period is not None and bool(find_uncertain_runs(node, "default", period.since_ms, period.until_ms))


def check_planned_handover() -> None:
    """Check that for any request time, `is-leader` succeeds on exactly one node and nothing is reported."""
    for requested, skew in product(range(DUE - 9_000, DUE + 14_000, 100), SKEWS_MS):
        released = handover_time(NODE, requested)
        assert released - requested <= 13_000
        gained = released + HANDOVER_MS + skew  # by the successor's clock
        for old_delay, new_delay in product((*CALL_DELAYS_MS, BUSY_CALL_DELAY_MS), repeat=2):
            assert (DUE + old_delay < released) + (DUE + new_delay >= gained) == 1
        tracker = follower(released + skew - HEARTBEAT_MS)
        tracker.on_end(1, released + skew)
        assert not is_reported(tracker.on_leading(2, gained))


def check_release_after_calls() -> None:
    """Check that the time between the last renewal and a release counts as led."""
    tracker = follower(DUE)
    tracker.on_end(1, DUE + HEARTBEAT_MS)
    assert not is_reported(tracker.on_leading(2, DUE + HEARTBEAT_MS + HANDOVER_MS))


def check_needless_waits() -> None:
    """Check that only a due `is-leader` line delays a hand-over.

    The line must belong to this election and a permitted user, and cron must not be known to be down.
    """
    assert handover_time(NODE, DUE + MINUTE_MS) == DUE + MINUTE_MS
    assert handover_time(replace(NODE, status=NodeCronStatus(cron_running=False)), DUE) == DUE
    assert handover_time(replace(NODE, status=NodeCronStatus(is_stale=True)), DUE) > DUE
    for change in ({"guard": CronGuardCommand.ONCE}, {"may_claim": False}, {"election": "reports"}):
        assert (
            handover_time(replace(NODE, inventory=CrontabInventory((replace(LINE, **change),))), DUE) == DUE
        )


def check_crash() -> None:
    """Check that the successor and a third node report every possibly lost run, and no distant one."""
    for renewed in range(DUE - 20_000, DUE + 20_000, 100):
        gained = renewed + LEASE_MS
        for period in (
            follower(renewed).on_leading(2, gained),
            follower(renewed).on_other_leader(2, "c", gained),
        ):
            if any(renewed < DUE + delay < gained for delay in CALL_DELAYS_MS):
                assert is_reported(period)
            elif gained < DUE or renewed > DUE + 3_000:
                assert not is_reported(period)


def check_outage() -> None:
    """Check that a renewal and a release that hung servers execute late do not hide the outage."""
    tracker = follower(DUE - MINUTE_MS)
    tracker.on_disconnected()
    tracker.on_renewal(1, DUE + MINUTE_MS)
    tracker.on_end(1, DUE + MINUTE_MS + 10)
    period = tracker.on_leading(2, DUE + MINUTE_MS + 20)
    assert is_reported(period)
    incomplete = CrontabInventory((LINE,), scan_errors=(CrontabIssue("unreadable"),))
    assert is_reported(period, replace(NODE, inventory=incomplete))
    failed = CrontabInventory((LINE,), scan_errors=(CrontabIssue("scan-failed"),))
    assert not is_reported(period, replace(NODE, inventory=failed))


def check_restart() -> None:
    """Check that downtime of the leader or of all nodes is reported, and a reload is not."""
    assert is_reported(restarted("b").on_leading(1, DUE + 5_000, was_down=True))
    assert not is_reported(restarted("b").on_leading(1, DUE + 5_000))
    tracker = restarted()
    for _ in range(2):
        tracker.on_other_leader(1, "a", DUE + MINUTE_MS)  # a dead leader's record
    assert is_reported(tracker.on_leading(2, DUE + MINUTE_MS + LEASE_MS))


def check_absent_follower() -> None:
    """Check that a follower does not report its own downtime or partition, even if it soon takes over."""
    back = DUE + MINUTE_MS
    partitioned = follower(DUE - MINUTE_MS)
    partitioned.on_disconnected()
    for tracker in (partitioned, restarted()):
        assert not is_reported(tracker.on_other_leader(2, "c", back))
    renewing, releasing, released, replaced = (restarted() for _ in range(4))
    renewing.on_renewal(1, back)
    renewing.on_renewal(1, back + HEARTBEAT_MS)
    releasing.on_end(1, back)
    released.on_released_at_start(1, "a", back)
    replaced.on_released_at_start(2, "c", back)
    for tracker in (renewing, releasing, released, replaced):
        assert not is_reported(tracker.on_leading(3, back + 2 * LEASE_MS))


def check_stories() -> None:
    """Check that simulated agents defer a preemption, and drain exactly their initial work."""
    for name in ("preempt-deferred", "drain-scheduled-runs"):
        ending = play((Path(__file__).parents[1] / f"scenarios/stories/{name}.txt").read_text())
        assert (ending.broken, ending.diverged) == ("", "")
