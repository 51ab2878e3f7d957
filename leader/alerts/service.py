"""The agent's side of alerting: collect the cluster's state, run the alert engine, deliver its messages."""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cache

from leader.alerts import notification_policy, notifications
from leader.alerts.cluster_state import ClusterState, DeliveryFailure, NodeConditions, ScanHistory
from leader.alerts.engine import SETTLE_MINUTES, AlertEngine, AlertTables, ScheduleCheck
from leader.alerts.messages import AlertMessage
from leader.alerts.node_problems import describe_delivery_failure, update_scan_history
from leader.alerts.notification_policy import CHECKS_PER_MINUTE, Notification, waiting_since_ms
from leader.alerts.notifications import AlertCommandRunner, without_output
from leader.alerts.problem_rules import outage_jobs
from leader.alerts.problems import ProblemReport
from leader.alerts.programs import missing_program_error
from leader.alerts.records import MAX_FAILURES_PER_NODE
from leader.base import clock
from leader.base.event_bus import AgentEventBus
from leader.base.fault_log import FaultLog
from leader.base.scheduling import RedisHeartbeatSchedule, run_in_thread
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
    LINE_HISTORY,
    NOTIFICATIONS,
    QUORUM_CHANGE,
    SAFEGUARDS,
)
from leader.records.store import SharedRecordStore
from leader.records.table import ReplicatedRecordTable

NODE_RETURN_TIMEOUT_NS = 5 * clock.MINUTE_NS
"""How long the alerts of a deregistered node stay open. It allows for a reboot."""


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
        scan_histories: ReplicatedRecordTable[ScanHistory],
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
        unconfirmed_misses: Callable[[], Sequence[str]],
        failed_features: Callable[[], Collection[str]],
        rejection: Callable[[], str],
    ) -> None:
        """Set up the service.

        `failed_features` returns the names of this node's supervised features that are down, and `rejection`
        the reason why the Redis servers reject this node, if they do.
        """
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
        self._unconfirmed_misses = unconfirmed_misses
        self._started_uptime_ms = _uptime_ms()
        self._failed_features = failed_features
        self._rejection = rejection
        self._scan_histories = scan_histories
        self._commands = config.jobs.on_trouble
        self._program_errors = [""] * len(self._commands)
        self._receivers = [AlertCommandRunner(text, environment) for text in config.jobs.on_trouble]
        self._failure_table = tables.delivery_failures
        self._due: dict[str, Sequence[Notification]] = {}
        """Each receiver's due notifications at the last check."""
        timeout_ms = notifications.NOTIFICATION_TIMEOUT_S * clock.SECOND_MS
        self._engine = AlertEngine(tables, [receiver.name for receiver in self._receivers], timeout_ms)
        self._job_faults = FaultLog("the problems of job %s cannot be evaluated")

    @property
    def delivery_problem(self) -> str:
        """A warning about the first failing alert command in the cluster, or an empty string."""
        failures = self._delivery_failures()
        return describe_delivery_failure(failures[0], clock.wall_ms()) if failures else ""

    def problems(self) -> ProblemReport:
        """Return the current problems. This uses no I/O."""
        return self._engine.report(self.state(), _uptime_ms())

    async def send_test(self) -> list[str]:
        """Send a test alert through each alert command; return their errors, with "" for a success.

        Raises:
            Refused: no alert command is configured.
        """
        if not self._receivers:
            raise Refused(
                "the agent has no [jobs] on_trouble command: "
                "run `leader config set jobs.on_trouble 'COMMAND'`"
            )
        text = f"test alert from {self._node} in cluster {self._cluster}: no action is needed"
        message = AlertMessage(text, text)
        errors = await asyncio.gather(*(receiver.send(message) for receiver in self._receivers))
        for receiver, error in zip(self._receivers, errors, strict=True):
            if not error:
                receiver.attempts.record_test_success()
        await self._check_programs()
        return errors

    async def run(self, heartbeats: RedisHeartbeatSchedule) -> None:
        """Check for problems periodically and send alerts, until cancelled.

        Alert commands run concurrently, so one that hangs delays nothing else.
        """
        interval_ns = notification_policy.MINUTE_MS * clock.MILLISECOND_NS // CHECKS_PER_MINUTE
        async with asyncio.TaskGroup() as group:
            if self._commands:
                group.create_task(self._watch_programs(heartbeats), name="alert programs")
            while True:
                await heartbeats.sleep(interval_ns)
                state = self.state()
                self._update_scan_history(state)
                # A node that is cut off, or has just started, may know only its own crontabs.
                if state.is_synced and state.view.tolerates >= 0:
                    self._jobs.removed_jobs.update(
                        state.jobs.values(), state.lines, are_inventories_known=state.are_inventories_known
                    )
                checks = self._engine.update(state, _uptime_ms())
                for receiver in self._receivers:
                    self._start_delivery(group, state, receiver)
                self._publish_failures()
                for check in checks:
                    await self._store_schedule_check(state, check)

    async def _store_schedule_check(self, state: ClusterState, check: ScheduleCheck) -> None:
        for run in check.missed:
            key = run.job, check.election
            with state.isolate_job(key):
                self._record_missed(key, run.due_ms)
            await asyncio.sleep(0)  # there may be thousands after an outage
        if check.missed:
            # Records are saved and sent in order, so a crash before the checkpoint only repeats the check.
            self._jobs.history.write_due()
        self._engine.save_checkpoint(check)

    async def _watch_programs(self, heartbeats: RedisHeartbeatSchedule) -> None:
        while True:
            await self._check_programs()
            await heartbeats.sleep(notification_policy.MINUTE_MS * clock.MILLISECOND_NS)

    async def _check_programs(self) -> None:
        """Look for missing programs, so that they are noticed before an alert needs them."""
        # A directory of the search path may be on a network file system that hangs.
        self._program_errors = await run_in_thread(lambda: list(map(missing_program_error, self._commands)))
        self._publish_failures()

    def _update_scan_history(self, state: ClusterState) -> None:
        own = state.inventories.get(self._node)
        if own is None or not state.is_synced:  # the servers may have a history that this node lacks
            return
        previous = self._scan_histories.get(self._node)
        if history := update_scan_history(previous, own.inventory, state.view.version, state.now_ms):
            self._scan_histories.put(self._node, history)

    def _start_delivery(
        self, group: asyncio.TaskGroup, state: ClusterState, receiver: AlertCommandRunner
    ) -> None:
        due = self._due[receiver.name] = self._engine.due(state, receiver.name, _uptime_ms())
        if not receiver.is_busy and (messages := receiver.attempts.plan(due, state.now_ms)):
            receiver.is_busy = True
            jobs = outage_jobs(state)
            messages = [message._replace(outage_jobs=jobs) for message in messages]
            is_first = any(self._engine.is_sender(state, entry.alert.problem) for entry in due)
            group.create_task(
                self._deliver(receiver, messages, is_first_sender=is_first), name="notification"
            )

    async def _deliver(
        self, receiver: AlertCommandRunner, messages: Sequence[AlertMessage], *, is_first_sender: bool
    ) -> None:
        """Try the messages in order until the receiver accepts one."""
        error = ""
        for message in messages:
            error = await receiver.send(message)
            if not error:
                self._engine.record_delivery(receiver.name, message.notifications, clock.wall_ms())
                receiver.attempts.record_success(message)
                break
        else:
            due = messages[0].notifications
            error = without_output(error)  # every user of every node can read it
            receiver.attempts.record_failure(due, error, clock.wall_ms(), is_first_sender=is_first_sender)
        receiver.is_busy = False
        self._publish_failures()

    def _publish_failures(self) -> None:
        """Share the errors of this node's alert commands, so that every node can display them."""
        failures = []
        for number, receiver in enumerate(self._receivers, 1):
            if error := self._program_errors[number - 1] or receiver.attempts.error:
                due = self._due.get(receiver.name, ())
                times = (waiting_since_ms(entry, receiver.name) for entry in due)
                oldest_ms = min(times, default=None)
                version = self._view().version
                failures.append(DeliveryFailure(self._node, version, receiver.name, number, error, oldest_ms))
        if failures or self._failure_table.get(self._node):  # a healthy node needs no record
            self._failure_table.put(self._node, tuple(failures[:MAX_FAILURES_PER_NODE]))

    def _delivery_failures(self) -> list[DeliveryFailure]:
        """Return the failing alert commands of the live nodes, those with waiting alerts first."""
        failures = [failure for record in self._failure_table.values() for failure in record]
        if not failures:  # this runs for every status request
            return []
        versions = {node: entry.version for node, (_, entry) in self._registry.nodes().items()}
        alive = self._alive()
        current = (
            failure
            for failure in failures
            if failure.node == self._node
            or (failure.node in alive and failure.version == versions.get(failure.node))
        )
        return sorted(current, key=lambda failure: (failure.oldest_ms is None, failure.node, failure.number))

    def _record_missed(self, key: JobKey, due_ms: int) -> None:
        self._jobs.history.record_missed(key, due_ms, self._node)
        self._event_bus.publish(
            "job-missed",
            "no node called a scheduled run",
            level=logging.WARNING,
            job=key[0],
            election=key[1],
            due=clock.utc_iso(due_ms),
        )

    def _nodes_without(self, feature: str) -> set[str]:
        return self._registry.nodes().keys() - self._nodes_with(feature) - {self._node}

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

    def _conditions(self, view: ClusterStatusView) -> dict[str, NodeConditions]:
        rejection = self._rejection()
        accepted_generation = None if rejection else view.generation
        conditions = {
            node: NodeConditions(
                entry.rejection(accepted_generation),
                QUORUM_CHANGE in entry.features,
                entry.marked(FAILED_PREFIX),
                entry.contends,
            )
            for node, (_, entry) in self._registry.nodes().items()
        }
        # This node's own entry may be out of date or missing.
        conditions[self._node] = conditions.get(self._node, NodeConditions())._replace(
            rejection=rejection,
            is_changing_quorum=bool(view.changes),
            failed_features=tuple(self._failed_features()),
        )
        return conditions

    def state(self) -> ClusterState:
        """Return the cluster's current state as this node sees it. This uses no I/O."""
        history, view = self._jobs.history, self._view()
        disables = ((name.partition(":"), disable) for name, disable in history.disables.items())
        return ClusterState(
            view=view,
            now_ms=clock.wall_ms(),
            alive=self._alive(),
            jobs=history.histories(),
            incidents=self._incidents(),
            leaderships=cache(self._leaderships),
            inventories=self._inventories(),
            recently_seen=self._registry.seen_since(clock.now_ns() - NODE_RETURN_TIMEOUT_NS),
            disables={(job, election): disable for (job, _, election), disable in disables if disable},
            removed_jobs=self._jobs.removed_jobs,
            run_details=self._jobs.run_control.find_details,
            unconfirmed_misses=self._unconfirmed_misses(),
            started_ms=clock.wall_ms() - (_uptime_ms() - self._started_uptime_ms),
            cron_faults=self._cron_faults(),
            storage_problem=self._records.problem,
            limit_warning=self._jobs.limit_warning(),
            outdated_nodes=self._nodes_without(JOB_CONTROL),
            nodes_without_line_history=self._nodes_without(LINE_HISTORY),
            notifiers=self._notifiers(),
            delivery_failures=self._delivery_failures(),
            conditions=self._conditions(view),
            scan_histories=self._scan_histories,
            nodes_without_safeguards=self._nodes_without(SAFEGUARDS),
            is_synced=self._records.has_synced,
            nodes_unable_to_check=self._nodes_with_failed(ALERTS, INVENTORY),
            is_cron_state_complete=not self._nodes_with_failed(INVENTORY, CRON_FAILOVER),
            contain_fault=self._job_faults.contain,
        )


def _uptime_ms() -> int:
    return clock.now_ns() // clock.MILLISECOND_NS
