"""The agent's side of alerting: collect the cluster's state, run the alert engine, deliver its messages."""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cache, partial

from leader.alerts import notification_policy
from leader.alerts.cluster_state import ClusterState
from leader.alerts.engine import AlertEngine
from leader.alerts.missed_runs import is_false_miss
from leader.alerts.notification_policy import Notification
from leader.alerts.notifications import AlertCommandRunner
from leader.alerts.problems import Problem, ProblemKind, ProblemReport
from leader.alerts.records import open_alert_tables
from leader.base import clock
from leader.base.event_bus import AgentEvent, AgentEventBus
from leader.base.immutable import immutable
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.base.snapshot import ClusterStatusView
from leader.claims.runs import JobKey
from leader.claims.tick_claim import JobClaimRequest
from leader.config.model import Config
from leader.cron_failover.readiness import NodeCronReadinessFault
from leader.errors import Refused
from leader.inventory.model import NodeCronSnapshot
from leader.job_history.service import JobManagementService
from leader.node.history import LeadershipHistory
from leader.node.membership import NodeRegistry
from leader.node.registry_entry import JOB_CONTROL, NOTIFICATIONS
from leader.records.store import SharedRecordStore

CHECKS_PER_MINUTE = 4


@immutable
class AlertServiceContext:
    """The agent components and queries that alerting uses."""

    config: Config
    records: SharedRecordStore
    jobs: JobManagementService
    registry: NodeRegistry
    event_bus: AgentEventBus
    alive: Callable[[], Collection[str]]
    inventories: Callable[[], Mapping[str, NodeCronSnapshot]]
    cron_faults: Callable[[], Sequence[NodeCronReadinessFault]]
    view: Callable[[], ClusterStatusView]
    history: LeadershipHistory


class AlertService:
    """List the cluster's problems, record missed runs and send notifications."""

    def __init__(self, context: AlertServiceContext, environment: Mapping[str, str]) -> None:
        self._context = context
        self._node = context.config.node.name
        self._receivers = [AlertCommandRunner(text, environment) for text in context.config.jobs.on_trouble]
        names = [receiver.name for receiver in self._receivers]
        self._engine = AlertEngine(open_alert_tables(context.records), names)
        context.event_bus.subscribe(self._on_event)

    @property
    def delivery_problem(self) -> str:
        """A warning if notifications cannot be delivered, or an empty string."""
        is_failing = any(receiver.failures for receiver in self._receivers)
        return "alerts cannot be delivered: run leader config test-alert" if is_failing else ""

    def problems(self) -> ProblemReport:
        """Return the current problems. This uses no I/O."""
        return self._engine.report(self._state(), _uptime_ms())

    def is_false_miss(self, request: JobClaimRequest) -> bool:
        """Return whether reporting this job run as missed would be a false alarm.

        That is the case if the crontabs show that the leader was not expected to run the job at that time.
        """
        nodes, elections = self._context.inventories(), self._context.view().elections
        leader = next((entry.leader for entry in elections if entry.election == request.election), "")
        return is_false_miss(request.job_key, request.tick_ms, nodes[self._node], nodes.get(leader))

    async def send_test(self) -> list[str]:
        """Send a test alert through each alert command; return their errors, with "" for a success.

        Raises:
            Refused: no alert command is configured.
        """
        if not self._receivers:
            raise Refused("the agent has no [jobs] on_trouble command: add one and reload the agent")
        text = f"test alert from {self._node} in cluster {self._context.config.cluster}: no action is needed"
        return await asyncio.gather(*(receiver.send(text, text) for receiver in self._receivers))

    async def run(self, heartbeats: RedisHeartbeatSchedule) -> None:
        """Check for problems periodically and send alerts, until cancelled.

        Alert commands run concurrently, so one that hangs delays nothing else.
        """
        interval_ns = notification_policy.MINUTE_MS * clock.MILLISECOND_NS // CHECKS_PER_MINUTE
        async with asyncio.TaskGroup() as group:
            while True:
                await heartbeats.sleep(interval_ns)
                state = self._state()
                missed = self._engine.update(state, _uptime_ms())
                for receiver in self._receivers:
                    due = self._engine.due(state, receiver.name)
                    if not due:
                        receiver.failures = 0
                    elif receiver.is_ready:
                        receiver.is_busy = True
                        group.create_task(self._deliver(receiver, due), name="notification")
                for key, due_ms in missed:
                    self._record_missed(state, key, due_ms)
                    await asyncio.sleep(0)  # there may be thousands after an outage

    async def _deliver(self, receiver: AlertCommandRunner, notifications: Sequence[Notification]) -> None:
        if await receiver.deliver(notifications):
            self._engine.record_delivery(receiver.name, notifications, clock.wall_ms())
        receiver.is_busy = False

    def _record_missed(self, state: ClusterState, key: JobKey, due_ms: int) -> None:
        leadership = state.leadership_at(key[1], due_ms)
        self._context.jobs.history.record_missed(key, due_ms, leadership.node if leadership else self._node)
        self._context.event_bus.publish(
            "job-missed",
            "no node called a scheduled run",
            level=logging.WARNING,
            job=key[0],
            election=key[1],
            due=clock.utc_iso(due_ms),
        )

    def _on_event(self, event: AgentEvent) -> None:
        if event["event"] == "runs-uncertain" and self._notifiers():
            problem = Problem(
                ProblemKind.UNCERTAIN_RUNS,
                str(event["reason"]),
                election=str(event["election"]),
                subject=f"{event['term']} {event['until']}",
                command="leader history",
            )
            self._engine.raise_alert(problem, clock.wall_ms())

    def _nodes_with(self, feature: str) -> set[str]:
        nodes = self._context.registry.nodes()
        return {node for node, (_, entry) in nodes.items() if feature in entry.features}

    def _notifiers(self) -> set[str]:
        others = self._nodes_with(NOTIFICATIONS) - {self._node}
        return others | {self._node} if self._receivers else others

    def _state(self) -> ClusterState:
        context, history = self._context, self._context.jobs.history
        disables = ((name.partition(":"), disable) for name, disable in history.disables.items())
        return ClusterState(
            view=context.view(),
            now_ms=clock.wall_ms(),
            alive=context.alive(),
            jobs=history.histories(),
            incidents=context.history.incidents(),
            leaderships=cache(partial(context.history.leaderships, clock.now_ns())),
            inventories=context.inventories(),
            disables={(job, election): disable for (job, _, election), disable in disables if disable},
            cron_faults=context.cron_faults(),
            storage_problem=context.records.problem,
            limit_warning=context.jobs.limit_warning(),
            outdated_nodes=context.registry.nodes().keys() - self._nodes_with(JOB_CONTROL) - {self._node},
            notifiers=self._notifiers(),
            is_synced=context.records.has_synced,
        )


def _uptime_ms() -> int:
    return clock.now_ns() // clock.MILLISECOND_NS
