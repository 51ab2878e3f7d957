"""The agents record who led when and why it ended, and agree on it."""

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES, end_causes, leaderships


@pytest.mark.stage("everyday", feature="leadership_history")
def test_history_distinguishes_stop_from_crash_and_survives_a_restart(cluster):
    """A stop is "released" and a crash is "expired". The gap is the time without a leader."""
    cluster.start(names=TWO_NODES)
    first, (second,) = cluster.leader(), cluster.followers()
    first.restart_agent()
    cluster.wait(seconds=15)
    second.agent.kill()
    cluster.wait(seconds=15)
    second.start_agent()
    cluster.wait(seconds=5)
    for machine in cluster.machines:
        ends = [(leadership["node"], leadership["cause"]) for leadership in leaderships(machine)]
        assert ends == [(first.name, "released"), (second.name, "expired"), (first.name, "")]
    assert leaderships(first)[1]["gap_ms"] > 5000
    assert f"{second} leads" in first.log
    assert "leader-changed" not in first.log

    heading, *rows = first.output_of("leader history").splitlines()
    assert " ".join(heading.split()) == "ELECTION NODE BEGAN LASTED ENDED BY GAP TERM REASON"
    assert len(rows) >= 3
    assert first.output_of("leader history --limit 1").count("default") == 1


def test_frozen_leader_reports_its_stall_to_all_nodes(cluster):
    """The other node first records an expiry, and then adopts the leader's more precise cause."""
    cluster.start(names=TWO_NODES)
    leader, (other,) = cluster.leader(), cluster.followers()
    leader.agent.freeze()
    cluster.wait(seconds=15)
    assert end_causes(other) == ["expired", ""]
    leader.agent.resume()
    cluster.wait(seconds=10)
    assert end_causes(leader) == end_causes(other) == ["frozen", ""]
    assert "stalled for" in leaderships(other)[0]["reason"]
    frozen, following = leaderships(leader)
    assert frozen["ended"] <= following["began"]
    assert "this agent stalled for" in leader.log
    assert "stalled for" in leader.output_of("leader history").partition("INCIDENT")[2]


@pytest.mark.stage("everyday", feature="leadership_history")
def test_follower_outage_ends_the_leadership_neither_really_nor_in_its_history(cluster):
    """The leadership is "unseen" during a partition, and "expired" only after the leader really dies."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.cut_links()
    cluster.wait(seconds=25)
    assert (end_causes(follower), follower.get("/v1/status")["tolerates"]) == (["unseen"], -1)
    assert follower.run("leader is-leader").result == 1
    follower.repair_links()
    cluster.wait(seconds=15)
    assert (end_causes(follower), follower.get("/v1/status")["tolerates"]) == ([""], 1)
    follower.restart_agent()
    cluster.wait(seconds=15)
    assert end_causes(follower) == end_causes(leader) == [""]
    leader.agent.kill()
    cluster.wait(seconds=15)
    assert end_causes(follower) == ["expired", ""]
    assert leaderships(follower)[0]["gap_ms"] > 5000


def time_of(timestamp: str) -> str:
    """Return the time of day of a history entry's timestamp."""
    return timestamp[11:19]


@pytest.mark.parametrize("asked", ["old leader", "control"])
def test_history_does_not_show_a_dead_node_as_the_leader(cluster, asked):
    """After its boot, the old leader does not count its downtime as part of its leadership."""
    cluster.start("0 2 * * * root leader is-leader && invoices\n", TWO_NODES)
    old, (new,) = cluster.leader(), cluster.followers()
    cluster.wait_until("01:59:58")
    old.power_off()
    cluster.wait_until("02:05")
    old.boot()
    cluster.wait(seconds=30)
    second, first = (new if asked == "control" else old).get("/v1/history")["leaderships"]
    assert first["ended"] <= second["began"]
    assert "01:59:00" <= time_of(first["ended"]) <= "01:59:58"


@pytest.mark.parametrize("has_later_leader", [True, False])
def test_power_cut_of_all_nodes_does_not_count_as_leading(cluster, has_later_leader):
    """The follower was down as well. Without a majority of the servers, no later leader ends the entry."""
    cluster.start(names=TWO_NODES)
    cluster.wait_until("01:58:30")
    for machine in cluster.machines:
        machine.power_off()
    cluster.wait_until("02:38")
    for machine in cluster.machines:
        if not has_later_leader:
            machine.cut_links()
        machine.boot()
    assert all(leaderships(machine)[0]["lasted_ms"] < 5 * 60_000 for machine in cluster.machines)
    cluster.wait(seconds=40)
    for machine in cluster.machines:
        first, *later = leaderships(machine)
        assert "01:57:50" <= time_of(first["ended"]) <= "01:58:30"
        assert (first["gap_ms"], len(later)) == (None, has_later_leader)


def test_record_of_a_dead_leader_does_not_extend_its_leadership(cluster):
    """Both agents are killed. The follower returns to a record that still names the old leader."""
    cluster.start(names=TWO_NODES)
    (follower,) = cluster.followers()
    cluster.wait_until("01:58:30")
    for machine in cluster.machines:
        machine.agent.kill()
    cluster.wait_until("02:10")
    follower.start_agent()
    cluster.wait_for(follower.leads)
    first, _ = leaderships(follower)
    assert "01:57:50" <= time_of(first["ended"]) <= "01:58:30"


def test_lease_that_runs_out_just_after_a_followers_start_is_expired(cluster):
    """The follower sees no renewal, so the gap is unknown. It does see that nobody releases the lease."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.agent.kill()
    leader.agent.kill()
    follower.start_agent()
    cluster.wait_for(follower.leads)
    assert end_causes(follower) == ["expired", ""]
    assert leaderships(follower)[0]["gap_ms"] is None


def test_term_that_is_resumed_after_a_long_downtime_gets_a_second_entry(cluster):
    """No node took over, since the other one is paused. A quick restart adds no entry."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.pause("1h")
    cluster.wait_until("01:58:30")
    leader.agent.kill()
    cluster.wait_until("02:02")
    leader.start_agent()
    cluster.wait_until("02:03:58")
    leader.agent.kill()
    cluster.wait(seconds=1)
    leader.start_agent()
    cluster.wait(seconds=15)
    for machine in cluster.machines:
        first, second = leaderships(machine)
        assert (first["term"], first["cause"], second["cause"]) == (second["term"], "expired", "")
        assert "01:58:00" <= time_of(first["ended"]) <= "01:58:30"
        assert "02:02:00" <= time_of(second["began"]) <= "02:02:10"


def test_history_rejects_unknown_election_and_invalid_limit(cluster):
    """Each exits with 2 and one error line."""
    cluster.start(names=ONE_NODE)
    for arguments, error in {
        "reprots": "there is no election 'reprots'; there is: default",
        "--limit -1": "--limit is '-1': use a number of lines, or 0 for all",
        "--limit many": "--limit is 'many': use a number of lines, or 0 for all",
    }.items():
        refused = cluster.leader().run(f"leader history {arguments}")
        assert (refused.result, refused.stderr.getvalue()) == (2, f"leader: {error}\n")


def test_terminal_counts_the_leaderships_beyond_the_limit(cluster):
    """A pipe gets only the table."""
    cluster.start()
    cluster.leader().output_of("leader step-down")
    cluster.wait(seconds=15)
    node = cluster.leader()
    assert node.terminal_output("leader history --limit 1").endswith("and 1 more: --limit 0 shows all\n")
    assert "more" not in node.terminal_output("leader history --limit 2")
    assert "more" not in node.output_of("leader history --limit 1")
