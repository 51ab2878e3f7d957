"""The agent's side of alerting: collect the cluster's state, run the alert engine, deliver its messages."""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cache

from leader.alerts import notification_policy
from leader.alerts.cluster_state import ClusterState
from leader.alerts.engine import SETTLE_MINUTES, AlertEngine, AlertTables
from leader.alerts.notification_policy import Notification
from leader.alerts.notifications import AlertCommandRunner
from leader.alerts.problems import ProblemReport
from leader.base import clock
from leader.base.event_bus import AgentEventBus
from leader.base.fault_log import FaultLog
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.base.snapshot import ClusterStatusView, LeadershipPeriodView, StallOrClockJumpView
from leader.claims.runs import JobKey
from leader.config.model import Config
from leader.cron_failover.readiness import NodeCronReadinessFault
from leader.errors import Refused
from leader.inventory.model import NodeCronSnapshot
from leader.job_history.service import JobManagementService
from leader.node.membership import NodeRegistry
from leader.node.registry_entry import (
    ALERTS,
    CRON_FAILOVER,
    FAILED_PREFIX,
    INVENTORY,
    JOB_CONTROL,
    NOTIFICATIONS,
)
from leader.records.store import SharedRecordStore

CHECKS_PER_MINUTE = 4


def full_check_interval_s() -> float:
    """Return the time within which a new service has run all checks. The one for missed runs comes last."""
    return (SETTLE_MINUTES + 1) * notification_policy.MINUTE_MS / clock.SECOND_MS


class AlertService:
    """List the cluster's problems, record missed runs and send notifications."""

    def __init__(  # noqa: PLR0913 - keyword arguments
        self,
        config: Config,
        environment: Mapping[str, str],
        *,
        tables: AlertTables,
        records: SharedRecordStore,
        jobs: JobManagementService,
        registry: NodeRegistry,
        event_bus: AgentEventBus,
        alive: Callable[[], Collection[str]],
        view: Callable[[], ClusterStatusView],
        inventories: Callable[[], Mapping[str, NodeCronSnapshot]],
        cron_faults: Callable[[], Sequence[NodeCronReadinessFault]],
        incidents: Callable[[], Sequence[StallOrClockJumpView]],
        leaderships: Callable[[], Sequence[LeadershipPeriodView]],
        failed_features: Callable[[], Collection[str]],
    ) -> None:
        """`failed_features` returns the names of this node's supervised features that are down."""
        self._node, self._cluster = config.node.name, config.cluster
        self._records = records
        self._jobs = jobs
        self._registry = registry
        self._event_bus = event_bus
        self._alive = alive
        self._view = view
        self._inventories = inventories
        self._cron_faults = cron_faults
        self._incidents = incidents
        self._leaderships = leaderships
        self._failed_features = failed_features
        self._receivers = [AlertCommandRunner(text, environment) for text in config.jobs.on_trouble]
        self._engine = AlertEngine(tables, [receiver.name for receiver in self._receivers])
        self._job_faults = FaultLog("the problems of job %s cannot be evaluated")

    @property
    def delivery_problem(self) -> str:
        """A warning if notifications cannot be delivered, or an empty string."""
        is_failing = any(receiver.failures for receiver in self._receivers)
        return "alerts cannot be delivered: run leader config test-alert" if is_failing else ""

    def problems(self) -> ProblemReport:
        """Return the current problems. This uses no I/O."""
        return self._engine.report(self._state(), _uptime_ms())

    async def send_test(self) -> list[str]:
        """Send a test alert through each alert command; return their errors, with "" for a success.

        Raises:
            Refused: no alert command is configured.
        """
        if not self._receivers:
            raise Refused("the agent has no [jobs] on_trouble command: add one and reload the agent")
        text = f"test alert from {self._node} in cluster {self._cluster}: no action is needed"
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
                    with state.isolate_job(key):
                        self._record_missed(state, key, due_ms)
                    await asyncio.sleep(0)  # there may be thousands after an outage

    async def _deliver(self, receiver: AlertCommandRunner, notifications: Sequence[Notification]) -> None:
        if await receiver.deliver(notifications):
            self._engine.record_delivery(receiver.name, notifications, clock.wall_ms())
        receiver.is_busy = False

    def _record_missed(self, state: ClusterState, key: JobKey, due_ms: int) -> None:
        leadership = state.leadership_at(key[1], due_ms)
        self._jobs.history.record_missed(key, due_ms, leadership.node if leadership else self._node)
        self._event_bus.publish(
            "job-missed",
            "no node called a scheduled run",
            level=logging.WARNING,
            job=key[0],
            election=key[1],
            due=clock.utc_iso(due_ms),
        )

    def _nodes_with(self, feature: str) -> set[str]:
        nodes = self._registry.nodes()
        return {node for node, (_, entry) in nodes.items() if feature in entry.features}

    def _notifiers(self) -> set[str]:
        others = self._nodes_with(NOTIFICATIONS) - {self._node}
        # After a failure, the other nodes have chosen another sender. This node sends only if there is none.
        is_replaced = ALERTS in self._failed_features() and not others.isdisjoint(self._alive())
        return others | {self._node} if self._receivers and not is_replaced else others

    def _nodes_with_failed(self, *features: str) -> set[str]:
        """Return the live nodes on which one of these supervised features is down."""
        nodes = {node for feature in features for node in self._nodes_with(FAILED_PREFIX + feature)}
        nodes.discard(self._node)  # its own entry may be out of date
        if any(feature in self._failed_features() for feature in features):
            nodes.add(self._node)
        return nodes.intersection(self._alive())

    def _state(self) -> ClusterState:
        history = self._jobs.history
        disables = ((name.partition(":"), disable) for name, disable in history.disables.items())
        return ClusterState(
            view=self._view(),
            now_ms=clock.wall_ms(),
            alive=self._alive(),
            jobs=history.histories(),
            incidents=self._incidents(),
            leaderships=cache(self._leaderships),
            inventories=self._inventories(),
            disables={(job, election): disable for (job, _, election), disable in disables if disable},
            cron_faults=self._cron_faults(),
            storage_problem=self._records.problem,
            limit_warning=self._jobs.limit_warning(),
            outdated_nodes=self._registry.nodes().keys() - self._nodes_with(JOB_CONTROL) - {self._node},
            notifiers=self._notifiers(),
            is_synced=self._records.has_synced,
            nodes_unable_to_check=self._nodes_with_failed(ALERTS, INVENTORY),
            is_cron_state_complete=not self._nodes_with_failed(INVENTORY, CRON_FAILOVER),
            contain_fault=self._job_faults.contain,
        )


def _uptime_ms() -> int:
    return clock.now_ns() // clock.MILLISECOND_NS
