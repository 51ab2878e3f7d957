"""The I/O that makes leadership follow cron: it passes this node's cron state to the elections.

The decisions are in `leader/protocol/cron_detector.py` and `cron_policy.py`.
"""

import asyncio
import contextlib
import logging
from dataclasses import dataclass

from leader import clock
from leader.agent.cron_memory_file import CronMemory, CronMemoryFile
from leader.agent.election_driver import ElectionDriver
from leader.agent.event_bus import AgentEventBus
from leader.agent.instance_worker import InstanceWorker, responding_workers
from leader.agent.inventory import LocalInventory
from leader.agent.membership import NodeRegistry
from leader.agent.runs import JobCoordinator
from leader.agent.scheduling import CoalescingTimer, HeartbeatSchedule
from leader.config.model import Config
from leader.instances.problems import IneligibleServerError, NoReplyError
from leader.protocol.calls import HandoverAnnouncement
from leader.protocol.cron_detector import CronStateDetector, next_call_timeout
from leader.protocol.cron_readiness import CronFault, CronState, cron_faults
from leader.protocol.events import NS_PER_MS, ChosenByOperator, CronObserved, Instant
from leader.protocol.tick_claim import ClaimRequest

MAX_INTERVAL_NS = 4 * clock.SECOND_NS


@dataclass(frozen=True, slots=True)
class CronFollowerContext:
    """The agent components that the cron follower uses."""

    config: Config
    driver: ElectionDriver
    inventory: LocalInventory
    jobs: JobCoordinator
    registry: NodeRegistry
    event_bus: AgentEventBus
    heartbeats: HeartbeatSchedule


class CronFollower:
    """Observe this node's cron for each election in which it is a candidate and `follow_cron` is on."""

    def __init__(self, context: CronFollowerContext, memory_file: CronMemoryFile) -> None:
        self._context = context
        self._node = context.config.node.name
        self._lease_ns = context.config.quorum.held_lease_ms * NS_PER_MS
        self._electors = context.driver.electors
        self._memory_file = memory_file
        saved = memory_file.load()
        self._memories = {
            name: saved.get(name) or CronMemory()
            for name, election in context.config.elections.items()
            if election.follow_cron and election.priority > 0
        }
        self._detectors: dict[str, CronStateDetector] = {}
        for name, memory in self._memories.items():
            self._detectors[name] = CronStateDetector(name, memory.evidence, clock.now_ns())
            self._electors[name].cron_policy.memory = memory.handovers
        self._observed = dict.fromkeys(self._detectors, CronObserved(CronState.UNKNOWN))
        self._logged_faults: dict[str, CronFault] = {}
        self._cron_pid: int | None = None
        self._timer = CoalescingTimer(self._update)
        context.jobs.call_listeners.append(self._on_call)

    async def run(self) -> None:
        """Update the elections periodically and whenever the inventory changes, until cancelled."""
        self._context.inventory.subscribe(self._timer.flush)
        try:
            while True:
                self._timer.flush()
                await self._context.heartbeats.sleep(MAX_INTERVAL_NS)
        finally:
            self._timer.cancel()
            self._memory_file.save(self._memories)

    def faults(self) -> list[CronFault]:
        """Return the faults of all live nodes, this one's first."""
        now = clock.now_ns()
        faults = self._own_faults(now)
        for node, (seen_at, entry) in sorted(self._context.registry.nodes().items()):
            if node != self._node and now - seen_at < self._lease_ns:
                faults += cron_faults(node, entry.readiness or {})
        return faults

    def _own_faults(self, now: Instant) -> list[CronFault]:
        return cron_faults(
            self._node, {name: self._electors[name].cron_report(now) for name in self._detectors}
        )

    # Observations.

    def _on_call(self, request: ClaimRequest) -> None:
        detector, now = self._detectors.get(request.election), clock.now_ns()
        if detector is not None and not request.by_hand:
            detector.on_call(request.job, now, leads=self._electors[request.election].leads(now))

    def _update(self) -> None:
        """Feed the elections whose facts changed or that may hand over, and wake at the next deadline."""
        now, wall_ms = clock.now_ns(), clock.wall_ms()
        if self._cron_pid != self._context.inventory.cron_pid:
            self._cron_pid = self._context.inventory.cron_pid
            for detector in self._detectors.values():
                detector.on_cron_restarted(now)
        deadlines = []
        for election in self._detectors:
            elector, observed = self._electors[election], self._observe(election, now, wall_ms)
            if observed != self._observed[election] or elector.cron_handover_at(now) is not None:
                self._observed[election] = observed
                self._context.driver.feed(election, observed)
            deadlines.append(elector.cron_handover_at(now) or now)
            if observed.state is CronState.READY:
                deadlines.append(next_call_timeout(now, wall_ms))
        if pending := [deadline for deadline in deadlines if deadline > now]:
            self._timer.schedule((min(pending) - now) / clock.SECOND_NS)
        self._log_changes(now)
        self._memory_file.save(self._memories)

    def _observe(self, election: str, now: Instant, wall_ms: int) -> CronObserved:
        context, detector = self._context, self._detectors[election]
        node = context.inventory.current
        if node.inventory and node.inventory.skips_running_lines and context.jobs.running(election):
            detector.on_job_running(now)
        return CronObserved(
            detector.observe(node, now, wall_ms),
            has_hooks=election in context.driver.hooks.elections,
            has_guard=not context.driver.guards.are_gone(election),
            has_external_jobs=detector.has_external_jobs(now),
        )

    def _log_changes(self, now: Instant) -> None:
        publish, logged = self._context.event_bus.publish, self._logged_faults
        for fault in self._own_faults(now):
            if logged.get(fault.election) != fault:
                logged[fault.election] = fault
                publish(
                    "cron-not-ready",
                    fault.message,
                    level=logging.WARNING if fault.blocker or fault.state.has_lines else logging.INFO,
                    election=fault.election,
                    why=str(fault.state),
                )
        for election in [name for name in logged if self._observed[name].state is CronState.READY]:
            del logged[election]
            publish("cron-ready", "cron on this node can start the jobs again", election=election)

    # An operator's choice.

    async def confirm_successor(self, election: str, successor: str, *, is_chosen: bool) -> str:
        """Return a warning if the successor of a step-down is not cron-ready, or "".

        If the operator chose that node, notify it, so that it keeps leading. The notification is an
        announcement of a hand-over from the successor to itself, which older agents can read too.
        """
        state = self._electors[election].cron_policy.fault_of(successor)
        if state is None:
            return ""
        cause = state.describe(successor, election)
        if not is_chosen:
            return f"{cause}: no cron job runs until a node that is ready takes over"
        announcement = HandoverAnnouncement(successor, {election: successor})
        workers = responding_workers(self._context.driver.workers, clock.now_ns())
        await asyncio.gather(*(self._announce(worker, announcement) for worker in workers))
        return f"{cause}: no cron job runs until you fix that or run `leader step-down` there"

    async def _announce(self, worker: InstanceWorker, announcement: HandoverAnnouncement) -> None:
        with contextlib.suppress(NoReplyError, IneligibleServerError):
            await worker.instance.announce(announcement, self._lease_ns // 10)

    def on_announcement(self, announcement: HandoverAnnouncement) -> None:
        """Pass on an operator's choice of this node, as sent by `confirm_successor`."""
        for election, successor in announcement.successors.items():
            if announcement.node == successor == self._node and election in self._detectors:
                self._context.driver.feed(election, ChosenByOperator())
                self._timer.flush()
