"""One node's part in alerting: it times the problems, and raises and resolves the alerts that it sends.

All nodes time all problems, so a change of sender restarts no delay. The caller invokes `update` a few times
a minute, sends `due` and reports each success to `record_delivery`. It stores the missed runs of each
schedule check that `update` returns, and then passes the check to `save_checkpoint`.
"""

import hashlib
from collections.abc import Collection, Iterable, Iterator
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from typing import NamedTuple, Protocol

from leader.alerts import notification_policy
from leader.alerts.cluster_state import ClusterState, DeliveryFailure
from leader.alerts.job_problems import failure_problem, late_start_event
from leader.alerts.line_history import LineHistory, update_line_history
from leader.alerts.missed_runs import DRIFT_MINUTES, DueRun, MissedRunCheckpoint, check_schedule
from leader.alerts.notification_policy import (
    COMMAND_TIMEOUT_MS,
    Alert,
    AlertDeliveryRecord,
    Notification,
    due_notifications,
    is_delivered,
    sort_notifications,
)
from leader.alerts.problem_rules import find_problems
from leader.alerts.problems import (
    EVENT_KINDS,
    FAILURE_KINDS,
    NEWER_KINDS,
    NODE_FAULT_KINDS,
    Problem,
    ProblemKind,
    ProblemReport,
)
from leader.alerts.resolution import find_resolution, is_refuted_miss
from leader.alerts.senders import (
    TakeoverTimer,
    choose_node,
    choose_outage_senders,
    current_outage_senders,
    plan_outage_senders,
    rank_nodes,
)
from leader.base.immutable import immutable
from leader.inventory.schedule import HOUR_MS, MINUTE_MS
from leader.job_history.history import UNCALLED_NONCE_PREFIX, JobHistory
from leader.records.model import Value

ALERT_DELAY_MINUTES: dict[str, int] = {
    ProblemKind.FAILED: 0,
    ProblemKind.STOPPED: 0,
    ProblemKind.MISSED: 0,
    ProblemKind.STUCK: 0,
    ProblemKind.INTERRUPTED: 1,  # the run's agent may only be restarting
    ProblemKind.NO_MAJORITY: 1,
    ProblemKind.NO_LEADER: 1,
    ProblemKind.LEADER_NOT_READY: 1,
    ProblemKind.STORAGE: 1,
    ProblemKind.JOB_LIMIT: 1,
    ProblemKind.NO_JOBS: 5,
    ProblemKind.SERVER_DOWN: 5,
    ProblemKind.CRON_DOWN: 5,
    ProblemKind.CRONTAB: 5,
    ProblemKind.DRIFT: DRIFT_MINUTES,
    **dict.fromkeys(NODE_FAULT_KINDS, 10),
}
"""How long a problem must last to raise an alert. Other kinds raise none."""
LISTED_AFTER_DELAY = (
    ProblemKind.LEADER_NOT_READY,
    ProblemKind.CRON_DOWN,
    ProblemKind.DRIFT,
    ProblemKind.QUORUM_CHANGE,
)
"""These are normal during a deploy, a reboot or `leader quorum`. All other kinds are listed at once."""
OUTAGE_KINDS = (ProblemKind.NO_MAJORITY, ProblemKind.NO_LEADER)
LOCAL_KINDS = (ProblemKind.NO_MAJORITY, ProblemKind.STORAGE)
"""Only the affected node sees these, and it sends them without Redis."""
BOOT_MINUTES = 5
SETTLE_MINUTES = 1
"""After a start or an outage, the other nodes' runs and inventories take time to arrive."""
BASELINE_KEY = "cluster"
NO_JOBS = Problem(ProblemKind.NO_JOBS, "no node has a guarded crontab line any more", command="leader doctor")


class SharedAlertEngineState(NamedTuple):
    """The alerting state that all nodes share. It is persisted, so field changes must be compatible."""

    since_ms: int
    """Failures that ended before this time, and are resolved, predate notifications."""
    has_lines: bool = False
    outage_senders: tuple[str, ...] = ()
    """The nodes that report a lost majority. They are stored because the registry is then unreadable."""


class ReplicatedTable(Protocol[Value]):
    """A key-value table that is replicated to every agent and Redis server."""

    def get(self, key: str, /) -> Value | None:
        """Return the value stored under `key`, or None."""

    def values(self) -> Iterable[Value]:
        """Return all values stored in this replicated key-value table."""

    def put(self, key: str, value: Value) -> None:
        """Store `value` under `key`."""


@immutable
class AlertTables:
    """The persistent state of alerting."""

    alerts: ReplicatedTable[Alert]
    checkpoints: ReplicatedTable[MissedRunCheckpoint]
    baseline: ReplicatedTable[SharedAlertEngineState]
    delivery_failures: ReplicatedTable[tuple[DeliveryFailure, ...]]
    """By node. Each node writes only its own record."""
    line_histories: ReplicatedTable[LineHistory]


class ScheduleCheck(NamedTuple):
    """The result of comparing an election's schedule with its job histories. Nothing is stored yet."""

    election: str
    missed: list[DueRun]
    checkpoint: MissedRunCheckpoint | None
    line_history: LineHistory


class AlertEngine:
    """Raises and resolves alerts on one node, and decides which notifications that node sends.

    In all methods, `uptime_ms` is the time since the machine booted.
    """

    def __init__(
        self, tables: AlertTables, receivers: Collection[str], command_timeout_ms: int = COMMAND_TIMEOUT_MS
    ) -> None:
        self._tables = tables
        self._receivers = receivers
        self._takeovers = {name: TakeoverTimer(name, command_timeout_ms) for name in receivers}
        self._first_seen: dict[tuple[str, ...], int] = {}
        self._connected_at: int | None = None
        self._may_send = self._is_settled = False
        self._checked_minute = 0

    def report(self, state: ClusterState, uptime_ms: int) -> ProblemReport:
        """Return the cluster's current problems for display.

        Problems that are normal during a deploy or reboot are listed only if they persist.
        """
        problems = (
            problem
            for problem in find_problems(state)
            if problem.kind not in LISTED_AFTER_DELAY or self._is_raised(problem, uptime_ms)
        )
        return ProblemReport(state.view.node, state.now_ms, tuple(problems))

    def update(self, state: ClusterState, uptime_ms: int) -> list[ScheduleCheck]:
        """Raise and resolve alerts, and check the schedules that are this node's to check.

        `uptime_ms` is the time since this machine booted.
        """
        if not _is_connected(state):
            self._connected_at = None
        elif self._connected_at is None:
            self._connected_at = uptime_ms
        # At the first check after an outage, the registry may not show the correct sender yet.
        self._may_send = self._connected_at not in (None, uptime_ms)
        self._is_settled = _has_lasted(SETTLE_MINUTES, self._connected_at, uptime_ms)
        problems = {problem.key: problem for problem in self._alertable_problems(state)}
        self._first_seen = {key: self._first_seen.get(key, uptime_ms) for key in problems}
        if self._receivers:
            # This comes first, so that a failure of the late run is a new alert, which is sent at once.
            self._report_late_starts(state)
            for problem in problems.values():
                if self.is_sender(state, problem) and self._is_raised(problem, uptime_ms):
                    with _isolate(state, problem):
                        self.raise_alert(problem, state.now_ms, uptime_ms - self._first_seen[problem.key])
            self._update_baseline(state, uptime_ms)
            self._withdraw_refuted_misses(state)
            self._raise_overtaken_failures(state)
            self._resolve_alerts(state)
        return list(self._check_schedules(state)) if self._is_settled else []

    def save_checkpoint(self, check: ScheduleCheck) -> None:
        """Mark a schedule check as done. Its missed runs must be stored first, or a crash would hide them."""
        if check.checkpoint is not None:
            self._tables.checkpoints.put(check.election, check.checkpoint)
        # This comes last, because the new history no longer shows which runs were unchecked.
        if check.line_history.updated_ms:  # an election that never had a line needs no record
            self._tables.line_histories.put(check.election, check.line_history)

    def raise_alert(self, problem: Problem, now_ms: int, age_ms: int = 0) -> None:
        """Create or reopen the alert for a problem that began `age_ms` ago."""
        alert = self._tables.alerts.get(alert_key(problem))
        if alert is not None and problem.run == alert.problem.run and problem.kind == ProblemKind.MISSED:
            problem = alert.problem  # keep the cause, which may have been repaired since
        if alert is not None and not alert.resolution and problem.kind == ProblemKind.UNDELIVERED:
            return  # its message has an age, and a write at each check could undo another node's delivery
        self._put(alert.reopened(problem, now_ms) if alert else Alert(problem, now_ms - age_ms))

    def due(self, state: ClusterState, receiver: str, uptime_ms: int) -> list[Notification]:
        """Return the notifications that this node must send to `receiver` now.

        They include those that other nodes have failed to deliver. The caller must run `update` first.
        """
        own = []
        by_senders_before: dict[tuple[str, ...], list[Alert]] = {}
        for alert in self._tables.alerts.values():
            is_finished = alert.is_closed and all(last.is_final for last in alert.deliveries.values())
            has_returned = alert.resolution and alert.problem.key in self._first_seen
            if is_finished or has_returned:
                continue
            if self.is_sender(state, alert.problem):
                own.append(alert)
            elif self._may_take_over(state, alert, receiver):
                by_senders_before.setdefault(self._senders_before(state, alert.problem), []).append(alert)
        waiting = (
            (notification, len(senders))
            for senders, alerts in by_senders_before.items()
            if senders
            for notification in due_notifications(alerts, receiver, state.now_ms)
        )
        overdue = self._takeovers[receiver].overdue(waiting, uptime_ms)
        return sort_notifications([*due_notifications(own, receiver, state.now_ms), *overdue])

    def record_delivery(self, receiver: str, notifications: Iterable[Notification], now_ms: int) -> None:
        """Mark notifications as delivered to `receiver`, so that they are not sent again.

        Each alert is read again first, because it may have changed during the delivery.
        """
        for sent, _, is_final in notifications:
            alert = self._tables.alerts.get(alert_key(sent.problem)) or sent
            if alert.episode < sent.episode:
                alert = sent  # it was withdrawn too late, so the receiver needs a recovery
            delivery = AlertDeliveryRecord(sent.episode, sent.problem.run, is_final, now_ms)
            self._put(alert.delivered(receiver, delivery, self._receivers))

    def _put(self, alert: Alert) -> None:
        self._tables.alerts.put(alert_key(alert.problem), alert)

    def _alertable_problems(self, state: ClusterState) -> Iterator[Problem]:
        """Yield the current problems that can raise alerts.

        If most Redis servers are unreachable, "no leader" and "server down" are omitted as redundant.
        """
        consequences = (ProblemKind.NO_LEADER, ProblemKind.SERVER_DOWN) if state.view.tolerates < 0 else ()
        for problem in find_problems(state):
            if problem.kind in ALERT_DELAY_MINUTES and problem.kind not in consequences:
                yield problem
        baseline = self._tables.baseline.get(BASELINE_KEY)
        had_lines = baseline is not None and baseline.has_lines
        if had_lines and _is_connected(state) and state.are_inventories_known and not _has_lines(state):
            yield NO_JOBS

    def _is_raised(self, problem: Problem, uptime_ms: int) -> bool:
        alert = self._tables.alerts.get(alert_key(problem))
        if alert is not None and not alert.is_closed and problem.kind not in EVENT_KINDS:
            return True
        if problem.kind in OUTAGE_KINDS and not _has_lasted(BOOT_MINUTES, 0, uptime_ms):
            return False
        return _has_lasted(ALERT_DELAY_MINUTES[problem.kind], self._first_seen.get(problem.key), uptime_ms)

    def is_sender(self, state: ClusterState, problem: Problem) -> bool:
        """Return whether this node raises and resolves a problem's alert, and is the first to send it."""
        node = state.view.node
        if problem.kind == ProblemKind.NO_MAJORITY and problem.node == node:
            baseline = self._tables.baseline.get(BASELINE_KEY)
            alert = self._tables.alerts.get(alert_key(problem))
            planned = baseline.outage_senders if baseline else choose_outage_senders(state.notifiers)
            is_open = alert is not None and not alert.is_closed
            return is_open or node in current_outage_senders(state, planned)
        if problem.kind in LOCAL_KINDS and (problem.node in state.alive or not self._is_settled):
            return problem.node == node
        return self._sender_order(state, problem)[:1] == [node]

    def _sender_order(self, state: ClusterState, problem: Problem) -> list[str]:
        is_called_run = problem.kind in FAILURE_KINDS and not problem.run.startswith(UNCALLED_NONCE_PREFIX)
        if is_called_run and state.leader_of(problem.election) in state.outdated_nodes:
            return []  # an older leader sends these itself
        unable = state.nodes_without_safeguards if problem.kind in NEWER_KINDS else ()
        senders = [node for node in state.notifiers if node not in unable]
        return rank_nodes(state, senders, problem.election) if self._may_send else []

    def _senders_before(self, state: ClusterState, problem: Problem) -> tuple[str, ...]:
        """Return the nodes that try to send an alert before this one, or none if this one must not try."""
        order = self._sender_order(state, problem)
        if problem.kind in LOCAL_KINDS:
            order = [problem.node, *(node for node in order if node != problem.node)]
        return tuple(order[: order.index(state.view.node)]) if state.view.node in order else ()

    def _may_take_over(self, state: ClusterState, alert: Alert, receiver: str) -> bool:
        """Return whether a missing delivery to `receiver` means that the first sender has failed."""
        is_failing = any(failure.receiver == receiver for failure in state.delivery_failures)
        last = alert.deliveries.get(receiver)
        # A final delivery belongs to an earlier episode, whose sender may have had other commands.
        if is_failing or (last is not None and not last.is_final):
            return True
        # The sender may have other commands, as during a deploy. Every variant would repeat the alert.
        unknown = (name for name in alert.deliveries if name not in self._receivers)
        return not any(is_delivered(alert, name, state.now_ms) for name in unknown)

    def _update_baseline(self, state: ClusterState, uptime_ms: int) -> None:
        if not self.is_sender(state, NO_JOBS):
            return
        old = self._tables.baseline.get(BASELINE_KEY) or SharedAlertEngineState(state.now_ms - HOUR_MS)
        has_lines = _has_lines(state) or (old.has_lines and not self._is_raised(NO_JOBS, uptime_ms))
        senders = old.outage_senders
        if self._is_settled or not senders:
            senders = plan_outage_senders(state)
        baseline = SharedAlertEngineState(min(old.since_ms, state.now_ms), has_lines, senders)
        self._tables.baseline.put(BASELINE_KEY, baseline)

    def _report_late_starts(self, state: ClusterState) -> None:
        """Raise one event for each late start. It replaces the recovery of the alert about the miss."""
        inventories = (node.inventory for node in state.inventories.values() if node.inventory)
        for key in {key for inventory in inventories for key in inventory.catch_up_jobs} & state.jobs.keys():
            with state.isolate_job(key):
                if event := late_start_event(state, state.jobs[key]):
                    self._report_late_start(state, state.jobs[key], event)

    def _report_late_start(self, state: ClusterState, job: JobHistory, event: Problem) -> None:
        reported = self._tables.alerts.get(alert_key(event))
        if (reported is None or reported.problem.run != event.run) and self.is_sender(state, event):
            self.raise_alert(event, state.now_ms)
        alert = self._tables.alerts.get(alert_key(replace(event, kind=ProblemKind.MISSED)))
        # An earlier failure keeps the alert open until the job succeeds.
        has_earlier_failure = job.failure is not None and job.failure.nonce != event.run
        if (
            alert is None
            or alert.is_closed
            or has_earlier_failure
            or not is_refuted_miss(state, alert.problem)
        ):
            return
        if self.is_sender(state, alert.problem):
            self._put(self._withdrawn(alert) if alert.is_unsent else alert.superseded(state.now_ms))

    def _withdrawn(self, alert: Alert) -> Alert:
        baseline = self._tables.baseline.get(BASELINE_KEY)
        return alert.withdrawn(baseline.since_ms if baseline else 0)

    def _withdraw_refuted_misses(self, state: ClusterState) -> None:
        """Close the unsent alerts about missed runs that have started after all."""
        for alert in tuple(self._tables.alerts.values()):
            if not alert.is_unsent or alert.problem.key in self._first_seen:
                continue
            with _isolate(state, alert.problem):
                if is_refuted_miss(state, alert.problem) and self.is_sender(state, alert.problem):
                    self._put(self._withdrawn(alert))

    def _raise_overtaken_failures(self, state: ClusterState) -> None:
        """Raise an alert for each job that failed and then succeeded before the failure was noticed.

        Such a failure can still be found because a job's history always keeps the last failed run.
        """
        baseline = self._tables.baseline.get(BASELINE_KEY)
        if baseline is None:
            return
        for job in state.active_jobs:
            with state.isolate_job(job.key):
                self._raise_overtaken_failure(state, job, baseline)

    def _raise_overtaken_failure(
        self, state: ClusterState, job: JobHistory, baseline: SharedAlertEngineState
    ) -> None:
        if not job.failures or job.failure is not None:
            return
        name, election = job.key
        run = max(job.failures, key=lambda run: run.ended_ms)
        identity = Problem(run.state, "", election=election, job=name, run=run.nonce)
        alert = self._tables.alerts.get(alert_key(identity))
        known_ms = alert.problem.at_ms if alert else baseline.since_ms
        # The alert has the displayed time. After a wrong clock, only positions in the history are comparable.
        reported = job.find(alert.problem.run) if alert else None
        if reported is not None and reported.state in FAILURE_KINDS:
            known_ms = reported.ended_ms
        if run.ended_ms > known_ms and self.is_sender(state, identity) and not state.is_removed(job):
            self.raise_alert(failure_problem(state, job, run), state.now_ms)

    def _resolve_alerts(self, state: ClusterState) -> None:
        for alert in tuple(self._tables.alerts.values()):
            if alert.resolution or alert.problem.kind in EVENT_KINDS or alert.problem.key in self._first_seen:
                continue
            may_resolve = self._is_settled and self.is_sender(state, alert.problem)
            with _isolate(state, alert.problem):
                if may_resolve and (resolution := find_resolution(state, alert.problem)):
                    self._put(replace(alert, resolution=resolution, resolved_ms=state.now_ms))

    def _check_schedules(self, state: ClusterState) -> Iterator[ScheduleCheck]:
        if self._checked_minute == state.now_ms // MINUTE_MS:
            return
        # Without lines the check is repeated, or a first scan that ends now would start it a minute late.
        if _has_lines(state):
            self._checked_minute = state.now_ms // MINUTE_MS
        nodes = [node for node in state.alive if node not in state.outdated_nodes]
        nodes = [node for node in nodes if node not in state.nodes_unable_to_check] or nodes
        for election in (entry.election for entry in state.view.elections):
            if choose_node(state, nodes, election) == state.view.node:
                checkpoint = self._tables.checkpoints.get(election) or MissedRunCheckpoint(state.now_ms)
                history = self._tables.line_histories.get(election)
                history, checkpoint = update_line_history(state, election, history, checkpoint)
                if _has_lines(state):
                    missed, checkpoint = check_schedule(state, election, checkpoint)
                    yield ScheduleCheck(election, missed, checkpoint, history)
                else:
                    yield ScheduleCheck(election, [], None, history)


def alert_key(problem: Problem) -> str:
    """Return the hash under which a problem's alert is stored; it is the same if the problem recurs."""
    return hashlib.blake2b(ascii("\0".join(problem.key)).encode(), digest_size=12).hexdigest()


def _isolate(state: ClusterState, problem: Problem) -> AbstractContextManager[None]:
    """Return a context that confines an exception to the problem's job, if it has one."""
    return state.isolate_job((problem.job, problem.election)) if problem.job else nullcontext()


def _has_lasted(minutes: int, since_ms: int | None, uptime_ms: int) -> bool:
    # Alert delays have their own minute, which is looked up at each call because tests shorten it. The
    # imported `MINUTE_MS` is the real minute, in which cron schedules are counted.
    return since_ms is not None and uptime_ms - since_ms >= minutes * notification_policy.MINUTE_MS


def _is_connected(state: ClusterState) -> bool:
    return state.is_synced and state.view.tolerates >= 0


def _has_lines(state: ClusterState) -> bool:
    return any(node.inventory and node.inventory.elections for node in state.inventories.values())
