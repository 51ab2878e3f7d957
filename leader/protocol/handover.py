"""Decide when a planned hand-over may happen without losing or repeating a scheduled run.

`leader is-leader && job` claims nothing, and each node calls it by its own clock. If leadership moves between
two of those calls, both nodes get a yes or neither does. So a stop, a step-down and a preemption wait while
such a line is due. `leader once` needs no wait, because its claim survives the hand-over.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from leader.protocol.inventory import GuardedLine, GuardKind, NodeInventory
from leader.protocol.schedule import MINUTE_MS

BEFORE_DUE_MS = 3_000
"""Covers a successor whose clock is 2 s ahead, and the hand-over itself."""
AFTER_DUE_MS = 5_000
"""Covers a successor whose clock is 2 s behind, and a cron that calls up to 2 s into the minute."""


@dataclass(frozen=True, slots=True)
class DueWindow:
    """The wall-clock period around a run of an `is-leader` line in which planned hand-overs wait."""

    line: GuardedLine
    start_ms: int
    end_ms: int

    def contains(self, now_ms: int) -> bool:
        """Return whether a hand-over at this time must wait."""
        return self.start_ms <= now_ms < self.end_ms


def is_leader_lines(node: NodeInventory, election: str | None = None) -> list[GuardedLine]:
    """Return the `is-leader` lines of users who may claim jobs, for one election or for all."""
    return [line for line in node.lines(election) if line.guard == GuardKind.IS_LEADER]


def window_minute_ms(now_ms: int) -> int:
    """Return the first minute whose window has not ended."""
    return ((now_ms - AFTER_DUE_MS) // MINUTE_MS + 1) * MINUTE_MS


def due_windows(node: NodeInventory, now_ms: int) -> dict[str, DueWindow]:
    """Return, by election, the window that is open now or opens at the next minute.

    A needless wait is harmless, so lines count even if they are not surely due. Without cron there is no
    window, since only a successor could still start the run.
    """
    if node.status.cron_running is False:
        return {}
    due_ms = window_minute_ms(now_ms)
    return {
        line.election: DueWindow(line, due_ms - BEFORE_DUE_MS, due_ms + AFTER_DUE_MS)
        for line in reversed(is_leader_lines(node))
        if due_ms in line.due_times(due_ms - 1, due_ms)
    }


class DrainBacklog:
    """The `once` runs that a drain waits for: those that were running when it began.

    Later runs still start, or they would be lost. Waiting for them too could take forever.
    """

    def __init__(self, nonces: Iterable[str]) -> None:
        self._nonces = frozenset(nonces)

    def remaining(self, running: Mapping[str, str]) -> set[str]:
        """Return the jobs that still delay the drain, given the running jobs by nonce."""
        return {job for nonce, job in running.items() if nonce in self._nonces}
