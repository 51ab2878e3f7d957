"""Find the `is-leader` runs that were due while the leader's cron ignored their file.

The checkpoint of `lease_check.py` cannot show them. It covers a whole election, so a leader whose cron runs
/etc/cron.d/app confirms the minute although a typo has stopped /etc/cron.d/billing.

Every node follows the inventory of whichever node leads. Suppose that a deploy breaks the file on all nodes
at 1:50, web1 hands over to web2 at 2:05, and the repair comes at 2:10. Then web2 reports the run of 2:00.
Until the repair the file is a problem of its own, so one report at the end is enough.

All times are by the local wall clock. No election decision depends on this module.
"""

from typing import NamedTuple

from leader.jobs.missed_runs.gaps import MAX_CALL_DELAY_MS
from leader.model.inventory import CronGuardCommand, GuardedCrontabLine, LineKey
from leader.model.node_cron import MAX_SCAN_DELAY_MS, NodeCronSnapshot


class _IgnoredLine(NamedTuple):
    line: GuardedCrontabLine
    node: str
    since_ms: int


class IgnoredRuns(NamedTuple):
    """The lines that were due while cron ignored them. That began on `node`, at `since_ms` or later."""

    runs: list[GuardedCrontabLine]
    node: str
    since_ms: int


class IgnoredLineTracker:
    """Tracks since when the leaders' crons have ignored each `is-leader` line of one election."""

    def __init__(self, election: str) -> None:
        self._election = election
        self._ignored: dict[LineKey, _IgnoredLine] = {}
        self._observed_ms = 0

    def observe(self, leader: NodeCronSnapshot, now_ms: int) -> IgnoredRuns | None:
        """Return the runs of the lines that the leader has stopped ignoring since the last call, if any."""
        if not leader.are_lines_reliable:
            return None
        # A leader without any line hands over or confirms nothing, and the other detectors report that.
        stopped = () if leader.has_lines(self._election) is False else leader.stopped_lines
        # A new leader may have ignored the file for long, which cost nothing while another node led.
        since_ms = max(leader.status.changed_ms, self._observed_ms) - MAX_SCAN_DELAY_MS
        previous, self._observed_ms = self._ignored, now_ms
        self._ignored = {
            line.key: previous.get(line.key) or _IgnoredLine(line, leader.node, since_ms)
            for line in stopped
            if line.guard == CronGuardCommand.IS_LEADER and line.election == self._election
        }
        lost = [
            each
            for key, each in previous.items()
            if key not in self._ignored
            and any(each.line.due_times(each.since_ms - MAX_CALL_DELAY_MS, now_ms))
        ]
        if not lost:
            return None
        first = min(lost, key=lambda each: each.since_ms)
        return IgnoredRuns([each.line for each in lost], first.node, first.since_ms)
