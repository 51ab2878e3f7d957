"""The agents record who led when and why it ended, and agree on it."""

from tests.virtual.agent_views import ONE_NODE, TWO_NODES, end_causes, leaderships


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
    assert "this agent stalled for" in leader.log
    assert "stalled for" in leader.output_of("leader history").partition("INCIDENT")[2]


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
