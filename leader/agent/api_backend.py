"""The agent's implementation of the backend protocol in `leader.server.source`.

Each response is computed from the agent's components at request time. Only requests from `once` change
state here.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace

from leader.agent import view
from leader.agent.agent import Agent
from leader.alerts.problems import ProblemReport
from leader.base import clock
from leader.base.event_bus import AgentEvent, AgentEventBus, EventListener
from leader.base.snapshot import ClusterStatusView, JobView, LeadershipHistoryView, LeadershipStatus
from leader.claims.gap import MAX_CLOCK_LAG_MS
from leader.claims.runs import RunRecord
from leader.claims.tick_claim import JobClaimRequest, ScheduledRunClaimer
from leader.cron_failover.uncertain_runs import PossiblyMissedRunsReport
from leader.election.rules.reload_policy import ActiveQuorumConfig
from leader.inventory.model import NodeCronSnapshot
from leader.job_history.service import JobManagementService
from leader.server.peers import PeerCredentials, claim_denial_reason, control_denial_reason
from leader.server.source import INCIDENTS, AgentIdentity, AgentMetricCounters, NodeControlInterface


class AgentApiBackend:
    """Serve API requests from the current state of the agent."""

    def __init__(self, agent: Agent) -> None:
        self._config = agent.config
        self._lease_ms = agent.config.quorum.held_lease_ms
        self._driver = agent.driver
        self._workers = agent.workers
        self._jobs = agent.jobs
        self._job_service = agent.job_service
        self._job_upkeep = agent.job_upkeep
        self._event_bus = agent.event_bus
        self._history = agent.history
        self._uncertain_runs = agent.uncertain_runs
        self._controller = agent.controller
        self._inventories = agent.inventories
        self._alerts = agent.alerts
        self._status = agent.status
        self._counts = AgentEventCounters(agent.event_bus)

    def about(self) -> AgentIdentity:
        """Return the cluster name, node name and lease duration."""
        return AgentIdentity(self._config.cluster, self._config.node.name, self._lease_ms)

    def control_denial_reason(self, peer: PeerCredentials | None) -> str:
        """Return why a client may not control the agent, or "" if it is allowed.

        Root, the agent's own user and members of the configured `[api] group` are allowed.
        """
        return control_denial_reason(peer, self._config.api.group)

    def claim_denial_reason(self, peer: PeerCredentials | None) -> str:
        """Return why a client may not run jobs, or "" if it is allowed.

        Users who may control the agent are allowed, and so are those in the `[jobs] users` setting.
        """
        return claim_denial_reason(peer, self._config.api.group, self._config.jobs.users)

    def control(self) -> NodeControlInterface:
        """Return the handler for step-down, pause, resume and forget requests."""
        return self._controller

    def job_operations(self) -> JobManagementService:
        """Return the service for the status and control of jobs."""
        return self._job_service

    def keeps_output(self) -> bool:
        """Return whether clients should send the output of failed runs."""
        return self._config.jobs.keep_output

    async def claim(self, request: JobClaimRequest) -> ScheduledRunClaimer | None:
        """Request the exclusive right to execute a scheduled job run on this node.

        Return the attempt with its decision, or None if the agent stops first. While this node resumes its
        leadership after a restart, even a non-blocking request waits briefly.
        """
        if not self.is_known(request.election):
            request = replace(
                request, wait_ms=max(request.wait_ms, min(self._lease_ms // 5, MAX_CLOCK_LAG_MS // 2))
            )
        return await self._jobs.claim(request)

    def unclaimed_reason(self, election: str) -> str:
        """Explain why no node claimed a scheduled job run in this election."""
        now = clock.now_ns()
        elector = self._driver.electors[election]
        status = view.leadership(elector, now)
        return (
            view.explain_not_leader(elector, status, now)
            if not status.leader
            else "no majority accepted the claim"
        )

    def run_connected(self, run: RunRecord) -> Callable[[], None]:
        """Record that the process executing a job run has connected to the agent.

        Return a function to call when that process disconnects.
        """
        return self._jobs.runs.connect(run)

    def run_ended(self, run: RunRecord) -> asyncio.Event:
        """Report a job run's result; return an event that is set once most Redis servers have stored it."""
        return self._jobs.runs.report_end(run)

    async def jobs(self, only: str = "") -> tuple[JobView, ...]:
        """Fetch the recent runs of all jobs, or of the named job, from Redis."""
        await self._jobs.runs.refresh(only)
        return self._job_upkeep.views(only)

    def elections(self) -> Collection[str]:
        """Return the names of the elections that this node takes part in."""
        return self._driver.electors.keys()

    def is_known(self, election: str) -> bool:
        """Return whether this node's leadership status is known.

        The status is unknown while a restarted agent is still trying to resume its previous leadership.
        """
        return not self._driver.is_resuming(election)

    async def wait_until_known(self, election: str) -> None:
        """Wait until a restarted agent has resumed or lost its leadership: one lease period at most."""
        await self._driver.wait_resumed(election)

    def leadership(self, election: str) -> LeadershipStatus:
        """Return this node's leadership status, computed now (rule R6 in DESIGN.md)."""
        return view.leadership(self._driver.electors[election], clock.now_ns())

    def running_quorum(self) -> ActiveQuorumConfig:
        """Return the Redis quorum configuration in use."""
        return self._status.running_quorum()

    def view(self, *, with_jobs: bool = True) -> ClusterStatusView:
        """Return a snapshot of elections, Redis servers, nodes and jobs."""
        return self._status.view(with_jobs=with_jobs)

    def inventories(self) -> Mapping[str, NodeCronSnapshot]:
        """Return each node's cron status and the crontab lines that use `leader`, by node name."""
        return self._inventories.nodes()

    def problems(self) -> ProblemReport:
        """Return the problems that this node sees."""
        return self._alerts.problems()

    async def refresh_jobs(self) -> None:
        """Fetch the recent runs of all jobs from Redis."""
        await self._jobs.runs.refresh()

    async def send_test_alert(self) -> list[str]:
        """Send a test alert through each alert command; return their errors, with "" for a success.

        Raises:
            Refused: no alert command is configured.
        """
        return await self._alerts.send_test()

    def uncertain_runs(self) -> tuple[PossiblyMissedRunsReport, ...]:
        """Return reports of cron jobs that may have been skipped for lack of a leader, newest first."""
        return self._uncertain_runs.reports()

    def history(self) -> LeadershipHistoryView:
        """Return the past leaderships and incidents that this node recorded."""
        return LeadershipHistoryView(self._history.leaderships(clock.now_ns()), self._history.incidents())

    def counters(self) -> AgentMetricCounters:
        """Return the metrics collected since the agent started."""
        counts, runs = self._counts, self._job_upkeep.counts
        return AgentMetricCounters(
            gained=counts.gained,
            resumed=counts.resumed,
            lost=counts.lost,
            failed_claims=counts.failed_claims,
            incidents=counts.incidents,
            round_trips={worker.name: worker.round_trips.histogram for worker in self._workers.values()},
            runs={(job, str(state)): n for job, states in runs.items() for state, n in states.items()},
        )

    def unready_reasons(self) -> list[str]:
        """Return the reasons why the agent fails its readiness check."""
        return self._status.unready_reasons()

    def alive(self) -> bool:
        """Return whether the agent passes its liveness check."""
        return self._status.alive()

    def guard(self, election: str, listener: EventListener) -> Callable[[], None]:
        """Make leadership handovers wait for a running job until the returned function is called.

        `listener` is notified when the job must stop.
        """
        return self._driver.guards.register(election, listener)

    def subscribe(self, listener: EventListener) -> Callable[[], None]:
        """Pass each agent event to the listener until the returned function is called."""
        return self._event_bus.subscribe(listener)


class AgentEventCounters:
    """Counters of leadership changes, failed claims and incidents since the process started."""

    def __init__(self, event_bus: AgentEventBus) -> None:
        self.gained: Counter[str] = Counter()
        self.resumed: Counter[str] = Counter()
        self.lost: Counter[tuple[str, str]] = Counter()
        self.failed_claims: Counter[str] = Counter()
        self.incidents: Counter[str] = Counter()
        event_bus.subscribe(self._count)

    def _count(self, change: AgentEvent) -> None:
        event, election = str(change["event"]), str(change.get("election", ""))
        match event:
            case "gained":
                (self.resumed if change["resumed"] else self.gained)[election] += 1
            case "lost":
                self.lost[election, str(change["cause"])] += 1
            case "claim-failed":
                self.failed_claims[election] += 1
            case _ if event in INCIDENTS:
                self.incidents[event] += 1
            case _:
                pass
