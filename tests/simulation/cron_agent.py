"""A simulated machine's cron, and agents that follow it or predate that feature."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from leader.base.clock import SECOND_NS
from leader.claims.tick_claim import JobClaimRequest, ScheduledRunClaimer
from leader.cron_failover.call_announcer import BATCH_INTERVAL_S
from leader.cron_failover.detector import CronReadinessDetector, SavedCronObservations
from leader.cron_failover.external_jobs import recurring_jobs
from leader.cron_failover.policy import (
    CronReadinessObserved,
    SavedCronHandoverState,
    cron_handover_at,
    cron_report,
)
from leader.cron_failover.wire import decode_calls, encode_calls
from leader.election.rules.events import NS_PER_MS, NodeRegistryRead
from leader.model.cron_readiness import CronReadinessReport
from leader.model.inventory import (
    CrontabInventory,
    CrontabIssue,
    GuardedCrontabLine,
    NodeCronSnapshot,
    NodeCronStatus,
)
from tests.simulation.agent import HEARTBEAT_NS, QueuedEvent
from tests.simulation.jobs_agent import JobAgent
from tests.simulation.jobs_once import JOB, OnceCall, OnceCallObserver, Schedule
from tests.simulation.network import NOTICES, REQUESTS
from tests.simulation.node import Node
from tests.simulation.timeline import WALL_MS

ELECTION = "default"
START_MS = WALL_MS // 60_000 * 60_000
LEADER_ONCE = Schedule(period_ms=60_000, gap_ms=45_000, wait_ms=30_000)
WITH_LINE, EMPTY = CrontabInventory((GuardedCrontabLine(JOB),)), CrontabInventory()
INCOMPLETE = CrontabInventory(scan_errors=(CrontabIssue("unreadable"),))


@dataclass(slots=True)
class CronHost:
    """The true state of one machine. Times are the simulation's."""

    inventory: CrontabInventory | None = WITH_LINE
    """The crontab, while it is installed. None means that cron runs in another container."""
    has_crontab: bool = True
    is_running: bool = True
    is_hung: bool = False
    is_readable: bool = True
    is_older: bool = False
    announces_calls: bool = True
    """False for version 0.2, which follows cron but announces no calls."""
    clock_ahead_ms: int = 0
    is_near_offset_change: bool = False
    has_guard: bool = False
    ran_timer_job: bool = False
    changed_at: int = 0
    """When `starts_jobs` last changed."""
    installed_ms: int = 0
    evidence: SavedCronObservations = field(default_factory=SavedCronObservations)
    memory: SavedCronHandoverState = field(default_factory=SavedCronHandoverState)

    @property
    def starts_jobs(self) -> bool:
        """Whether cron calls the guarded line when it is due."""
        return self.has_crontab and self.is_running and not self.is_hung

    @property
    def is_known(self) -> bool:
        """Whether the agent can report this state."""
        return self.is_readable and not self.is_older

    def scan(self, node: str) -> NodeCronSnapshot:
        """Return the state as the agent's scanner sees it."""
        if self.inventory is None or self.is_older:
            return NodeCronSnapshot(node)
        inventory = self.inventory if self.has_crontab else EMPTY
        status = NodeCronStatus(changed_ms=self.installed_ms, cron_running=self.is_running)
        return NodeCronSnapshot(node, status, inventory if self.is_readable else INCOMPLETE)


def call_once(node: Node, host: CronHost, run: int, observer: OnceCallObserver, duration_s: int = 1) -> None:
    """Call `leader-once` now for the scheduled run with this number."""
    once = OnceCall(node, LEADER_ONCE, run, observer, duration_s * SECOND_NS)
    once.tick_ms = START_MS + host.clock_ahead_ms + once.began // NS_PER_MS
    once.ask()


class CronAgent(JobAgent):
    """An agent that observes its cron, standing in for `leader/cron_failover/readiness_monitor.py`."""

    def __init__(self, hosts: Mapping[str, CronHost], *arguments: Any) -> None:
        super().__init__(*arguments)
        self._hosts, self._host = hosts, hosts[self.place]
        self.detector = CronReadinessDetector(
            ELECTION, self.place, self._host.evidence, self.now, self._wall_ms
        )
        self._inventory = self._host.scan(self.place)
        self._is_batch_scheduled = False
        self.jobs.call_listeners.append(self._on_call)
        self.jobs.decision_listeners.append(self._on_decision)

    def start(self) -> None:
        """Start the election and the polling of cron."""
        super().start()
        self.cron_policies[ELECTION].memory = self._host.memory
        self._poll()

    def cron_report(self) -> CronReadinessReport:
        """Return the cron readiness to register."""
        return cron_report(self.cron_policies[ELECTION], self.electors[ELECTION], self.now)

    @property
    def _wall_ms(self) -> int:
        return START_MS + self._host.clock_ahead_ms + self._time.now // NS_PER_MS

    # This node's calls.

    def record_call(self, job: str) -> None:
        """Record a call of another job, whose claim is not simulated."""
        request = JobClaimRequest(job, job, self.place, ELECTION, self._wall_ms, 0, 0)
        self._on_call(request)
        self.detector.calls.on_decision(request, None)

    def _on_decision(self, request: JobClaimRequest, claim: ScheduledRunClaimer | None) -> None:
        if not self.dead:  # the host's evidence outlives the agent
            self.detector.calls.on_decision(request, claim)

    def _on_call(self, request: JobClaimRequest) -> None:
        self.detector.on_call(request, self.now, leads=self.electors[ELECTION].leads(self.now))
        self._schedule_batch()

    # Announcements.

    def _schedule_batch(self) -> None:
        if self.detector.calls.has_unannounced_calls and not self._is_batch_scheduled:
            self._is_batch_scheduled = True
            self._time.after(int(BATCH_INTERVAL_S * SECOND_NS), self._whenever_awake, self._announce_calls)

    def _announce_calls(self) -> None:
        holder = self.electors[ELECTION].election_state.current_holder(self.now)
        leader = self._hosts[holder.node].scan(holder.node) if holder else NodeCronSnapshot("")
        announcement = self.detector.take_announcement(leader, self.now, self._wall_ms)
        self._is_batch_scheduled = False
        self._schedule_batch()
        if announcement is None or not self._host.announces_calls:
            return
        for agent in self._network.recipients.values():
            if agent is not self and isinstance(agent, CronAgent):
                for server in self.names:
                    if (
                        not {(self.place, server, REQUESTS), (agent.place, server, NOTICES)}
                        & self._network.cuts
                    ):
                        delay_ns = self._time.random.randrange(NS_PER_MS, 20 * NS_PER_MS)
                        self._time.after(delay_ns, agent.receive_calls, encode_calls(announcement))

    def receive_calls(self, message: str) -> None:
        """Handle another node's announcement of its calls."""

        def handle() -> None:
            announcement = decode_calls(message)
            caller = self._hosts[announcement.node].scan(announcement.node)
            if self.detector.on_announcement(announcement, caller, self.now, self._wall_ms):
                self._observe()

        self._whenever_awake(handle)

    # Observations.

    def _poll(self) -> None:
        self._inventory = self._host.scan(self.place)
        self._observe()
        self._time.after(HEARTBEAT_NS, self._whenever_awake, self._poll)
        handover_at = cron_handover_at(self.cron_policies[ELECTION], self.electors[ELECTION], self.now)
        for deadline in (handover_at, self.detector.next_check_at(self.now, self._wall_ms)):
            if deadline is not None and 0 < deadline - self.now < HEARTBEAT_NS:
                self._time.at(self.clock.when(deadline) + NS_PER_MS, self._whenever_awake, self._observe)

    def _observe(self) -> None:
        detector, host = self.detector, self._host
        detector.on_jobs_running(
            (known.run.job for known in self.jobs.runs.cache.running(self.place)), self.now
        )
        state = detector.observe(
            self._inventory,
            self.now,
            self._wall_ms,
            older_nodes=(
                other.scan(name) for name, other in self._hosts.items() if not other.announces_calls
            ),
            is_near_offset_change=host.is_near_offset_change,
        )
        jobs = recurring_jobs(host.evidence.external_jobs, self.now)
        self.tell(
            CronReadinessObserved(state, bool(self.setup.hooked), host.has_guard, jobs, detector.callers)
        )


class OlderAgent(JobAgent):
    """A released agent, which neither publishes nor reads cron reports."""

    def _feed(self, heard: Iterable[QueuedEvent]) -> None:
        super()._feed(map(_without_cron_reports, heard))


def _without_cron_reports(heard: QueuedEvent) -> QueuedEvent:
    if not isinstance(heard.event, NodeRegistryRead):
        return heard
    return QueuedEvent(
        heard.election,
        NodeRegistryRead(tuple(replace(c, policy_report=None) for c in heard.event.candidates)),
    )
