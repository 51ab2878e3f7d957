"""The `/metrics` route, rendered on each scrape from the agent's state and counters.

Names and units follow Prometheus conventions. There is no global registry.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import field

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4
from prometheus_client.metrics_core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector

from leader.agent.counters import INCIDENTS, AgentMetricCounters
from leader.alerts.problems import EVENT_KINDS, FAILURE_KINDS, Problem, ProblemKind
from leader.base.clock import SECOND_MS
from leader.base.immutable import immutable
from leader.base.snapshot import ClusterStatusView, ElectionView, RedisServerView
from leader.election.rules.events import LeadershipEndCause
from leader.job_history.status import JobStatus
from leader.server.http import HttpResponse
from leader.server.router import FeatureRoutes

INSTANCE, JOB = "redis_instance", "leader_job"
"""Label names; Prometheus reserves `instance` and `job`."""


@immutable
class MetricsSnapshot:
    """The agent's state at the time of a scrape."""

    view: ClusterStatusView
    is_ready: bool
    counters: AgentMetricCounters
    problems: Sequence[Problem] | None
    """None while the alerts are down or the job history is loading."""
    jobs: Sequence[JobStatus]
    features: Mapping[str, bool] = field(default_factory=dict)
    """Whether each supervised feature is up, by name."""


def register_metrics_route(routes: FeatureRoutes, take_snapshot: Callable[[], MetricsSnapshot]) -> None:
    """Register `/metrics`, which calls `take_snapshot` for each scrape."""
    routes.get("/metrics", lambda _request: _scrape_response(take_snapshot()))


def _scrape_response(snapshot: MetricsSnapshot) -> HttpResponse:
    """Build the response to a Prometheus scrape."""
    registry = CollectorRegistry()
    registry.register(ProcessCollector(registry=None))
    registry.register(AgentMetricsCollector(snapshot))
    return HttpResponse(200, generate_latest(registry), content_type=CONTENT_TYPE_PLAIN_0_0_4)


class AgentMetricsCollector(Collector):
    """Prometheus collector for one scrape of the agent."""

    def __init__(self, snapshot: MetricsSnapshot) -> None:
        self._snapshot = snapshot

    def describe(self) -> list[Metric]:
        """Return no metric descriptions, so that the Prometheus registry skips its duplicate name check.

        The check is unnecessary because each scrape uses a new registry.
        """
        return []

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics except the process metrics."""
        snapshot = self._snapshot
        view, counters = snapshot.view, snapshot.counters
        yield from _agent(view, ready=snapshot.is_ready)
        yield from _elections(view)
        yield from _transitions(view, counters)
        yield from _instances(view.instances, counters)
        yield _features(snapshot.features)
        yield _job_runs(counters)
        # Unknown problems are left out, because zeros would look like a recovery.
        if snapshot.problems is not None:
            yield _problems(snapshot.problems)
            yield _jobs_in_trouble(view, snapshot.problems)
        yield from _job_status(snapshot.jobs)
        yield _counter(
            "leader_clock_incidents_total",
            "How often the agent stalled, or the wall clock jumped, by kind.",
            "kind",
            dict.fromkeys(INCIDENTS, 0) | dict(counters.incidents),
        )


def _agent(view: ClusterStatusView, *, ready: bool) -> Iterator[Metric]:
    about = {"version": view.version, "cluster": view.cluster, "node": view.node}
    info = GaugeMetricFamily(
        "leader_build_info", "Version, cluster and node of the agent.", labels=list(about)
    )
    info.add_metric(list(about.values()), 1)
    yield info
    yield GaugeMetricFamily(
        "leader_ready", "1 if a majority of the instances answers and accepts the configuration.", ready
    )
    yield GaugeMetricFamily("leader_paused", "1 if this node is paused.", view.pause is not None)
    yield GaugeMetricFamily("leader_fit", "1 if this node is fit to lead.", not view.unfit)
    yield GaugeMetricFamily(
        "leader_lease_duration_seconds", "The lease's duration.", view.lease_ms / SECOND_MS
    )
    yield GaugeMetricFamily("leader_nodes", "Nodes in the registry, as this node sees it.", len(view.nodes))
    yield GaugeMetricFamily(
        "leader_tolerated_failures",
        "How many more instances may fail before nobody can lead; -1 if there is no majority.",
        view.tolerates,
    )


def _elections(view: ClusterStatusView) -> Iterator[Metric]:
    yield _by_election("leader_is_leader", "1 if this node leads.", view, lambda e: e.remaining_ms > 0)
    yield _by_election(
        "leader_election_has_leader", "1 if a majority names a leader.", view, lambda e: bool(e.leader)
    )
    yield _by_election("leader_term", "The highest term that this node knows.", view, lambda e: e.term)
    yield _by_election(
        "leader_lease_remaining_seconds",
        "How long this node's lease remains valid; 0 if it does not lead.",
        view,
        lambda e: e.remaining_ms / SECOND_MS,
    )
    yield _by_election(
        "leader_votes",
        "Instances whose record names the present leader.",
        view,
        lambda e: sum(bool(e.leader) and vote.holder == e.leader for vote in e.votes),
    )


def _transitions(view: ClusterStatusView, counters: AgentMetricCounters) -> Iterator[Metric]:
    elections = [election.election for election in view.elections]
    none = dict.fromkeys(elections, 0)
    yield _counter(
        "leader_leaderships_gained_total",
        "How often this node was elected.",
        "election",
        none | dict(counters.gained),
    )
    yield _counter(
        "leader_leaderships_resumed_total",
        "How often a leadership of this node went on after a restart of the agent.",
        "election",
        none | dict(counters.resumed),
    )
    yield _counter(
        "leader_claims_failed_total",
        "How often a claim of this node found no majority.",
        "election",
        none | dict(counters.failed_claims),
    )
    lost = CounterMetricFamily(
        "leader_leaderships_lost_total",
        "How often a leadership of this node has ended, by cause.",
        labels=["election", "cause"],
    )
    for pair in ((election, str(cause)) for election in elections for cause in LeadershipEndCause):
        lost.add_metric(pair, counters.lost.get(pair, 0))
    yield lost


def _instances(instances: tuple[RedisServerView, ...], counters: AgentMetricCounters) -> Iterator[Metric]:
    up = GaugeMetricFamily(
        "leader_instance_up", "1 if the instance votes: it answered within a lease.", labels=[INSTANCE]
    )
    errors = CounterMetricFamily(
        "leader_instance_errors_total", "Calls without a vote, by kind.", labels=[INSTANCE, "kind"]
    )
    trips = HistogramMetricFamily(
        "leader_round_trip_seconds", "How long calls took that renew, claim or watch.", labels=[INSTANCE]
    )
    for instance in instances:
        up.add_metric([instance.name], instance.votes)
        for kind, count in instance.errors.items():
            errors.add_metric([instance.name, kind], count)
        measured = counters.round_trips.get(instance.name)
        if measured is not None:
            bounds = [(str(bound), count) for bound, count in measured.at_most]
            trips.add_metric([instance.name], [*bounds, ("+Inf", measured.count)], measured.total_s)
    yield from (up, errors, trips)


def _problems(problems: Sequence[Problem]) -> Metric:
    metric = GaugeMetricFamily(
        "leader_problems", "Problems that `leader health` lists, by kind.", labels=["kind"]
    )
    for kind in ProblemKind:
        if kind not in EVENT_KINDS:
            metric.add_metric([kind], sum(problem.kind == kind for problem in problems))
    return metric


def _job_status(jobs: Sequence[JobStatus]) -> Iterator[Metric]:
    labels = [JOB, "election"]
    success, duration, next_run, disabled = (
        GaugeMetricFamily(name, about, labels=labels)
        for name, about in (
            ("leader_job_last_success_timestamp_seconds", "When the job's last successful run ended."),
            ("leader_job_last_duration_seconds", "How long the job's last finished run took."),
            ("leader_job_next_run_timestamp_seconds", "When the job is next due."),
            ("leader_job_disabled", "1 if an operator has disabled the job."),
        )
    )
    skipped = CounterMetricFamily(
        "leader_job_skipped_runs_total",
        "Runs skipped because the job was running or disabled.",
        labels=labels,
    )
    for job in (job for job in jobs if not job.removed):
        key, duration_ms = [job.job, job.election], job.last_result.duration_ms if job.last_result else None
        for metric, value in (
            (success, job.last_success_ms),
            (duration, duration_ms),
            (next_run, job.next_run_ms),
        ):
            if value is not None:
                metric.add_metric(key, value / SECOND_MS)
        disabled.add_metric(key, job.disabled is not None)
        skipped.add_metric(key, job.skipped_total)
    yield from (success, duration, next_run, disabled, skipped)


def _job_runs(counters: AgentMetricCounters) -> Metric:
    runs = CounterMetricFamily(
        "leader_job_runs_total",
        "Runs of `leader once` on any node that were reported to this node, by result.",
        labels=[JOB, "result"],
    )
    for (job, result), count in counters.runs.items():
        runs.add_metric([job, result], count)
    return runs


def _jobs_in_trouble(view: ClusterStatusView, problems: Sequence[Problem]) -> Metric:
    trouble = GaugeMetricFamily(
        "leader_job_in_trouble",
        "1 if the last run of a job under `leader once` went wrong.",
        labels=[JOB, "election"],
    )
    failing = {(problem.job, problem.election) for problem in problems if problem.kind in FAILURE_KINDS}
    for key in sorted(failing | {(known.job, known.election) for known in view.jobs}):
        trouble.add_metric(key, key in failing)
    return trouble


def _features(states: Mapping[str, bool]) -> Metric:
    metric = GaugeMetricFamily(
        "leader_feature_up", "0 if the feature has failed and has not recovered yet.", labels=["feature"]
    )
    for name, is_up in states.items():
        metric.add_metric([name], is_up)
    return metric


def _counter(name: str, about: str, label: str, values: Mapping[str, int]) -> Metric:
    metric = CounterMetricFamily(name, about, labels=[label])
    for key, value in values.items():
        metric.add_metric([key], value)
    return metric


def _by_election(
    name: str, about: str, view: ClusterStatusView, value: Callable[[ElectionView], float]
) -> Metric:
    metric = GaugeMetricFamily(name, about, labels=["election"])
    for election in view.elections:
        metric.add_metric([election.election], value(election))
    return metric
