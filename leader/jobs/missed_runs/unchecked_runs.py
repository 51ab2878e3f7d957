"""Whether runs may have been missed that no detector has reported yet. The verdict then has a note.

Suppose that all machines are off from 01:58 to 02:38, and a job is due at 02:00. After the boot, the schedule
check waits a minute for the other nodes' runs, and a new leader waits a lease before it reports `is-leader`
runs. Until then no problem is listed, so the administrator who has just restored the power would read "OK".

A timer from the agent's start would show the note after every restart, and might end before another node has
made the check. So each node compares its lines with the shared checkpoints instead.
"""

from leader.base.steps import Steps
from leader.jobs.missed_runs.gaps import MAX_CALL_DELAY_MS, find_uncertain_runs
from leader.jobs.missed_runs.lease_check import IsLeaderCheckpoint, date_lines
from leader.jobs.missed_runs.line_history import LineHistory
from leader.jobs.missed_runs.schedule_check import ScheduleChecker
from leader.model.cluster_state import ClusterState
from leader.model.handover import AFTER_DUE_MS
from leader.records.model import ReplicatedTable

CONFIRMATION_TIMEOUT_MS = 2 * AFTER_DUE_MS
"""The time after an `is-leader` run within which a working leader's confirmation reaches all nodes."""


class UncheckedRunDetector:
    """Looks for runs that were due after their election's checkpoint. It writes nothing."""

    def __init__(
        self,
        schedule_checker: ScheduleChecker,
        is_leader_checkpoints: ReplicatedTable[IsLeaderCheckpoint | None],
        is_leader_line_dates: ReplicatedTable[LineHistory],
    ) -> None:
        self._schedule_checker = schedule_checker
        self._checkpoints = is_leader_checkpoints
        self._line_dates = is_leader_line_dates
        self._is_downtime_checked = False
        """Whether all `once` runs before this agent's start are accounted for. The search then ends."""

    def has_unchecked_runs(self, state: ClusterState) -> Steps[bool]:
        """Return whether a run may have been missed, although no problem says so yet."""
        for entry in state.view.elections:
            term = entry.term if entry.leader else 0
            if (yield from self._has_unconfirmed_run(state, entry.election, term)):
                return True
        if self._is_downtime_checked:
            return False
        for entry in state.view.elections:
            if (yield from self._schedule_checker.will_find_miss(state, entry.election, state.started_ms)):
                return True
        are_lines_reliable = all(node.are_lines_reliable for node in state.live_inventories)
        self._is_downtime_checked = state.is_synced and state.view.tolerates >= 0 and are_lines_reliable
        return False

    def _has_unconfirmed_run(self, state: ClusterState, election: str, term: int) -> Steps[bool]:
        """Return whether an `is-leader` run awaits its check. Without a leader, `term` is 0."""
        checkpoint = self._checkpoints.get(election)
        if checkpoint is None:
            return False
        since_ms, until_ms = checkpoint.checked_ms + MAX_CALL_DELAY_MS, state.now_ms
        if checkpoint.term == term:
            # A working leader is always a little behind, which is no reason for a note. But Redis servers
            # that have outlasted the power cut still name the dead leader for a lease after the boot.
            until_ms = min(state.started_ms, state.now_ms - CONFIRMATION_TIMEOUT_MS)
        if until_ms <= checkpoint.checked_ms:
            return False
        for node in {id(node.inventory): node for node in state.candidates(election)}.values():
            dated, _ = date_lines(node, election, checkpoint, self._line_dates.get(election), state.now_ms)
            if find_uncertain_runs(dated, election, since_ms, until_ms):
                return True
            yield
        return False
