"""Decide when a planned hand-over may happen without losing or repeating a scheduled run.

`leader is-leader && job` claims nothing, and each node calls it by its own clock. If leadership moves between
two of those calls, both nodes get a yes or neither does. So a stop, a step-down and a preemption wait while
such a line is due. `leader once` needs no wait, because its claim survives the hand-over.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from leader.protocol.inventory import CronGuardCommand, GuardedCrontabLine, NodeCrontabInventory
from leader.protocol.schedule import MINUTE_MS

BEFORE_DUE_MS = 3_000
"""Covers a successor whose clock is 2 s ahead, and the hand-over itself."""
AFTER_DUE_MS = 5_000
"""Covers a successor whose clock is 2 s behind, and a cron that calls up to 2 s into the minute."""


@dataclass(frozen=True, slots=True)
class HandoverBlackoutWindow:
    """The seconds around a scheduled `is-leader` job during which planned hand-overs are postponed."""

    line: GuardedCrontabLine
    start_ms: int
    end_ms: int

    def contains(self, now_ms: int) -> bool:
        """Return whether a hand-over at this time must wait."""
        return self.start_ms <= now_ms < self.end_ms


def is_leader_lines(node: NodeCrontabInventory, election: str | None = None) -> list[GuardedCrontabLine]:
    """Return the `is-leader` crontab lines of users who may claim jobs, for one election or for all."""
    return [line for line in node.lines(election) if line.guard == CronGuardCommand.IS_LEADER]


def window_minute_ms(now_ms: int) -> int:
    """Return the start of the earliest minute whose hand-over blackout has not ended yet."""
    return ((now_ms - AFTER_DUE_MS) // MINUTE_MS + 1) * MINUTE_MS


def due_windows(node: NodeCrontabInventory, now_ms: int) -> dict[str, HandoverBlackoutWindow]:
    """Return, by election, the current or next minute's hand-over blackout for `is-leader` jobs.

    A needless wait is harmless, so jobs count even if they may not run. There is no blackout if cron is
    stopped, since only a successor could start the run.
    """
    if node.status.cron_running is False:
        return {}
    due_ms = window_minute_ms(now_ms)
    return {
        line.election: HandoverBlackoutWindow(line, due_ms - BEFORE_DUE_MS, due_ms + AFTER_DUE_MS)
        for line in reversed(is_leader_lines(node))
        if due_ms in line.due_times(due_ms - 1, due_ms)
    }


class DrainingJobRuns:
    """The job runs that a leader waits for before stepping down: those running when the drain began.

    Later runs still start, or they would be lost. Waiting for them too could take forever.
    """

    def __init__(self, nonces: Iterable[str]) -> None:
        self._nonces = frozenset(nonces)

    def remaining(self, running: Mapping[str, str]) -> set[str]:
        """Return the jobs that still delay the drain, given the running jobs by nonce."""
        return {job for nonce, job in running.items() if nonce in self._nonces}
