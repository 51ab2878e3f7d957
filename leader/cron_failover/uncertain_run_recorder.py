"""Record the `is-leader` lines that were due while no node led. `cron_failover/uncertain_runs.py` finds them.

Every node that observed the period keeps a report for `leader history`. Only the new leader publishes the
event, so that the cluster sends one notification. A leader also reports interruptions of its own cron.

Where the election has a shared checkpoint (`uncertain_run_checkpoint.py`), the leader takes the period from
that instead of its own observations of the lease, which have a hole wherever this node was down.
"""

import asyncio
import dataclasses
import logging
from collections import deque
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from leader.base import clock
from leader.base.event_bus import AgentEvent, AgentEventBus
from leader.base.scheduling import RedisHeartbeatSchedule, run_in_thread
from leader.config.model import Config
from leader.cron_failover.handover import is_leader_lines
from leader.cron_failover.readiness import CronReadiness
from leader.cron_failover.uncertain_run_checkpointer import IsLeaderCheckpointer
from leader.cron_failover.uncertain_run_file import MAX_REPORTS, UncertainRunFile
from leader.cron_failover.uncertain_run_reports import (
    build_report,
    describe_change,
    describe_interruption,
    describe_unconfirmed,
)
from leader.cron_failover.uncertain_runs import (
    MAX_CALL_DELAY_MS,
    LastKnownLeader,
    LeaderCronOutageTracker,
    LeaderlessPeriod,
    LeaderlessPeriodTracker,
    PossiblyMissedRun,
    PossiblyMissedRunsReport,
    find_uncertain_runs,
)
from leader.election.driver import ElectionDriver
from leader.election.rules.calls import LeaseHolder, LeaseRecord, LeaseState
from leader.election.rules.elector import Elector
from leader.election.rules.events import NS_PER_MS, LeadershipEndCause
from leader.inventory.cron_interruptions import CronInterruptionDetector
from leader.inventory.local_inventory import POLL_INTERVAL_NS, LocalCrontabInventory
from leader.inventory.model import NodeCronSnapshot
from leader.inventory.schedule import MINUTE_MS
from leader.node.history_recorder import last_renewal, sees_majority
from leader.node.membership import NodeRegistry

STALL_RECOVERY_NS = 500 * NS_PER_MS
"""The time after a stall in which a frozen cron makes its late calls, and the agent steps down if it must."""
PLANNED_CAUSES = (
    LeadershipEndCause.RELEASED,
    LeadershipEndCause.HANDED_OVER,
    LeadershipEndCause.PREEMPTED,
    LeadershipEndCause.PAUSED,
)
"""The causes that imply no fault of the leader or its cron."""


class PossiblyMissedRunRecorder:
    """Recorder of cron jobs that may have been skipped because no node led at their scheduled time.

    It covers crontab lines of the form `leader is-leader && job`. A leader with a broken cron counts as none.
    """

    def __init__(  # noqa: PLR0913 - keyword arguments
        self,
        config: Config,
        directory: Path,
        *,
        driver: ElectionDriver,
        inventory: LocalCrontabInventory,
        event_bus: AgentEventBus,
        registry: NodeRegistry,
        checkpointer: IsLeaderCheckpointer,
        is_restart: bool,
    ) -> None:
        """Load the saved reports. `is_restart` means that a recorder in this process has failed."""
        self._node = config.node.name
        self._file = UncertainRunFile(directory, config.cluster)
        self._driver = driver
        self._inventory = inventory
        self._event_bus = event_bus
        self._registry = registry
        self._checkpointer = checkpointer
        # A stall that ends the leadership lasts 5/12 of a lease, of which a sleep may hide a third.
        self._min_stall_ns = config.quorum.held_lease_ms * NS_PER_MS // 12
        leaders, reports = self._file.load()
        if is_restart:
            # The agent kept running, so the time that was not observed is no sign of a missing leader.
            leaders = {}
        self._reports = deque(reports, maxlen=MAX_REPORTS)
        self._trackers = {
            name: LeaderlessPeriodTracker(self._node, config.quorum.held_lease_ms, leaders.get(name))
            for name in driver.electors
        }
        self._cron_outages = {
            name: LeaderCronOutageTracker(name, config.quorum.held_lease_ms) for name in driver.electors
        }
        self._interruptions = {name: CronInterruptionDetector(name) for name in driver.electors}
        self._pending: deque[tuple[str, LeaderlessPeriod]] = deque(maxlen=MAX_REPORTS)
        self._reported_until_ms: dict[str, int] = {}
        self._checked: dict[str, LastKnownLeader] = {}
        self._checked_inventory: NodeCronSnapshot | None = None
        self._is_reloaded = False
        self._is_dirty = False
        self._wakeup = asyncio.Event()

    def reports(self) -> tuple[PossiblyMissedRunsReport, ...]:
        """Return the reports of cron jobs that may have been skipped for lack of a leader, newest first."""
        return tuple(reversed(self._reports))

    async def run(self, heartbeats: RedisHeartbeatSchedule, *, is_reloaded: bool) -> None:
        """Check at each heartbeat for jobs that were scheduled while no node led, until cancelled.

        `is_reloaded` means that this process was started by a reload, which does not count as downtime.
        """
        self._is_reloaded = is_reloaded
        await self._observe_earlier_releases()
        saving, has_stalled = None, False
        while True:
            node = self._inventory.current
            is_needed = node.inventory is None or node.inventory.uses_is_leader or not node.is_known
            if is_needed:
                for election in self._trackers:
                    self._observe(election)
                    self._observe_cron(election)
            # After a stall the whole machine may have been frozen. Cron then calls late, perhaps too late.
            self._report_all(may_confirm=not has_stalled)
            # A slow disk must not pause the observation.
            if self._is_dirty and (saving is None or saving.done()):
                saving, self._is_dirty = run_in_thread(partial(self._file.save, self._encode())), False
            if is_needed or self._is_dirty or self._checkpointer.needs_updates:
                has_stalled = await self._sleep(heartbeats, has_stalled=has_stalled)
            else:
                self._wakeup.clear()
                await self._wakeup.wait()
                has_stalled = False

    async def _sleep(self, heartbeats: RedisHeartbeatSchedule, *, has_stalled: bool) -> bool:
        """Sleep until the next heartbeat, and return whether this process stalled meanwhile."""
        started_at, sleep_ns = clock.now_ns(), STALL_RECOVERY_NS
        if has_stalled:
            await asyncio.sleep(sleep_ns / clock.SECOND_NS)
        else:
            sleep_ns = await heartbeats.sleep(min(heartbeats.interval_ns, POLL_INTERVAL_NS))
        return clock.now_ns() - started_at - sleep_ns > self._min_stall_ns

    def on_shutdown(self) -> None:
        """Write the checkpoints a last time, while shared records are still saved and replicated."""
        self._report_all(may_confirm=True, is_final=True)

    def close(self) -> None:
        """Save the reports and last known leaders to disk, if a local cron job uses `leader is-leader`."""
        self._report_pending()
        if is_leader_lines(self._inventory.current):
            self._file.save(self._encode())

    # Observations.

    def on_record(self, election: str, record: LeaseRecord) -> None:
        """Note the time at which another node renewed or released its lease, as announced by Redis."""
        if record.holder is None or record.holder.node == self._node:
            return
        tracker = self._trackers[election]
        observe = tracker.on_end if record.state is LeaseState.RELEASED else tracker.on_renewal
        observe(record.holder.term, clock.wall_ms())

    def on_inventory_change(self) -> None:
        """Resume the observation, because a new crontab line may use `leader is-leader`."""
        self._wakeup.set()

    def on_event(self, event: AgentEvent) -> None:
        """Note changes of leader, and stalls of this process."""
        match event:
            case {"event": "gained", "election": str(election), "term": int(term), "resumed": bool(resumed)}:
                tracker, was_down = self._trackers[election], resumed and not self._is_reloaded
                self._add(election, tracker.on_leading(term, clock.wall_ms(), was_down=was_down))
                self._wakeup.set()  # a leader without `is-leader` lines must remove the checkpoint
            case {"event": "lost", "election": str(election), "term": int(term)}:
                self._trackers[election].on_end(term, clock.wall_ms())
                if event["cause"] in PLANNED_CAUSES:
                    self._checkpointer.on_planned_handover(
                        self._report_unconfirmed, election, term, clock.wall_ms()
                    )
            case {"event": "leader-changed", "election": str(election)}:
                self._observe(election)
            case {"event": "frozen" | "suspended"}:
                for tracker in self._trackers.values():
                    tracker.on_disconnected()

    async def _observe_earlier_releases(self) -> None:
        electors = self._driver.electors
        await self._driver.wait_until(
            lambda: all(sees_majority(elector, clock.now_ns()) for elector in electors.values())
        )
        for election, elector in electors.items():
            for holder in _released_holders(elector):
                self._trackers[election].on_released_at_start(holder.term, holder.node, clock.wall_ms())

    def _observe(self, election: str) -> None:
        elector, tracker = self._driver.electors[election], self._trackers[election]
        now, now_ms = clock.now_ns(), clock.wall_ms()
        if elector.tenure is not None and elector.leads(now):
            self._add(election, tracker.on_leading(elector.tenure.holder.term, now_ms))
        elif not sees_majority(elector, now):
            tracker.on_disconnected()
        elif (holder := elector.election_state.current_holder(now)) is None:
            for released in _released_holders(elector):
                tracker.on_end(released.term, now_ms)
        elif holder.node != self._node:
            renewed_ms = now_ms - (now - last_renewal(elector, holder)) // NS_PER_MS
            self._add(election, tracker.on_other_leader(holder.term, holder.node, renewed_ms))

    def _observe_cron(self, election: str) -> None:
        last = self._trackers[election].last
        if last is None:
            return

        def state_of(node: str) -> CronReadiness:
            _, entry = self._registry.nodes().get(node, (0, None))
            if entry is None or (report := (entry.readiness or {}).get(election)) is None:
                return CronReadiness.UNKNOWN
            # After any other hand-over, an operator may have stopped the former leader's cron on purpose.
            ends = sorted((end.term, end.cause) for end in entry.ended if end.election == election)
            was_unfit = bool(ends) and ends[-1][1] == LeadershipEndCause.UNFIT
            return report.state if node == last.node or was_unfit else CronReadiness.UNKNOWN

        tracker = self._cron_outages[election]
        if period := tracker.observe(self._inventory.current, last.node, state_of, clock.wall_ms()):
            shorter = [item for item in self._pending if (item[0], item[1].term) == (election, period.term)]
            for item in shorter:
                self._pending.remove(item)
            self._pending.append((election, period))

    def _add(self, election: str, period: LeaderlessPeriod | None) -> None:
        """Queue a period without a leader, to be checked later for skipped jobs.

        Checking now would slow the change of leader, and the crontabs may not have been read yet.
        """
        if period is not None:
            self._cron_outages[election].on_leader_change(period)
            self._pending.append((election, period))

    # Reports.

    def _report_all(self, *, may_confirm: bool, is_final: bool = False) -> None:
        """Report the periods with a known cause, and then the remaining runs that nobody confirmed."""
        now_ms = clock.wall_ms()
        self._checkpointer.refresh_cron_status(now_ms)
        if self._inventory.current.are_lines_reliable:
            self._report_pending()
            self._report_interruptions()
            self._is_dirty |= self._is_file_outdated()
        if may_confirm:
            self._checkpointer.update(self._report_unconfirmed, now_ms, is_final=is_final)

    def _report_pending(self) -> None:
        """Report the jobs scheduled during the queued leaderless periods."""
        for _ in range(len(self._pending)):
            election, period = self._pending.popleft()
            if period.successor == self._node and period.cron_fault is None:
                if self._checkpointer.will_check(election, period):
                    self._pending.append((election, period))  # in case the checkpoint is removed first
                    continue
                if self._checkpointer.has_checked(election, period):
                    continue
            self._report(self._inventory.current, election, period, describe_change(election, period))

    def _report_interruptions(self) -> None:
        """Report the jobs due while this leader's cron was interrupted."""
        for election, detector in self._interruptions.items():
            found = detector.observe(self._inventory.current, self._inventory.cron_daemon)
            elector, now = self._driver.electors[election], clock.now_ns()
            if found is None or elector.tenure is None or not elector.leads(now):
                continue
            since_ms = max(found.since_ms, clock.wall_ms() - (now - elector.role_since) // NS_PER_MS)
            term = elector.tenure.holder.term
            period = LeaderlessPeriod(since_ms, found.until_ms, self._node, self._node, term, found.cause)
            if since_ms < found.until_ms:
                self._report(found.node, election, period, describe_interruption(period))

    def _report_unconfirmed(self, node: NodeCronSnapshot, election: str, period: LeaderlessPeriod) -> None:
        """Report all runs of a period. This node may have listed them as a follower, but sent no alert."""
        runs = find_uncertain_runs(node, election, period.since_ms, period.until_ms)
        self._add_report(election, period, runs, describe_unconfirmed(election, period))

    def _report(self, node: NodeCronSnapshot, election: str, period: LeaderlessPeriod, cause: str) -> None:
        """Report the period's runs that have not been reported yet."""
        since_ms = max(period.since_ms, self._reported_until_ms.get(election, 0) + MAX_CALL_DELAY_MS)
        if runs := find_uncertain_runs(node, election, since_ms, period.until_ms):
            self._add_report(election, period, runs, cause)
            if period.successor == self._node:
                self._checkpointer.on_reported(election, dataclasses.replace(period, since_ms=since_ms), node)

    def _add_report(
        self, election: str, period: LeaderlessPeriod, runs: Sequence[PossiblyMissedRun], cause: str
    ) -> None:
        self._reported_until_ms[election] = period.until_ms
        self._is_dirty = True
        report = build_report(election, period, runs, cause)
        self._reports.append(report)
        if report.successor == self._node:
            self._event_bus.publish(
                "runs-uncertain",
                "scheduled jobs may not have run",
                level=logging.WARNING,
                election=report.election,
                term=period.term,
                since=report.since,
                until=report.until,
                previous=report.previous,
                jobs=",".join(report.jobs),
                reason=report.message,
            )

    # The state file.

    def _is_file_outdated(self) -> bool:
        """Return whether the file that records when each leader was last seen must be rewritten.

        After a restart, the agent uses those times to find `leader is-leader` cron jobs that were due while
        there was no leader. A rewrite affects that result only if the leader or the crontabs have changed,
        or if such a job was due since the last check.
        """
        inventory, is_outdated = self._inventory.current, False
        if inventory is not self._checked_inventory:
            self._checked_inventory, self._checked = inventory, {}
        for election, tracker in self._trackers.items():
            last, checked = tracker.last, self._checked.get(election)
            if last is None or (checked is not None and _progress(last) == _progress(checked)):
                continue
            self._checked[election] = last
            if checked is None or checked.term != last.term:
                is_outdated |= bool(is_leader_lines(inventory, election))
            else:
                is_outdated |= bool(find_uncertain_runs(inventory, election, checked.until_ms, last.until_ms))
        return is_outdated

    def _encode(self) -> str:
        leaders = {name: tracker.last for name, tracker in self._trackers.items() if tracker.last}
        return self._file.encode(leaders, self._reports)


def _progress(leader: LastKnownLeader) -> tuple[int, int]:
    """Return a key for detecting that the leader has changed or has led for another minute.

    The key holds the election term and the minute in which the leader was last seen. `MAX_CALL_DELAY_MS` is
    first subtracted from that time, because cron may start a minute's jobs late.
    """
    return leader.term, (leader.until_ms - MAX_CALL_DELAY_MS) // MINUTE_MS


def _released_holders(elector: Elector) -> list[LeaseHolder]:
    records = (tracker.record for tracker in elector.election_state.trackers.values())
    return [r.holder for r in records if r is not None and r.holder and r.state is LeaseState.RELEASED]
