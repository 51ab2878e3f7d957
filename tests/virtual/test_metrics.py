"""`/metrics` follows the cluster's state. `integration/test_metrics.py` checks the format."""

import pytest

from tests.virtual.agent_views import TWO_NODES, metric, metric_values, term_of

pytestmark = pytest.mark.stage("everyday", feature="metrics")


def test_metrics_show_role_term_and_quorum_and_a_server_outage(cluster):
    """Only the leader has remaining lease time. Both nodes see the same term and votes."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    assert [metric(each, "leader_is_leader", election="default") for each in (leader, follower)] == [1, 0]
    assert 0 < metric(leader, "leader_lease_remaining_seconds") <= 9
    assert metric(follower, "leader_lease_remaining_seconds") == 0
    expected = {"term": term_of(leader), "election_has_leader": 1, "votes": 3, "tolerated_failures": 1}
    expected |= {"nodes": 2, "ready": 1, "fit": 1, "paused": 0}
    for machine in cluster.machines:
        assert {name: metric(machine, f"leader_{name}") for name in expected} == expected
        assert metric(machine, "leader_build_info", node=machine.name, cluster="test") == 1
        assert [count > 1 for count in metric_values(machine, "leader_round_trip_seconds_count")] == [
            True
        ] * 3

    cluster.servers[0].kill()
    cluster.wait(seconds=15)
    assert metric(leader, "leader_tolerated_failures") == 0
    assert metric_values(leader, "leader_instance_up") == [0, 1, 1]
    assert sum(metric_values(leader, "leader_instance_errors_total")) > 0


def test_leaderships_are_counted_by_cause_and_runs_by_result(cluster):
    """A counter that has not yet counted is exported as 0."""
    cluster.start(names=TWO_NODES)
    old, (new,) = cluster.leader(), cluster.followers()
    old.agent.freeze()
    cluster.wait(seconds=15)
    old.agent.resume()
    assert metric(new, "leader_leaderships_gained_total") == 1
    assert metric(old, "leader_leaderships_lost_total", cause="frozen") == 1
    assert metric(old, "leader_leaderships_lost_total", cause="quorum-lost") == 0

    new.output_of("leader once sync -- true")
    assert metric(new, "leader_job_runs_total", leader_job="sync", result="done") == 1
    assert metric(new, "leader_job_runs_total", leader_job="sync", result="missed") == 0
    assert metric(new, "leader_job_in_trouble", leader_job="sync") == 0
    new.run("leader once sync --gap 0s -- false")
    assert metric(new, "leader_job_in_trouble", leader_job="sync") == 1
