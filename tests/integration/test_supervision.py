"""Exceptions planted in the features of real agents: each stops only its feature."""

import json
import secrets
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from leader.api.transport import send_request
from leader.base.clock import MINUTE_NS, now_ns
from leader.demo.local_servers import LocalRedisServers
from tests.integration.long_leases import seed_released_lease
from tests.support.agents import Cluster, Node, Settings, short_directory, term_of
from tests.support.feature_faults import FAULTS, planted, start_with_faults
from tests.support.job_api import operate, request, run_job, status_of
from tests.support.polling import until
from tests.support.schemas import check

pytestmark = pytest.mark.timeout(300)

ROUTES = {
    "alerts": "/v1/problems",
    "inventory": "/v1/inventory",
    "cron_failover": "/v1/uncertain-runs",
    "leadership_history": "/v1/history",
    "job_history": "/v1/jobs",
    "safeguards": "/v1/safeguards",
    "catch_up": "/v1/catch-up",
    "metrics": "/metrics",
    "page": "/",
}
START_FAULTS = [fault for fault in FAULTS if fault.endswith(".start")]
QUICK_FAULT = "alerts.task"
DISABLED_JOB = "disabled"
GAP_MS = 60_000
POLL_S = 0.3


@pytest.fixture(scope="module")
def shared_cluster(quorum: LocalRedisServers) -> Iterator[Cluster]:
    """Run three agents with plantable faults and one disabled job. Each appends its alerts to a file."""
    seed_released_lease(quorum)
    with short_directory() as directory:
        command = f'echo "$LEADER_NODE: $LEADER_TEXT" >> {directory}/alerts'
        settings = Settings(quorum.urls, "5s", more=f"[jobs]\non_trouble = {json.dumps([command])}\n")
        with Cluster(directory, settings, "", quorum) as cluster:
            for name in "abc":
                start_with_faults(cluster.add(name))
            leader = cluster.settle()
            run_job(leader, DISABLED_JOB)
            operate(leader, DISABLED_JOB, "disable")
            yield cluster


def failed_features(node: Node) -> set[str]:
    """Return the features that a node reports as down."""
    return {entry["name"] for entry in request(node, "/v1/features")[1]["features"] if not entry["up"]}


def call_on_all_nodes(cluster: Cluster, job: str) -> list[str]:
    """Call a job on all nodes at once, as cron does, and return the decisions."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(lambda node: run_job(node, job, gap_ms=GAP_MS), cluster.nodes.values()))


def wait_for_state(cluster: Cluster, feature: str, *, is_down: bool) -> None:
    """Cause calls, runs, events and requests until the feature has this state on all nodes."""

    def has_state() -> bool:
        call_on_all_nodes(cluster, f"trigger-{secrets.token_hex(4)}")
        for node in cluster.nodes.values():
            request(node, f"/v1/jobs/{DISABLED_JOB}/clear", {})  # publishes an event
            # A feature counts as down until its failed call succeeds, so repeat all the test's requests.
            for path in (ROUTES.get(feature, "/livez"), "/v1/status", "/v1/problems", "/metrics"):
                node.get(path)
        failed = [failed_features(node) for node in cluster.nodes.values()]
        return all(feature in names for names in failed) if is_down else not any(failed)

    until(has_state, f"{feature} is {'down' if is_down else 'up'} on all nodes", 60, poll_s=POLL_S)


def wait_for_logged_recovery(node: Node, feature: str, log_start: int) -> None:
    """Wait for the recovery's log line, which the next test could otherwise mistake for its own."""
    until(lambda: f"{feature} has recovered" in node.log()[log_start:], f"{node} logs the recovery")


def scrape(node: Node) -> str:
    """Return a node's metrics."""
    return send_request(str(node.socket), "/metrics", now_ns() + MINUTE_NS)[1].decode()


@pytest.mark.parametrize(
    "fault",
    [
        pytest.param(fault, marks=() if fault == QUICK_FAULT else pytest.mark.slow)
        for fault in FAULTS
        if not fault.startswith("core.")
    ],
)
def test_fault_on_all_nodes_stops_only_its_feature(cluster: Cluster, fault: str) -> None:
    """The term stays, jobs and vetoes work, the failure is reported, and the feature recovers."""
    feature, nodes, leader = fault.partition(".")[0], list(cluster.nodes.values()), cluster.wait_for_leader()
    term, log_start = term_of(leader), len(leader.log())
    with planted(fault, *nodes):
        if fault in START_FAULTS:
            # Another fault of the feature causes the restart, which then fails.
            trigger = [name for name in FAULTS if name.startswith(f"{feature}.")][-1]
            with planted(trigger, *nodes):
                wait_for_state(cluster, feature, is_down=True)
                for node in nodes:
                    node.wait_for_log(f"planted fault {fault}")
            assert feature not in ROUTES or leader.get(ROUTES[feature]) == 503
        else:
            wait_for_state(cluster, feature, is_down=True)
        assert call_on_all_nodes(cluster, f"due-{fault}").count("yours") == 1
        # Without a gap, the job's earlier run cannot be the reason for the refusal.
        assert run_job(leader, DISABLED_JOB, gap_ms=0) != "yours"
        health = leader.run("health").output
        assert health.startswith("LEADER WARNING")
        assert feature in health.partition(f"features are down on {leader}: ")[2]
        assert feature == "metrics" or f'leader_feature_up{{feature="{feature}"}} 0' in scrape(leader)
        assert f"{feature} has recovered" not in leader.log()[log_start:]
    wait_for_state(cluster, feature, is_down=False)
    wait_for_logged_recovery(leader, feature, log_start)
    assert f'leader_feature_up{{feature="{feature}"}} 1' in scrape(leader)
    assert status_of(leader, DISABLED_JOB)["runs"][0]["state"] == "disabled"
    assert (cluster.leader(), term_of(leader)) == (leader, term)
    assert leader.log().count(f"PlantedError: planted fault {fault}") == 1


def test_other_node_sends_alert_while_alerts_are_down_on_leader(cluster: Cluster) -> None:
    """The leader would normally be the sender."""
    leader, alerts = cluster.wait_for_leader(), cluster.directory / "alerts"
    log_start = len(leader.log())
    with planted("alerts.task", leader):
        until(lambda: "alerts" in failed_features(leader), "the leader's alerts are down")
        check(request(leader, "/v1/features")[1], "features")
        assert run_job(leader, "backup", 3, gap_ms=GAP_MS) == "yours"
        lines = until(
            lambda: [line for line in alerts.read_text().splitlines() if "backup failed" in line],
            "the alert arrives",
        )
    assert lines[0].partition(":")[0] in {node.name for node in cluster.others(leader)}
    operate(leader, "backup", "clear")
    until(lambda: not failed_features(leader), "the leader's alerts recover")
    wait_for_logged_recovery(leader, "alerts", log_start)


@pytest.mark.slow
def test_commands_work_on_agent_whose_features_failed_to_start(cluster: Cluster) -> None:
    """The faults exist from the start of the process."""
    node = cluster.others(cluster.wait_for_leader())[0]
    with ExitStack() as faults:
        for fault in START_FAULTS:
            faults.enter_context(planted(fault, node))
        node.reload()
        assert failed_features(node) == {fault.partition(".")[0] for fault in START_FAULTS}
        leader = cluster.settle()
        until(lambda: leader.run("step-down", "--to", node.name).code == 0, "the leader steps down")
        until(node.leads, f"{node} leads")
        assert node.run("is-leader").code == 0
        assert "it ran" in node.run("once", "greeting", "--", "echo", "it ran").output
        assert node.run("job", "disable", "greeting").code == 0
        status = node.run("status", "--timeout", "10s")
        assert (status.code, "features are down" in status.output) == (0, True)
        assert node.get("/") == 200
        assert node.run("step-down", "--force").code == 0
        assert node.stop() == 0
    start_with_faults(node)


def test_fault_in_core_task_exits_agent(cluster: Cluster) -> None:
    """Vetoes depend on the cleanup of job histories, so the agent must not continue without it."""
    node = cluster.others(cluster.wait_for_leader())[0]
    with planted("core.task", node):
        assert node.wait() != 0
    assert "planted fault core.task" in node.log()
    start_with_faults(node)  # the next test's fixture would start an ordinary agent
