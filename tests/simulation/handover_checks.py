"""The guarantees for scheduled runs around hand-overs, checked in virtual time.

`test_handover.py` runs each check on the real core, and again on the mutants that it must catch.
"""

from dataclasses import replace
from itertools import product
from pathlib import Path

from leader.base.durations import DAY_MS, MINUTE_MS
from leader.model.handover import due_windows
from leader.model.inventory import CronGuardCommand, CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.model.schedule import Schedule
from tests.scenarios.story import play

DUE = 20_000 * DAY_MS
LINE = GuardedCrontabLine(
    "report", guard=CronGuardCommand.IS_LEADER, schedule=Schedule("0 * * * *", minutes=1)
)
NODE = NodeCronSnapshot("b", NodeCronStatus(cron_running=True), CrontabInventory((LINE,)))
HANDOVER_MS = 200
SKEWS_MS = (-2_000, 0, 2_000)
CALL_DELAYS_MS = (0, 1_000, 2_200)
BUSY_CALL_DELAY_MS = 7_900


def handover_time(node: NodeCronSnapshot, requested_ms: int) -> int:
    """Return when a planned hand-over starts."""
    window = due_windows(node, requested_ms).get("default")
    return window.end_ms if window and window.contains(requested_ms) else requested_ms


def check_planned_handover() -> None:
    """Check that for any request time, a line that only asks gets a yes on exactly one node."""
    for requested, skew in product(range(DUE - 9_000, DUE + 14_000, 100), SKEWS_MS):
        released = handover_time(NODE, requested)
        assert released - requested <= 13_000
        gained = released + HANDOVER_MS + skew  # by the successor's clock
        for old_delay, new_delay in product((*CALL_DELAYS_MS, BUSY_CALL_DELAY_MS), repeat=2):
            assert (DUE + old_delay < released) + (DUE + new_delay >= gained) == 1


def check_needless_waits() -> None:
    """Check that only a due `is-leader` line delays a hand-over.

    The line must belong to this election and be no personal one, and cron must not be known to be down.
    """
    assert handover_time(NODE, DUE + MINUTE_MS) == DUE + MINUTE_MS
    assert handover_time(replace(NODE, status=NodeCronStatus(cron_running=False)), DUE) == DUE
    assert handover_time(replace(NODE, status=NodeCronStatus(is_stale=True)), DUE) > DUE
    for change in ({"guard": CronGuardCommand.ONCE}, {"may_claim": False}, {"election": "reports"}):
        assert (
            handover_time(replace(NODE, inventory=CrontabInventory((replace(LINE, **change),))), DUE) == DUE
        )


def check_stories() -> None:
    """Check that simulated agents defer a preemption, and drain exactly their initial work."""
    for name in ("preempt-deferred", "drain-scheduled-runs"):
        ending = play((Path(__file__).parents[1] / f"scenarios/stories/{name}.txt").read_text())
        assert (ending.broken, ending.diverged) == ("", "")
