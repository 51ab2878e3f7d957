"""The interfaces and values through which the API server accesses the agent.

The agent implements `ApiBackendInterface` and `NodeControlInterface`. A rejected operator request raises
`Refused`.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from leader.protocol.inventory import NodeCrontabInventory
from leader.protocol.problems import ProblemReport
from leader.protocol.reload_policy import ActiveQuorumConfig
from leader.protocol.runs import RunRecord
from leader.protocol.snapshot import (
    ClusterStatusView,
    JobView,
    LeadershipHistoryView,
    LeadershipStatus,
    NodePauseView,
)
from leader.protocol.tick_claim import JobClaimRequest, ScheduledRunClaimer
from leader.protocol.uncertain_runs import PossiblyMissedRunsReport
from leader.server.job_operations import JobControlInterface
from leader.server.peers import PeerCredentials

ChangeEvent = Mapping[str, object]
"""One change, ready for JSON: `{"event": "gained", "election", "term", "node", "reason", "at"}`."""

EventListener = Callable[[ChangeEvent], None]
Unsubscribe = Callable[[], None]
"""Cancels a subscription or registration."""


@dataclass(frozen=True, slots=True)
class AgentIdentity:
    """The cluster name, node name and lease duration, which are fixed while an agent runs."""

    cluster: str
    node: str
    lease_ms: int


# Counters.

INCIDENTS = ("frozen", "suspended", "clock-jumped")
"""Kinds of clock incident that can affect the process or the machine."""


@dataclass(frozen=True, slots=True)
class LatencyHistogram:
    """Cumulative counts of durations per upper bound in seconds, with their total count and sum."""

    at_most: tuple[tuple[float, int], ...]
    count: int
    total_s: float


@dataclass(frozen=True, slots=True)
class AgentCounters:
    """Counters that have only increased since the agent started. Current state is in `ClusterStatusView`."""

    gained: Mapping[str, int] = field(default_factory=dict)
    """Leaderships that this node has won, by election."""
    resumed: Mapping[str, int] = field(default_factory=dict)
    """Leaderships resumed after a restart, by election."""
    lost: Mapping[tuple[str, str], int] = field(default_factory=dict)
    """Leaderships lost, by election and cause."""
    failed_claims: Mapping[str, int] = field(default_factory=dict)
    incidents: Mapping[str, int] = field(default_factory=dict)
    """Clock incidents, by kind."""
    round_trips: Mapping[str, LatencyHistogram] = field(default_factory=dict)
    """Round-trip times, by instance."""
    runs: Mapping[tuple[str, str], int] = field(default_factory=dict)
    """Runs on any node that were reported to this node, by job and result."""


# Operator requests: step down, pause, resume, and forget a node.


@dataclass(frozen=True, slots=True)
class StepDownRequest:
    """A request to hand over an election to the node `to`, or to the best candidate.

    `drains` waits for local work to finish. `is_forced` proceeds even if no node seems able to take over.
    `within_term` (0 for none) and `within_job` (under `once`) identify the requesting command, for which a
    drain does not wait.
    """

    election: str
    to: str | None
    drains: bool
    is_forced: bool
    timeout_ms: int
    within_term: int = 0
    within_job: str = ""


@dataclass(frozen=True, slots=True)
class HandoverResult:
    """The result of a hand-over; `successor` is the nominated node, or empty."""

    election: str
    node: str
    term: int
    successor: str
    warning: str = ""
    """Set if the successor cannot start the cron jobs."""


@dataclass(frozen=True, slots=True)
class NodePauseResult:
    """The result of a pause request; `warning` is set if no node is left to lead."""

    pause: NodePauseView
    warning: str


@dataclass(frozen=True, slots=True)
class RunningJobsSummary:
    """The jobs running on this node under one election, which a step-down with drain waits for.

    `guarded` counts `leader run` commands and library blocks; `jobs` names the running `once` jobs.
    """

    election: str
    guarded: int
    jobs: tuple[str, ...]
    is_returning: bool = False
    """Whether the agent has just restarted, so that earlier work may still reconnect."""
    due_line: str = ""
    """The location of an `is-leader` line that delays a step-down right now."""

    def __bool__(self) -> bool:
        """Return whether any work is running or may reconnect."""
        return bool(self.guarded or self.jobs or self.is_returning)

    def __str__(self) -> str:
        """Describe the work for an operator."""
        run = "a command or block" if self.guarded == 1 else f"{self.guarded} commands or blocks"
        parts = [f"{run} under `leader run`"] if self.guarded else []
        parts += ["what ran before the agent's restart"] if self.is_returning else []
        return " and ".join([*parts, *(f"job {job}" for job in self.jobs)]) or "nothing"


class NodeControlInterface(Protocol):
    """Operator actions on the agent. Callers are already authorized; `peer` is for the log."""

    async def step_down(self, request: StepDownRequest, peer: PeerCredentials) -> HandoverResult:
        """Hand over and return once this node has stopped leading. If cancelled earlier, it keeps leading.

        Raises:
            Refused: the hand-over was rejected, and nothing has changed.
        """

    async def pause(self, reason: str, for_ms: int | None, peer: PeerCredentials) -> NodePauseResult:
        """Keep this node from leading until it is resumed or `for_ms` has passed.

        Raises:
            Refused: the pause could not be saved.
        """

    async def resume(self, peer: PeerCredentials) -> bool:
        """End the pause; return False if there was none.

        Raises:
            Refused: the pause could not be removed.
        """

    async def forget(self, node: str, peer: PeerCredentials) -> None:
        """Remove a departed node from the registry.

        Raises:
            Refused: the node is alive or unknown, or no majority of the servers replied.
        """

    def log_denied(self, action: str, reason: str, peer: PeerCredentials | None) -> None:
        """Log an unauthorized request."""

    def work(self, election: str) -> RunningJobsSummary:
        """Return the local jobs that must finish before a graceful hand-over of this election."""

    def is_draining(self, election: str) -> bool:
        """Return whether a hand-over is waiting for jobs to finish, so `leader run` may start no new ones."""


class ApiBackendInterface(Protocol):
    """The API server's interface to the agent. Results are computed per call; only async methods may wait."""

    def about(self) -> AgentIdentity:
        """Return the cluster name, node name and lease duration."""

    def elections(self) -> Collection[str]:
        """Return the names of the configured elections."""

    def is_known(self, election: str) -> bool:
        """Return whether the agent knows if this node leads the election.

        It does not while it tries to resume its lease after a restart (rule R5 in DESIGN.md).
        """

    async def wait_until_known(self, election: str) -> None:
        """Wait until it is decided whether this node leads."""

    def leadership(self, election: str) -> LeadershipStatus:
        """Return whether this node leads, and how long its lease remains valid (rule R6 in DESIGN.md)."""

    def view(self) -> ClusterStatusView:
        """Return this node's full view of the cluster."""

    def inventories(self) -> Mapping[str, NodeCrontabInventory]:
        """Return the leader-managed crontab lines of this node and of every registered node."""

    def problems(self) -> ProblemReport:
        """Return the problems that this node sees."""

    async def refresh_jobs(self) -> None:
        """Fetch the recent runs of all jobs from Redis."""

    async def send_test_alert(self) -> list[str]:
        """Send a test notification and return each receiver's error; raise Refused without receivers."""

    def uncertain_runs(self) -> tuple[PossiblyMissedRunsReport, ...]:
        """Return the runs of `is-leader` crontab lines that were due while no node led, newest first."""

    def history(self) -> LeadershipHistoryView:
        """Return past leaderships and incidents."""

    def counters(self) -> AgentCounters:
        """Return the counters accumulated since the agent started."""

    def unready_reasons(self) -> list[str]:
        """Return the reasons why the agent is not ready; the list is empty if it is ready."""

    def running_quorum(self) -> ActiveQuorumConfig:
        """Return the quorum configuration that a reload is checked against."""

    def alive(self) -> bool:
        """Return whether the agent's loops are running."""

    def subscribe(self, listener: EventListener) -> Unsubscribe:
        """Call `listener` on the event loop for each change; return a function that unsubscribes."""

    def guard(self, election: str, listener: EventListener) -> Unsubscribe:
        """Register a running job and call `listener` when it must stop; return a function to unregister it.

        A planned hand-over waits for all registered jobs, at most until the lease expires (rule R4 in
        DESIGN.md).
        """

    def control_denial_reason(self, peer: PeerCredentials | None) -> str:
        """Explain why a peer may not make changes and how to fix that; return "" if it may."""

    def claim_denial_reason(self, peer: PeerCredentials | None) -> str:
        """Explain why a client process may not claim scheduled runs; return "" if it may."""

    def control(self) -> NodeControlInterface:
        """Return the interface for operator actions."""

    def job_operations(self) -> JobControlInterface:
        """Return the interface for the status and control of jobs."""

    def keeps_output(self) -> bool:
        """Return whether clients should send the output of failed runs."""

    async def claim(self, request: JobClaimRequest) -> ScheduledRunClaimer | None:
        """Try to claim a scheduled run and return the decision, or None if the agent stops first."""

    def unclaimed_reason(self, election: str) -> str:
        """Explain why no node claimed a scheduled run under this election."""

    def run_connected(self, run: RunRecord) -> Unsubscribe:
        """Mark a run's client as connected; return a function that marks it as disconnected."""

    def run_ended(self, run: RunRecord) -> asyncio.Event:
        """Record a run's result; return an event that is set once a majority has stored it."""

    async def jobs(self, only: str = "") -> tuple[JobView, ...]:
        """Read all jobs, or just the one named `only`, from the Redis servers."""
