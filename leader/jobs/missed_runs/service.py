"""Report the `is-leader` runs that were due while no node led with a working cron.

Every node that observed such a period keeps a report for `leader history`. Only the new leader publishes the
event, so that the cluster sends one notification. A leader also reports interruptions of its own cron.

Where the election has a shared checkpoint (`lease_check.py`), the leader takes the period from that instead
of its own observations of the lease, which have a hole wherever this node was down.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from leader.base import clock
from leader.base.durations import MILLISECOND_NS, MINUTE_MS, SECOND_NS
from leader.base.event_bus import AgentEvent, AgentEventBus
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.config.model import Config
from leader.election.driver import ElectionDriver
from leader.election.rules.events import LeadershipEndCause
from leader.jobs.inventory.local_inventory import LocalCrontabInventory
from leader.jobs.missed_runs.cron_interruptions import CRON_STARTUP_MS
from leader.jobs.missed_runs.gap_observer import GapObserver
from leader.jobs.missed_runs.gaps import MAX_CALL_DELAY_MS, LeaderlessPeriod, find_uncertain_runs
from leader.jobs.missed_runs.ignored_crontabs import IgnoredLineTracker
from leader.jobs.missed_runs.lease_check import (
    IsLeaderCheckpoint,
    LocalLeadership,
    advance_checkpoint,
    date_lines,
    skip_reported_period,
)
from leader.jobs.missed_runs.line_history import LineHistory
from leader.jobs.missed_runs.records import MAX_REPORTS, UncertainRunState, open_uncertain_run_file
from leader.jobs.missed_runs.reports import (
    build_report,
    describe_change,
    describe_ignored_file,
    describe_interruption,
    describe_unconfirmed,
    publish_uncertain_runs,
)
from leader.membership.registry import NodeRegistry
from leader.model.handover import is_leader_lines
from leader.model.inventory import CRONTAB_POLL_MS, SCAN_TIMEOUT_S, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot
from leader.model.uncertain_runs import PossiblyMissedRunsReport
from leader.model.view import ClusterView
from leader.records.model import ReplicatedTable

STALL_RECOVERY_NS = 500 * MILLISECOND_NS
"""The time after a stall in which a frozen cron makes its late calls, and the agent steps down if it must."""
MAX_SCAN_WAIT_NS = 2 * SCAN_TIMEOUT_S * SECOND_NS
"""A leader whose lines stay unknown for longer is not expected to confirm runs."""
PLANNED_CAUSES = (
    LeadershipEndCause.RELEASED,
    LeadershipEndCause.HANDED_OVER,
    LeadershipEndCause.PREEMPTED,
    LeadershipEndCause.PAUSED,
)
"""The causes that imply no fault of the leader or its cron."""


class PossiblyMissedRunRecorder:
    """Reports the runs in the observed gaps, and advances the checkpoint of each election that it leads."""

    def __init__(  # noqa: PLR0913 - keyword arguments
        self,
        config: Config,
        directory: Path,
        *,
        checkpoints: ReplicatedTable[IsLeaderCheckpoint | None],
        line_histories: ReplicatedTable[LineHistory],
        cluster: ClusterView,
        cron: LocalCrontabInventory,
        driver: ElectionDriver,
        registry: NodeRegistry,
        event_bus: AgentEventBus,
        is_synced: Callable[[], bool],
        is_restart: bool,
    ) -> None:
        """Load the saved reports.

        `is_synced` returns whether the first sync of the tables is over. `is_restart` means that a recorder
        in this process has failed.
        """
        self._config, self._node = config, config.node.name
        self._checkpoints = checkpoints
        self._line_histories = line_histories
        self._cluster = cluster
        self._cron = cron
        self._electors = driver.electors
        self._event_bus = event_bus
        self._is_synced = is_synced
        self.file = open_uncertain_run_file(directory, config.cluster, self._state)
        leaders, reports = self.file.load() or ({}, [])
        # After a failure the agent kept running, so the time that was not observed is no sign of a gap.
        self.gaps = GapObserver(config, driver, cron, registry, {} if is_restart else leaders)
        self._ignored_lines = {name: IgnoredLineTracker(name) for name in driver.electors}
        self._reports = deque(reports, maxlen=MAX_REPORTS)
        self._reported_until_ms: dict[str, int] = {}
        self._saved_progress: dict[str, tuple[int, int]] = {}
        self._leaderships: dict[str, LocalLeadership] = {}
        """By election, those whose minutes this node was last able to confirm."""
        self._lines_reliable_at = 0
        self._is_reloaded = False
        self._wakeup = asyncio.Event()

    def reports(self) -> tuple[PossiblyMissedRunsReport, ...]:
        """Return the reports of cron jobs that may have been skipped for lack of a leader, newest first."""
        return tuple(reversed(self._reports))

    async def run(self, heartbeats: RedisHeartbeatSchedule, *, is_reloaded: bool) -> None:
        """Check at each heartbeat for jobs that were scheduled while no node led, until cancelled.

        `is_reloaded` means that this process was started by a reload.
        """
        self._is_reloaded = is_reloaded
        await self.gaps.observe_earlier_releases()
        has_stalled = False
        while True:
            node = self._cron.current
            is_needed = node.inventory is None or node.inventory.uses_is_leader or not node.is_known
            if is_needed:
                self.gaps.observe()
            # After a stall the whole machine may have been frozen. Cron then calls late, perhaps too late.
            self.update(may_confirm=not has_stalled)
            # A checkpoint may need an update even if this node has no `is-leader` lines.
            if is_needed or not self._is_synced() or any(map(self._checkpoints.get, self._led_terms())):
                has_stalled = await self._sleep(heartbeats, has_stalled=has_stalled)
            else:
                self._wakeup.clear()
                await self._wakeup.wait()
                has_stalled = False

    async def _sleep(self, heartbeats: RedisHeartbeatSchedule, *, has_stalled: bool) -> bool:
        """Sleep until the next heartbeat, and return whether this process stalled meanwhile."""
        started_at, sleep_ns = clock.now_ns(), STALL_RECOVERY_NS
        if has_stalled:
            await asyncio.sleep(sleep_ns / SECOND_NS)
        else:
            sleep_ns = await heartbeats.sleep(min(heartbeats.interval_ns, CRONTAB_POLL_MS * MILLISECOND_NS))
        # A stall that ends the leadership lasts 5/12 of a lease, of which a sleep may hide a third.
        return (
            clock.now_ns() - started_at - sleep_ns > self._config.quorum.held_lease_ms * MILLISECOND_NS // 12
        )

    def update(self, *, may_confirm: bool = True, is_final: bool = False) -> None:
        """Report the periods with a known cause, and then the remaining runs that nobody confirmed.

        `is_final` writes the checkpoints even within a minute, so that a reloaded agent can continue them.
        """
        now_ms = clock.wall_ms()
        for election, term in self._led_terms().items():
            checkpoint = self._checkpoint(election)
            if checkpoint is not None and not checkpoint.is_current(term, now_ms):
                self._cron.check_cron()  # a confirmation is due, and cron may have died since the last poll
                break
        if self._cron.current.are_lines_reliable:
            self._report_pending()
            for node, election, period in self.gaps.find_interruptions():
                self._report_gap(node, election, period, describe_interruption(period))
            self._save_progress()
        self._report_ignored_lines(now_ms)
        if may_confirm:
            self._confirm(now_ms, is_final=is_final)

    def on_inventory_change(self) -> None:
        """Resume the observation, because a new crontab line may use `leader is-leader`."""
        self._wakeup.set()

    def on_event(self, event: AgentEvent) -> None:
        """Note changes of leader, and stalls of this process."""
        self.gaps.on_event(event, is_reloaded=self._is_reloaded)
        match event:
            case {"event": "gained"}:
                self._wakeup.set()  # a leader without `is-leader` lines must remove the checkpoint
            case {"event": "lost", "election": str(election), "term": int(term)}:
                if event["cause"] in PLANNED_CAUSES:
                    self._confirm_handover(election, term, clock.wall_ms())

    def close(self) -> None:
        """Save the reports and last known leaders to disk, if a local cron job uses `leader is-leader`."""
        self._report_pending()
        if is_leader_lines(self._cron.current):
            self.file.flush()

    # Observed gaps.

    def _report_pending(self) -> None:
        """Report the jobs scheduled during the queued leaderless periods."""
        for _ in range(len(self.gaps.pending)):
            election, period = self.gaps.pending.popleft()
            checkpoint = self._checkpoint(election)
            is_own = period.successor == self._node and period.cron_fault is None
            if not is_own or (checkpoint is None and self._is_synced()):
                self._report_gap(self._cron.current, election, period, describe_change(election, period))
            elif not (self._is_synced() and checkpoint and checkpoint.covers(period)):
                # `_advance` will report it, unless the checkpoint is removed first.
                self.gaps.pending.append((election, period))

    def _report_gap(
        self, node: NodeCronSnapshot, election: str, period: LeaderlessPeriod, cause: str
    ) -> None:
        """Report the period's runs that have not been reported yet."""
        node, lines = self._backdate(node, election)
        since_ms = max(period.since_ms, self._reported_until_ms.get(election, 0) + MAX_CALL_DELAY_MS)
        if runs := find_uncertain_runs(node, election, since_ms, period.until_ms):
            self._reported_until_ms[election] = period.until_ms
            self._add_report(election, period, runs, cause)
            if period.successor == self._node and (checkpoint := self._checkpoint(election)):
                reported = replace(period, since_ms=since_ms)
                self._put(election, skip_reported_period(checkpoint, reported, node, election), lines)

    def _report_ignored_lines(self, now_ms: int) -> None:
        """Report the runs that were due while the leader's cron ignored their file, once that is over."""
        for election, leader in self.gaps.leaders().items():
            node = None if leader.has_ended else self._cluster.inventories().get(leader.node)
            if node and (ended := self._ignored_lines[election].observe(node, now_ms)):
                period = LeaderlessPeriod(ended.since_ms, now_ms, ended.node, leader.node, leader.term)
                self._add_report(election, period, ended.runs, describe_ignored_file(period, ended.runs))

    def _add_report(
        self, election: str, period: LeaderlessPeriod, runs: Sequence[GuardedCrontabLine], cause: str
    ) -> None:
        self.file.save_soon()
        report = build_report(election, period, runs, cause)
        self._reports.append(report)
        if report.successor == self._node:
            publish_uncertain_runs(self._event_bus, report, runs, period.term)

    # The checkpoints.

    def _confirm(self, now_ms: int, *, is_final: bool) -> None:
        """Confirm the minutes up to `now_ms`, and report each period that nobody confirmed."""
        node = self._cron.current
        if node.are_lines_reliable:
            self._lines_reliable_at = clock.now_ns()
        self._leaderships.clear()
        if not self._is_synced():
            return  # the first checkpoint would overwrite one that this node has not received yet
        for election, leader in self.gaps.leaders().items():
            if self.gaps.overlooks_all_lines(leader.node, election):
                self._remove(election)  # that leader confirms nothing, so all its runs would be reported
        for election, term in self._led_terms().items():
            if not (node.are_lines_reliable and is_leader_lines(node, election)):
                self._remove_if_unable_to_confirm(election)
                continue
            leadership = self._leaderships[election] = self._leadership(election, term)
            checkpoint = self._checkpoint(election)
            if is_final or checkpoint is None or not checkpoint.is_current(term, now_ms):
                self._advance(leadership, now_ms)

    def _confirm_handover(self, election: str, term: int, now_ms: int) -> None:
        """Confirm the minutes up to `now_ms`, because this node has just stopped leading on purpose."""
        leadership, node = self._leaderships.pop(election, None), self._cron.current
        if leadership is None or leadership.term != term:
            return
        if not (node.are_lines_reliable and is_leader_lines(node, election)):
            return  # the crontab has changed since the last update
        self._cron.check_cron()  # it may have died since the inventory's last poll
        self._advance(replace(leadership, cron_since_ms=self._cron_since_ms(election)), now_ms)

    def _advance(self, leadership: LocalLeadership, now_ms: int) -> None:
        election = leadership.election
        node, lines = self._backdate(self._cron.current, election)
        checkpoint, period = advance_checkpoint(self._checkpoint(election), leadership, node, now_ms)
        # The report comes first, so that a crash repeats it instead of losing it.
        if period is not None:
            # It has all runs of the period. This node may have listed them as a follower, but sent no alert.
            runs = find_uncertain_runs(node, election, period.since_ms, period.until_ms)
            self._reported_until_ms[election] = period.until_ms
            self._add_report(election, period, runs, describe_unconfirmed(election, period))
        self._put(election, checkpoint, lines)

    def _backdate(self, node: NodeCronSnapshot, election: str) -> tuple[NodeCronSnapshot, LineHistory]:
        saved = self._line_histories.get(election)
        return date_lines(node, election, self._checkpoint(election), saved, clock.wall_ms())

    def _checkpoint(self, election: str) -> IsLeaderCheckpoint | None:
        checkpoint = self._checkpoints.get(election)
        # A checkpoint from a clock that was ahead would hide every period until that time.
        if checkpoint is not None and checkpoint.checked_ms > clock.wall_ms() + MAX_CALL_DELAY_MS:
            return None
        return checkpoint

    def _put(self, election: str, checkpoint: IsLeaderCheckpoint, lines: LineHistory) -> None:
        # A checkpoint that has not advanced still needs the dates of the previous leader's lines.
        if lines.lines_digest == checkpoint.lines_digest:
            self._line_histories.put(election, lines)
        self._checkpoints.put(election, checkpoint)

    def _remove(self, election: str) -> None:
        if self._checkpoints.get(election) is not None:
            self._checkpoints.put(election, None)

    def _remove_if_unable_to_confirm(self, election: str) -> None:
        """Remove the checkpoint if this leader may run jobs that it does not know as `is-leader` lines."""
        node = self._cron.current
        if node.has_lines(election) is False:
            return  # without a crontab the runs are really lost, and the next leader must report them
        unknown_since = max(self._lines_reliable_at, self._electors[election].role_since)
        if node.are_lines_reliable or clock.now_ns() - unknown_since > MAX_SCAN_WAIT_NS:
            self._remove(election)

    def _led_terms(self) -> dict[str, int]:
        return {name: term for name in self._electors if (term := self._cluster.leading_term(name))}

    def _leadership(self, election: str, term: int) -> LocalLeadership:
        lease_ms, since_ms = (
            self._config.quorum.held_lease_ms,
            clock.to_wall_ms(self._electors[election].role_since),
        )
        return LocalLeadership(election, term, lease_ms, since_ms, self._cron_since_ms(election))

    def _cron_since_ms(self, election: str) -> int | None:
        if self._cron.current.missing_command:
            return None
        if daemon := self._cron.cron_daemon:
            return daemon.started_ms + CRON_STARTUP_MS
        # Without `follow_cron`, cron may run where this agent cannot see it, such as in another container.
        is_down = self._cron.current.status.cron_running is False
        return None if is_down and self._config.elections[election].follow_cron else 0

    # The state file.

    def _save_progress(self) -> None:
        """Save the last known leaders whenever one has changed or has led for another minute.

        After a restart, the agent uses their times to find the `is-leader` runs that were due meanwhile.
        """
        inventory = self._cron.current.inventory
        progress = {
            # The delay is subtracted because cron may start a minute's jobs late.
            election: (leader.term, (leader.until_ms - MAX_CALL_DELAY_MS) // MINUTE_MS)
            for election, leader in self.gaps.leaders().items()
        }
        if inventory and inventory.uses_is_leader and progress != self._saved_progress:
            self._saved_progress = progress
            self.file.save_soon()

    def _state(self) -> UncertainRunState:
        return self.gaps.leaders(), self._reports
