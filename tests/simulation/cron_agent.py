"""A simulated machine's cron, and agents that follow it or predate that feature."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from typing import Any

from leader.claims.tick_claim import JobClaimRequest
from leader.cron_failover.detector import CronReadinessDetector, SavedCronObservations, next_call_timeout
from leader.cron_failover.policy import (
    CronReadinessObserved,
    SavedCronHandoverState,
    cron_handover_at,
    cron_report,
)
from leader.cron_failover.readiness import CronReadinessReport
from leader.election.rules.events import NS_PER_MS, NodeRegistryRead
from leader.inventory.model import (
    CrontabInventory,
    CrontabIssue,
    GuardedCrontabLine,
    NodeCronSnapshot,
    NodeCronStatus,
)
from tests.simulation.agent import HEARTBEAT_NS, QueuedEvent
from tests.simulation.jobs_agent import JobAgent
from tests.simulation.jobs_calls import ClaimResponse
from tests.simulation.jobs_once import JOB

ELECTION = "default"
WITH_LINE, EMPTY = CrontabInventory((GuardedCrontabLine(JOB),)), CrontabInventory()
INCOMPLETE = CrontabInventory(scan_errors=(CrontabIssue("unreadable"),))


@dataclass(slots=True)
class CronHost:
    """The true state of one machine. Times are the simulation's."""

    has_crontab: bool = True
    is_running: bool = True
    is_hung: bool = False
    is_readable: bool = True
    is_older: bool = False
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
        inventory = WITH_LINE if self.has_crontab else EMPTY
        status = NodeCronStatus(changed_ms=self.installed_ms, cron_running=self.is_running)
        return NodeCronSnapshot(node, status, inventory if self.is_readable else INCOMPLETE)


class CronAgent(JobAgent):
    """An agent that observes its cron, standing in for `leader/cron_failover/readiness_monitor.py`."""

    def __init__(self, host: CronHost, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.detector = CronReadinessDetector(ELECTION, host.evidence, self.now)
        self._host = host
        self._inventory = host.scan(self.place)

    def start(self) -> None:
        """Start the election and the polling of cron."""
        super().start()
        self.cron_policies[ELECTION].memory = self._host.memory
        self._poll()

    def cron_report(self) -> CronReadinessReport:
        """Return the cron readiness to register."""
        return cron_report(self.cron_policies[ELECTION], self.electors[ELECTION], self.now)

    def record_call(self, job: str) -> None:
        """Record a call of `once` by cron or a timer."""
        self.detector.on_call(job, self.now, leads=self.electors[ELECTION].leads(self.now))

    def _open(self, request: JobClaimRequest, answer: Callable[[ClaimResponse], None]) -> None:
        self.record_call(request.job)
        super()._open(request, answer)

    @property
    def _wall_ms(self) -> int:
        return self.setup.wall_ms + self._time.now // NS_PER_MS

    def _poll(self) -> None:
        self._inventory = self._host.scan(self.place)
        self._observe()
        self._time.after(HEARTBEAT_NS, self._whenever_awake, self._poll)
        handover_at = cron_handover_at(self.cron_policies[ELECTION], self.electors[ELECTION], self.now)
        for deadline in (handover_at or self.now, next_call_timeout(self.now, self._wall_ms)):
            if 0 < deadline - self.now < HEARTBEAT_NS:
                self._time.at(self.clock.when(deadline), self._whenever_awake, self._observe)

    def _observe(self) -> None:
        state = self.detector.observe(self._inventory, self.now, self._wall_ms)
        has_external_jobs = self.detector.has_external_jobs(self.now)
        self.tell(
            CronReadinessObserved(state, bool(self.setup.hooked), self._host.has_guard, has_external_jobs)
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
