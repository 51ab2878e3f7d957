"""The Prometheus metrics for an agent's state and counters."""

from collections import Counter

from prometheus_client.parser import text_string_to_metric_families

from leader.agent.counters import AgentEventCounters
from leader.http_server.http import HttpRequest
from tests.unit.api.fakes import FakeSource, respond

Samples = dict[tuple[str, tuple[tuple[str, str], ...]], float]


def samples(source: FakeSource) -> Samples:
    """Return every sample by its name and labels."""
    response = respond(source, HttpRequest("GET", "/metrics"))
    assert response.status == 200
    return {
        (sample.name, tuple(sorted(sample.labels.items()))): sample.value
        for metric in text_string_to_metric_families(response.body.decode())
        for sample in metric.samples
    }


def test_election_counters_are_exported_at_zero_from_start() -> None:
    """An increase is visible only from an earlier sample. The number of series stays constant."""
    values = samples(FakeSource())
    assert values["leader_leaderships_gained_total", (("election", "reports"),)] == 0
    assert values["leader_leaderships_lost_total", (("cause", "unfit"), ("election", "reports"))] == 0
    assert values["leader_clock_incidents_total", (("kind", "frozen"),)] == 0


def test_counters_are_exported_with_their_labels() -> None:
    """The labels are election and cause, job and result, or kind."""
    counted = AgentEventCounters(
        gained=Counter({"default": 3}),
        lost=Counter({("default", "paused"): 2}),
        incidents=Counter({"frozen": 1}),
    )
    values = samples(FakeSource(counted=counted, run_counts={("report", "missed"): 4}))
    assert values["leader_leaderships_gained_total", (("election", "default"),)] == 3
    assert values["leader_leaderships_lost_total", (("cause", "paused"), ("election", "default"))] == 2
    assert values["leader_clock_incidents_total", (("kind", "frozen"),)] == 1
    assert values["leader_job_runs_total", (("leader_job", "report"), ("result", "missed"))] == 4


def test_ready_metric_matches_readyz() -> None:
    """Both use the same source."""
    assert samples(FakeSource())["leader_ready", ()] == 1
    assert samples(FakeSource(reasons=["no majority"]))["leader_ready", ()] == 0


def test_metrics_avoid_labels_reserved_by_prometheus() -> None:
    """Prometheus would rename them to `exported_…` at each scrape."""
    names = {name for (_, labels) in samples(FakeSource()) for name, _ in labels}
    assert not names & {"job", "instance"}
