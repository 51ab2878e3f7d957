"""All that alerting does for the agents of releases up to 0.5.

Such an agent resolves every alert whose problem it does not detect, even one of a kind that it does not know.
So each of these releases put its new kinds into a table that the earlier ones do not read, and published a
feature for that table. Later agents publish the kinds that they detect, and leave all other alerts alone.
They share the table `AlertTable.CURRENT`, and a new kind needs nothing here.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from leader.alerts.notification_policy import Alert
from leader.alerts.tables import AlertLookup
from leader.model.cluster_state import ClusterState
from leader.model.job_history import UNCALLED_NONCE_PREFIX, JobHistory
from leader.problems.kinds import FAILURE_KINDS, AlertTable, ProblemKind, ProblemVariant
from leader.problems.model import Problem

TABLE_FEATURES = {AlertTable.V2: "safeguards", AlertTable.V3: "alerts-v3", AlertTable.V4: "alerts-v4"}


def reads_table(state: ClusterState, older_node: str, table: AlertTable) -> bool:
    """Return whether an older agent reads a table, and so detects the kinds in it."""
    return table is AlertTable.V1 or TABLE_FEATURES.get(table) in state.older_features[older_node]


def is_sent_by_first_release(state: ClusterState, problem: Problem) -> bool:
    """Return whether a leader of 0.1, which shares no alerts, reports this failure itself."""
    is_called_run = problem.kind in FAILURE_KINDS and not problem.run.startswith(UNCALLED_NONCE_PREFIX)
    return is_called_run and state.leader_of(problem.election) in state.outdated_nodes


def may_join_recoveries(state: ClusterState) -> bool:
    """Return whether no live node sends the recovery of its local problem by itself, as up to 0.4."""
    return all(
        reads_table(state, node, AlertTable.V4) for node in state.older_features if node in state.alive
    )


def raises_for_older_sender(state: ClusterState, problem: Problem, senders: Sequence[str]) -> bool:
    """Return whether this node must raise an alert, although an older one comes first among the `senders`.

    An agent of 0.5 does not detect paused or unhealthy spares. But it sends such an alert once it is stored,
    and resolves it only when a spare is back.
    """
    current = [node for node in senders if node not in state.older_features]
    return problem.variant == ProblemVariant.RUNNING_SPARES and current[:1] == [state.view.node]


def is_kept_by_older_sender(state: ClusterState, job: JobHistory) -> bool:
    """Return whether a sender of 0.5 or earlier would raise the alert of a removed job again.

    It takes a job that has only run by hand for one that a script starts, which is removed only by expiry.
    """
    has_older_sender = any(node in state.older_features for node in state.notifiers)
    is_failing = job.failure is not None and not job.is_expired(state.now_ms)
    return has_older_sender and is_failing and all(run.is_manual for run in job.runs)


def is_of_service(problem: Problem) -> bool:
    """Return whether a problem is a service's failure or move."""
    return problem.kind in (ProblemKind.SERVICE_DOWN, ProblemKind.SERVICE_MOVED)


def for_all_services(problem: Problem) -> Problem:
    """Return a service's problem with the key that 0.5 gives it. Any other problem is unchanged."""
    return replace(problem, variant=ProblemVariant.ALL_SERVICES) if is_of_service(problem) else problem


def for_one_service(problem: Problem) -> Problem:
    """Return a service's problem with the key of that service."""
    return replace(problem, variant="")


class ServiceAlertKeys:
    """Chooses between an alert for each service, and the one alert per election of release 0.5.

    An agent of 0.5 cannot see the alert of a single service, so as the sender it would raise its own too.
    All nodes therefore use its key for as long as it can send. It deregisters for a restart, and may return
    with the same release. So it counts until it has returned upgraded, or has stayed away.
    """

    def __init__(self) -> None:
        self._older_senders: set[str] = set()

    def update(self, state: ClusterState) -> None:
        """Note which agents of 0.5 can send."""
        away = {node for node in self._older_senders if node not in state.alive}
        older = (node for node in state.older_features if node in state.notifiers)
        senders = away | {node for node in older if reads_table(state, node, AlertTable.V4)}
        self._older_senders = {node for node in senders if node in state.alive or node in state.recently_seen}

    def apply(self, problems: Iterable[Problem]) -> Iterator[Problem]:
        """Yield the problems with the keys in use. If services share a key, only the first one is kept."""
        elections = set()
        for problem in problems:
            if not (self._older_senders and is_of_service(problem)):
                yield problem
            elif problem.election not in elections:
                elections.add(problem.election)
                yield for_all_services(problem)

    def migrate(self, alert: Alert, find: AlertLookup, now_ms: int) -> Iterator[Alert]:
        """Yield the writes that move a service's open alert, with its deliveries, to the key in use."""
        problem = for_all_services(alert.problem) if self._older_senders else for_one_service(alert.problem)
        if problem.key == alert.problem.key:
            return
        target = find(problem)
        if target is None or target.is_closed:
            yield replace(alert, problem=problem)
        elif target.problem.subject != problem.subject:
            return  # the election's alert is about another service, so this one needs its own recovery
        yield alert.closed_silently(now_ms)
