"""After a freeze or a step of the wall clock, an agent trusts neither its lease nor a waiting call."""

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES, end_causes, leaderships, metric, remaining_s

TWO_YEARS_S = 2 * 365 * 24 * 3600


def test_each_clock_step_costs_exactly_one_term(cluster):
    """Chrony may step the clock like this after a boot. A step in either direction may hide a freeze."""
    cluster.start(names=ONE_NODE)
    leader = cluster.leader()
    for seconds in (30, -30, 2):
        leader.step_clock(seconds)
        cluster.wait(seconds=20)
    assert end_causes(leader) == ["clock-jumped"] * 3 + [""]
    for leadership, step in zip(leaderships(leader), ["30.0 s ahead", "30.0 s back"], strict=False):
        assert f"the wall clock jumped {step}" in leadership["reason"]
        assert f"the wall clock jumped {step}" in leader.log
    assert "cause=clock-jumped" in leader.log
    assert metric(leader, "leader_leaderships_lost_total", cause="clock-jumped") == 3
    assert metric(leader, "leader_clock_incidents_total", kind="clock-jumped") == 3


def freeze_after_renewal(cluster, leader, seconds):
    """Freeze the leader's agent when its deadline is 9 s away, and let it settle afterwards."""
    cluster.wait_for(lambda: remaining_s(leader) > 8.8, step_s=0.1)
    leader.agent.freeze()
    cluster.wait(seconds=seconds)
    leader.agent.resume()
    cluster.wait(seconds=15)


@pytest.mark.parametrize(("seconds", "subject"), [(7.7, "this agent"), (11, "this node")])
def test_leader_frozen_for_most_of_its_lease_gets_a_new_term(cluster, seconds, subject):
    """It continues before or after its deadline."""
    cluster.start(names=ONE_NODE)
    leader = cluster.leader()
    freeze_after_renewal(cluster, leader, seconds)
    ended, current = leaderships(leader)
    assert (ended["cause"], current["cause"]) == ("frozen", "")
    assert ended["reason"].startswith(subject)
    assert "stalled for" in ended["reason"]


def test_leader_frozen_for_less_than_a_heartbeat_keeps_its_term(cluster):
    """One late heartbeat does no harm."""
    cluster.start(names=ONE_NODE)
    freeze_after_renewal(cluster, cluster.leader(), 2.5)
    assert end_causes(cluster.leader()) == [""]


def test_call_that_waits_through_a_clock_step_neither_repeats_a_run_nor_blocks_the_next(cluster):
    """The follower is two years ahead, is corrected while its call waits, and then becomes the leader."""
    call = "leader once backup --gap 45s --wait 35s -- backup"
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.step_clock(TWO_YEARS_S)
    follower.restart_agent()
    leader.output_of(call)

    # Without a step, the call is reported as missed, and the error names the clock.
    missed = follower.run(call.replace("35s", "5s"))
    assert (missed.result, "clock" in missed.output) == (75, True)

    waiting = follower.begin(call)
    cluster.wait(seconds=1)
    follower.step_clock(-TWO_YEARS_S)
    leader.stop_agent()
    assert cluster.wait_for_process(waiting).result == 75
    assert "clock was stepped" in waiting.output
    cluster.wait_until("01:56:30")
    follower.output_of(call)
    assert cluster.job("backup").nodes == [leader.name, follower.name]
