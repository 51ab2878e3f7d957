"""`/metrics` of real agents, and the Prometheus rules and Grafana dashboard in `examples/`."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from prometheus_client.metrics_core import Metric
from prometheus_client.parser import text_string_to_metric_families

from leader.base.clock import now_ns
from leader.demo.local_servers import LocalRedisServers
from tests.integration.long_leases import seed_released_lease
from tests.support.agents import PROJECT, Cluster, Node, Settings, short_directory
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, until
from tests.support.unix import UnixConnection

pytestmark = pytest.mark.xdist_group("metrics")
LEASE_S = 5
PROMETHEUS = PROJECT / "examples" / "prometheus"
DASHBOARD = PROJECT / "examples" / "grafana" / "leader.json"
PROMETHEUS_METRICS = {"up"}
"""Metrics that Prometheus itself adds."""


@pytest.fixture(scope="module")
def shared_cluster(quorum: LocalRedisServers) -> Iterator[Cluster]:
    """Run three agents whose term survives a stall of a second."""
    seed_released_lease(quorum)
    settings = Settings(quorum.urls, f"{LEASE_S}s")
    with short_directory() as directory, Cluster(directory, settings, quorum=quorum) as cluster:
        yield cluster


def scrape(node: Node, method: str = "GET") -> str:
    """Return the agent's response to a scrape."""
    connection = UnixConnection(str(node.socket), now_ns() + int(WAIT_TIMEOUT_S * NS_PER_S))
    try:
        connection.request(method, "/metrics")
        response = connection.getresponse()
        assert response.status == 200
        assert response.getheader("Content-Type") == "text/plain; version=0.0.4; charset=utf-8"
        return response.read().decode()
    finally:
        connection.close()


def metrics(node: Node) -> dict[str, Metric]:
    """Return the parsed metrics by name."""
    return {metric.name: metric for metric in text_string_to_metric_families(scrape(node))}


def value(node: Node, name: str, /, **labels: str) -> float:
    """Return the value of the only sample with this name and these labels."""
    samples = [
        sample.value
        for metric in metrics(node).values()
        for sample in metric.samples
        if sample.name == name and labels.items() <= sample.labels.items()
    ]
    assert len(samples) == 1, (name, labels, samples)
    return float(samples[0])


def promtool(*arguments: str, given: str = "") -> subprocess.CompletedProcess[str]:
    """Run promtool, with `given` as its input."""
    return subprocess.run(["promtool", *arguments], input=given, capture_output=True, text=True, check=False)


def test_metrics_show_role_term_and_quorum_on_leader_and_follower(cluster: Cluster) -> None:
    """Only the leader has remaining lease time. Both see the same term and votes."""
    leader = cluster.settle()
    standby = cluster.others(leader)[0]
    assert [value(node, "leader_is_leader", election="default") for node in (leader, standby)] == [1, 0]
    terms = {value(node, "leader_term", election="default") for node in (leader, standby)}
    assert len(terms) == 1
    assert 0 < value(leader, "leader_lease_remaining_seconds", election="default") <= LEASE_S
    assert value(standby, "leader_lease_remaining_seconds", election="default") == 0
    for node in (leader, standby):
        assert value(node, "leader_election_has_leader", election="default") == 1
        until(lambda node=node: value(node, "leader_votes", election="default") == 3, "all servers vote")
        until(lambda node=node: value(node, "leader_tolerated_failures") == 1, "one server may fail")
        assert value(node, "leader_nodes") == 3
        assert value(node, "leader_ready") == value(node, "leader_fit") == 1
        assert value(node, "leader_paused") == 0
        assert value(node, "process_resident_memory_bytes") > 1e6
        assert value(node, "process_cpu_seconds_total") > 0
        assert value(node, "leader_build_info", node=node.name, cluster="test") == 1


def test_transitions_round_trips_and_job_runs_are_counted(cluster: Cluster) -> None:
    """A lost leadership is counted by cause, and a run by result."""
    old = cluster.settle()
    assert value(old, "leader_leaderships_lost_total", election="default", cause="quorum-lost") == 0
    with old.paused():
        new = cluster.wait_for_leader(other_than=old)
        assert value(new, "leader_leaderships_gained_total", election="default") >= 1
        assert new.run("once", "counted", "--", "true").code == 0
        until(
            lambda: value(new, "leader_job_runs_total", leader_job="counted", result="done") == 1,
            "the run is counted",
        )
        assert value(new, "leader_job_runs_total", leader_job="counted", result="missed") == 0
        assert value(new, "leader_job_in_trouble", leader_job="counted") == 0
        assert new.run("once", "counted", "--gap", "0s", "--", "false").code == 1
        until(lambda: value(new, "leader_job_in_trouble", leader_job="counted") == 1, "the job is in trouble")
    lost = until(
        lambda: {
            sample.labels["cause"]
            for sample in metrics(old)["leader_leaderships_lost"].samples
            if sample.value
        },
        "the frozen node counts its lost leadership",
    )
    assert lost <= {"frozen", "quorum-lost", "clock-jumped"}
    trips = metrics(new)["leader_round_trip_seconds"].samples
    counts = [sample.value for sample in trips if sample.name.endswith("_count")]
    assert len(counts) == 3
    assert min(counts) > 1


def test_head_request_for_metrics_has_no_body(cluster: Cluster) -> None:
    """As with every other route."""
    assert scrape(cluster.settle(), "HEAD") == ""


@pytest.mark.needs("promtool")
def test_metrics_pass_promtool_check(cluster: Cluster) -> None:
    """It checks names, units and help texts."""
    checked = promtool("check", "metrics", given=scrape(cluster.settle()))
    assert (checked.returncode, checked.stdout, checked.stderr) == (0, "", "")


@pytest.mark.needs("promtool")
@pytest.mark.timeout(300)  # 7 s of pure computation, on cores that all other tests share
def test_alert_rules_are_valid_and_pass_their_promtool_tests() -> None:
    """Each alert has a case in which it fires, and one in which it does not."""
    rules, tests = PROMETHEUS / "alerts.yml", PROMETHEUS / "alerts_test.yml"
    checked, tested = promtool("check", "rules", str(rules)), promtool("test", "rules", str(tests))
    assert checked.returncode == 0, checked.stderr
    assert tested.returncode == 0, tested.stdout + tested.stderr
    alerts = set(re.findall(r"- alert: (\w+)", rules.read_text()))
    for alert in alerts:
        cases = re.findall(rf"alertname: {alert}\n +exp_alerts:( \[\])?", tests.read_text())
        assert set(cases) == {"", " []"}, alert


def expressions() -> Iterator[str]:
    """Yield every query of the rules and the dashboard."""
    text = (PROMETHEUS / "alerts.yml").read_text()
    found = re.findall(r"expr: (?:\|\n((?: {10}.*\n)+)|(.*\n))", text)
    yield from (block or line for block, line in found)
    for panel in json.loads(DASHBOARD.read_text())["panels"]:
        yield from (target["expr"] for target in panel["targets"])


@pytest.mark.needs("promtool")
def test_example_queries_are_valid_promql(tmp_path: Path) -> None:
    """This covers the dashboard and the alert rules."""
    queries = [query.replace("$cluster", "prod") for query in expressions()]
    rules = [{"record": f"query:{number}", "expr": query} for number, query in enumerate(queries)]
    file = tmp_path / "queries.json"
    file.write_text(json.dumps({"groups": [{"name": "queries", "rules": rules}]}))  # JSON is YAML
    checked = promtool("check", "rules", str(file))
    assert checked.returncode == 0, checked.stderr
    assert f"{len(queries)} rules found" in checked.stdout


def test_every_metric_used_by_the_examples_exists(cluster: Cluster) -> None:
    """The rules and the dashboard query only metrics that an agent exports."""
    leader = cluster.settle()
    assert leader.run("once", "named", "--", "true").code == 0
    told = {
        name
        for metric in metrics(leader).values()
        for name in (metric.name, f"{metric.name}_total", *(sample.name for sample in metric.samples))
    }
    asked = {name for text in expressions() for name in re.findall(r"\b(?:leader|process)_\w+|\bup\b", text)}
    assert len(asked) > 15
    labels = {"leader_job"}
    assert asked - labels <= told | PROMETHEUS_METRICS


def test_server_outage_shows_in_up_error_and_tolerance_metrics(cluster: Cluster) -> None:
    """One more failure would cost the majority."""
    assert cluster.quorum is not None
    leader = cluster.settle()
    cluster.quorum.kill(0)
    until(lambda: value(leader, "leader_tolerated_failures") == 0, "the outage is reported")
    until(
        lambda: sorted(sample.value for sample in metrics(leader)["leader_instance_up"].samples) == [0, 1, 1],
        "exactly one server is down",
    )
    assert sum(sample.value for sample in metrics(leader)["leader_instance_errors"].samples) > 0
