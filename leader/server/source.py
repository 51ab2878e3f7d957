"""The interfaces and values through which the API server accesses the agent.

The agent implements `ApiBackendInterface` and `NodeControlInterface`. A rejected operator request raises
`Refused`.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import field
from typing import Protocol

from leader.alerts.problems import ProblemReport
from leader.base.immutable import immutable
from leader.base.snapshot import (
    ClusterStatusView,
    JobView,
    LeadershipHistoryView,
    LeadershipStatus,
    NodePauseView,
)
from leader.claims.runs import RunRecord
from leader.claims.tick_claim import JobClaimRequest, ScheduledRunClaimer
from leader.cron_failover.uncertain_runs import PossiblyMissedRunsReport
from leader.election.rules.reload_policy import ActiveQuorumConfig
from leader.inventory.model import NodeCronSnapshot
from leader.server.job_operations import JobControlInterface
from leader.server.peers import PeerCredentials

ChangeEvent = Mapping[str, object]
"""One change, ready for JSON: `{"event": "gained", "election", "term", "node", "reason", "at"}`."""

EventListener = Callable[[ChangeEvent], None]
Unsubscribe = Callable[[], None]
"""Cancels a subscription or registration."""


@immutable
class AgentIdentity:
    """The cluster name, node name and lease duration, which are fixed while an agent runs."""

    cluster: str
    node: str
    lease_ms: int


# Counters.

INCIDENTS = ("frozen", "suspended", "clock-jumped")
"""Kinds of clock incident that can affect the process or the machine."""


@immutable
class LatencyHistogram:
    """A Prometheus-style latency histogram with cumulative buckets, a sample count and a sum in seconds."""

    at_most: tuple[tuple[float, int], ...]
    count: int
    total_s: float


@immutable
class AgentMetricCounters:
    """Event totals since the agent started, such as leaderships won and lost, for Prometheus metrics."""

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


@immutable
class StepDownRequest:
    """A request that this node give up its leadership of an election.

    Attributes:
        to: The node that should take over, or None for the best candidate.
        drains: Whether to wait for this node's running jobs to finish first.
        is_forced: Whether to proceed even if no node seems able to take over.
        within_term: If a running job sent the request, its leadership term; otherwise 0.
        within_job: That job's name, if it runs under `leader once`. The sender is never waited for.
    """

    election: str
    to: str | None
    drains: bool
    is_forced: bool
    timeout_ms: int
    within_term: int = 0
    within_job: str = ""


@immutable
class HandoverResult:
    """The result of giving up leadership; `successor` is the node nominated to lead next, or ""."""

    election: str
    node: str
    term: int
    successor: str
    warning: str = ""
    """Set if the successor cannot start the cron jobs."""


@immutable
class NodePauseResult:
    """The result of pausing a node; `warning` is set if no other node can become the leader."""

    pause: NodePauseView
    warning: str


@immutable
class RunningJobsSummary:
    """The jobs running on this node that must finish before it gracefully hands over an election.

    `jobs` names the `leader once` jobs. `guarded` counts `leader run` commands and leader-only blocks of
    code that use the Python library.
    """

    election: str
    guarded: int
    jobs: tuple[str, ...]
    is_returning: bool = False
    """Whether the agent has just restarted, so that earlier work may still reconnect."""
    due_line: str = ""
    """The location of an `is-leader` line that delays a step-down right now."""

    def __bool__(self) -> bool:
        """Return whether any job may still be running.

        This is also true just after an agent restart, when running jobs may not have reconnected yet.
        """
        return bool(self.guarded or self.jobs or self.is_returning)

    def __str__(self) -> str:
        """List the running jobs for a message, for example "job backup and job report"."""
        run = "a command or block" if self.guarded == 1 else f"{self.guarded} commands or blocks"
        parts = [f"{run} under `leader run`"] if self.guarded else []
        parts += ["what ran before the agent's restart"] if self.is_returning else []
        return " and ".join([*parts, *(f"job {job}" for job in self.jobs)]) or "nothing"


class NodeControlInterface(Protocol):
    """The interface through which the HTTP API makes this node step down, pause or resume.

    The caller checks permissions. Each method's `peer` only identifies the client process in the log.
    """

    async def step_down(self, request: StepDownRequest, peer: PeerCredentials) -> HandoverResult:
        """Hand over the leadership, and return once this node has stopped leading.

        If the call is cancelled before that point, this node remains the leader.

        Raises:
            Refused: the hand-over was rejected, and nothing has changed.
        """

    async def pause(self, reason: str, for_ms: int | None, peer: PeerCredentials) -> NodePauseResult:
        """Keep this node from leading until it is resumed or `for_ms` has passed.

        Raises:
            Refused: the pause could not be saved.
        """

    async def resume(self, peer: PeerCredentials) -> bool:
        """Allow this paused node to become the leader again; return False if it was not paused.

        Raises:
            Refused: the saved pause could not be removed.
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
        """Return whether this node is waiting for its jobs to finish before it gives up leadership.

        During that time, `leader run` may not start new jobs.
        """


class ApiBackendInterface(Protocol):
    """The interface through which the HTTP API queries and controls the agent.

    Results are never cached, and synchronous methods must not block.
    """

    def about(self) -> AgentIdentity:
        """Return the cluster name, node name and lease duration."""

    def elections(self) -> Collection[str]:
        """Return the names of the configured elections."""

    def is_known(self, election: str) -> bool:
        """Return whether the agent has determined this node's leadership status in the election.

        The status is unknown while a restarted agent tries to recover its lease (rule R5 in DESIGN.md).
        """

    async def wait_until_known(self, election: str) -> None:
        """Wait until it is decided whether this node leads."""

    def leadership(self, election: str) -> LeadershipStatus:
        """Return whether this node leads, and how long its lease remains valid (rule R6 in DESIGN.md)."""

    def view(self) -> ClusterStatusView:
        """Return this node's full view of the cluster."""

    def inventories(self) -> Mapping[str, NodeCronSnapshot]:
        """Return the leader-managed crontab lines of this node and of every registered node."""

    def problems(self) -> ProblemReport:
        """Return the problems that this node sees."""

    async def refresh_jobs(self) -> None:
        """Fetch the recent runs of all jobs from Redis."""

    async def send_test_alert(self) -> list[str]:
        """Send a test notification to every configured alert receiver.

        Return one string per receiver: an error message, or "" if the delivery succeeded.

        Raises:
            Refused: no receiver is configured.
        """

    def uncertain_runs(self) -> tuple[PossiblyMissedRunsReport, ...]:
        """Return reports of cron runs that may have been missed while there was no leader, newest first.

        They cover crontab lines that use `leader is-leader`, whose runs are not recorded.
        """

    def history(self) -> LeadershipHistoryView:
        """Return the past leaders and this node's incidents, such as process freezes and clock jumps."""

    def counters(self) -> AgentMetricCounters:
        """Return the counters accumulated since the agent started."""

    def unready_reasons(self) -> list[str]:
        """Return the reasons why the agent is not ready; the list is empty if it is ready."""

    def running_quorum(self) -> ActiveQuorumConfig:
        """Return the Redis quorum settings in use, for checking whether a new configuration is compatible."""

    def alive(self) -> bool:
        """Return whether the agent's background tasks are still running, for the liveness check."""

    def subscribe(self, listener: EventListener) -> Unsubscribe:
        """Register `listener` for the agent's events, such as leader changes.

        The listener is called on the event loop. Return a function that cancels the subscription.
        """

    def guard(self, election: str, listener: EventListener) -> Unsubscribe:
        """Register a job that may run only while this node leads `election`.

        `listener` is called when the job must stop. A planned leadership hand-over waits for all registered
        jobs, at most until the lease expires (rule R4 in DESIGN.md). Return a function to unregister the job.
        """

    def control_denial_reason(self, peer: PeerCredentials | None) -> str:
        """Return an error message if the client process may not control the agent, or else "".

        The message tells the user how to get permission.
        """

    def claim_denial_reason(self, peer: PeerCredentials | None) -> str:
        """Return an error message if the client process may not run jobs with `leader once`, or else ""."""

    def control(self) -> NodeControlInterface:
        """Return the interface for operator actions."""

    def job_operations(self) -> JobControlInterface:
        """Return the interface for the status and control of jobs."""

    def keeps_output(self) -> bool:
        """Return whether the agent stores the output of failed job runs, so clients should upload it."""

    async def claim(self, request: JobClaimRequest) -> ScheduledRunClaimer | None:
        """Request the exclusive right to execute a scheduled job run, and wait for the decision.

        Return the object that holds the decision, or None if the agent shuts down first.
        """

    def unclaimed_reason(self, election: str) -> str:
        """Explain why no node obtained the right to start a scheduled job run, such as a lack of quorum."""

    def run_connected(self, run: RunRecord) -> Unsubscribe:
        """Record that the process running a job is connected to the agent.

        Return a function that the caller must call when the process disconnects.
        """

    def run_ended(self, run: RunRecord) -> asyncio.Event:
        """Record the result of a finished job run.

        The returned event is set once a majority of the Redis servers has stored the result.
        """

    async def jobs(self, only: str = "") -> tuple[JobView, ...]:
        """Read all jobs, or just the one named `only`, from the Redis servers."""
