"""Exceptions that are planted in the features of an agent: each stops only its feature."""

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES, document
from tests.virtual.alerting import expect_after, health, metrics, run_job
from tests.virtual.feature_faults import FAULTS, FeatureFaults

ROUTES = {
    "alerts": "/v1/problems",
    "inventory": "/v1/inventory",
    "leadership_history": "/v1/history",
    "job_history": "/v1/jobs",
    "safeguards": "/v1/safeguards",
    "catch_up": "/v1/catch-up",
    "metrics": "/metrics",
    "page": "/",
}
START_FAULTS = [fault for fault in FAULTS if fault.endswith(".start")]
QUICK_FAULTS = "alerts.task", "cron_failover.callback"
CRONTAB = "* * * * * root leader once sync -- sync\n* * * * * root leader once disabled -- disabled\n"


@pytest.fixture
def faults(monkeypatch) -> FeatureFaults:
    """Make the faults plantable."""
    return FeatureFaults(monkeypatch)


def failed_features(machine) -> set[str]:
    """Return the features that an agent reports as down."""
    return {entry["name"] for entry in document(machine, "features")["features"] if not entry["up"]}


def term(machine) -> int:
    """Return the current term, as an agent knows it."""
    return machine.get("/v1/elections/default/leader")["term"]


def wait_for_feature(cluster, feature, *, is_down) -> None:
    """Cause events and requests until the feature is down on all nodes, or all features are up."""

    def has_state() -> bool:
        for machine in cluster.machines:
            machine.request("/v1/jobs/disabled/clear", {})  # publishes an event
            # A feature counts as down until its failed call succeeds, so repeat all the test's requests.
            for path in (ROUTES.get(feature, "/livez"), "/v1/status", "/v1/problems", "/metrics"):
                machine.request(path)
        failed = [failed_features(machine) for machine in cluster.machines]
        return all(feature in names for names in failed) if is_down else not any(failed)

    cluster.wait_for(has_state, within_s=240, step_s=20)


@pytest.mark.parametrize(
    "fault",
    [
        pytest.param(fault, marks=() if fault in QUICK_FAULTS else pytest.mark.stage("accident"))
        for fault in FAULTS
        if not fault.startswith("core.")
    ],
)
def test_fault_on_all_nodes_stops_only_its_feature(faults, cluster, fault):
    """The term stays, jobs and vetoes work, the failure is reported, and the feature recovers."""
    cluster.start(CRONTAB, TWO_NODES)
    feature, leader = fault.partition(".")[0], cluster.leader()
    first_term = term(leader)
    leader.output_of("leader job disable disabled")
    planted = {fault}
    if fault in START_FAULTS:
        # Another fault of the feature causes the restart, which then fails.
        planted.add([name for name in FAULTS if name.startswith(f"{feature}.")][-1])
    with faults.planted(planted, *cluster.machines):
        wait_for_feature(cluster, feature, is_down=True)
        cluster.wait(minutes=1)
        if fault in START_FAULTS and feature in ROUTES:
            assert leader.request(ROUTES[feature])[0] == 503
        assert health(leader).startswith("LEADER WARNING")
        assert feature in health(leader).partition(f"features are down on {leader}: ")[2]
        assert feature == "metrics" or f'leader_feature_up{{feature="{feature}"}} 0' in metrics(leader)
        assert f"{feature} has recovered" not in leader.log

    wait_for_feature(cluster, feature, is_down=False)
    assert f"{feature} has recovered" in leader.log
    assert f'leader_feature_up{{feature="{feature}"}} 1' in metrics(leader)
    assert leader.log.count(f"PlantedError: planted fault {fault}") == 1
    assert (cluster.leader(), term(leader)) == (leader, first_term)
    cluster.wait_until("02:02:30")
    assert cluster.job("sync").minutes == ["01:56", "01:57", "01:58", "01:59", "02:00", "02:01", "02:02"]
    assert not cluster.job("disabled").starts
    assert leader.get("/v1/job-status/disabled")["jobs"][0]["runs"][0]["state"] == "disabled"


def test_follower_sends_the_alert_while_alerts_are_down_on_the_leader(faults, cluster):
    """It does not wait for a takeover."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    with faults.planted(["alerts.task"], leader):
        cluster.wait_for(lambda: "alerts" in failed_features(leader))
        run_job(leader, "backup", 3)
        (alert,) = expect_after(cluster, 1, "backup failed")
    assert alert.sender == follower.name


@pytest.mark.stage("everyday", feature="supervision")
def test_commands_work_on_an_agent_whose_features_failed_to_start(faults, cluster):
    """The faults exist from the start of the process."""
    cluster.start(names=TWO_NODES)
    leader, (node,) = cluster.leader(), cluster.followers()
    with faults.planted(START_FAULTS, node):
        node.reload_agent()
        assert failed_features(node) == {fault.partition(".")[0] for fault in START_FAULTS}
        cluster.wait(seconds=10)
        leader.output_of(f"leader step-down --to {node}")
        assert node.leads()
        run_job(node, "greeting")
        assert cluster.job("greeting").nodes == [node.name]
        node.output_of("leader job disable greeting")
        assert "features are down" in node.output_of("leader status")
        assert "the jobs cannot be listed" in node.output_of("leader status")
        assert node.request("/")[0] == 200
        node.output_of("leader step-down --force")
        node.stop_agent()


def listed_problems(machine) -> list[tuple[str, str]]:
    """Return the kind and the job of each problem in an agent's verdict."""
    return sorted((each["kind"], each["job"]) for each in machine.get("/v1/verdict")["problems"])


def test_verdict_without_alerts_has_the_same_problems(faults, cluster):
    """A cleared failure stays cleared, and a broken crontab stays listed."""
    cluster.start("* * * * * root leader once pay -- pay\n", TWO_NODES)
    node = cluster.leader()
    run_job(node, "dump", 3)
    run_job(node, "backup", 3)
    node.output_of("leader job clear dump")
    node.write_crontab("* * * * * root leader once bad --gap nonsense -- bad\n", "bad")
    cluster.wait(minutes=2)
    with_alerts = listed_problems(node)
    assert {"crontab", "failed"} <= {kind for kind, _ in with_alerts}
    with faults.planted(["alerts.start"], node):
        node.reload_agent()
        cluster.wait(seconds=40)
        assert listed_problems(node) == sorted([*with_alerts, ("feature-down", "")])


def test_verdict_without_alerts_does_not_list_the_drift_of_a_deploy(faults, cluster):
    """With alerts, it would be listed only after ten minutes."""
    cluster.start("0 3 * * * root leader once pay -- pay\n", TWO_NODES)
    node = cluster.leader()
    node.write_crontab("0 4 * * * root leader once new -- new\n", "new")
    cluster.wait_for(lambda: node.get("/v1/drift")["problems"])
    with faults.planted(["alerts.start"], node):
        node.reload_agent()
        cluster.wait(seconds=40)
        assert listed_problems(node) == [("feature-down", "")]


def test_status_names_the_failed_alerts_when_a_rule_fails_on_the_crontabs(monkeypatch, cluster):
    """The verdict applies the same rules, and must not fail with them."""

    def failing_rule(state):
        assert not state.lines
        return ()

    cluster.start("0 3 * * * root leader once pay -- pay\n", ONE_NODE)
    node = cluster.leader()
    monkeypatch.setattr("leader.problems.problem_rules.drift_problems", failing_rule)
    cluster.wait_for(lambda: "alerts" in failed_features(node))
    assert listed_problems(node) == [("feature-down", "")]
    assert "features are down" in node.output_of("leader status")


def test_fault_in_a_core_task_ends_the_agent(faults, cluster):
    """Vetoes depend on the cleanup of job histories, so the agent must not continue without it."""
    cluster.start(names=ONE_NODE)
    node = cluster.leader()
    with faults.planted(["core.task"], node):
        cluster.wait_for(lambda: not node.agent.is_running)
    assert node.agent.result != 0
    assert "planted fault core.task" in node.agent.output
