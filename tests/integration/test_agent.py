"""Three agent processes on three real servers: election, failover and shutdown."""

import signal
import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from leader.base.clock import now_ns
from leader.election.rules import successors
from tests.integration.long_leases import long_lease_cluster, unstarted_cluster
from tests.support.agents import Cluster, Node, hung, term_of
from tests.support.notices import LeaseSubscriber
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, always, until
from tests.support.redis_servers import RedisServers
from tests.support.watch import LeaderMonitor

pytestmark = [
    pytest.mark.stage("everyday"),
    pytest.mark.xdist_group("agent"),
    pytest.mark.timeout(240),  # they wait, so they start first
]
LEASE_S = 10
"""Outlasts a stall, and is shorter than `LONG_LEASE_S` because many of these tests wait for it to expire."""
HEARTBEAT_S = LEASE_S / 3
LEASE_VALIDITY_S = LEASE_S * 0.9


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Run three new agents."""
    with long_lease_cluster("abc", LEASE_S) as cluster:
        yield cluster


@pytest.fixture
def quorum(cluster: Cluster) -> RedisServers:
    """Return the cluster's servers."""
    return cluster.quorum


def holder_for(node: Node) -> str:
    """Return the leader's name as known to this node."""
    answer = node.leadership(timeout_s=WAIT_TIMEOUT_S)
    assert answer is not None
    return answer.holder


def test_exactly_one_node_leads_and_all_nodes_agree(cluster: Cluster) -> None:
    """All nodes report the same leader and term."""
    leader = cluster.settle()
    with LeaderMonitor(cluster.nodes.values()) as watch:
        until(lambda: len(watch.claims) > 10, "the leader confirms its leadership several times")
    assert watch.leaders() == [leader.name]
    answers = [node.leadership(timeout_s=WAIT_TIMEOUT_S) for node in cluster.nodes.values()]
    assert {(answer.holder, answer.term) for answer in answers if answer} == {(leader.name, term_of(leader))}
    assert [node.query("is-leader").code for node in (leader, *cluster.others(leader))] == [0, 1, 1]


@pytest.mark.stage("timing")  # a stall can delay the heartbeat at which the leader first sees a node
def test_sigterm_hands_over_to_the_named_successor(cluster: Cluster, quorum: RedisServers) -> None:
    """The release names the best-ranked other node, which then takes over.

    The third node is suspended, because it would rightly win if the named one were slow.
    """
    leader = cluster.settle()
    term = term_of(leader)
    time.sleep(HEARTBEAT_S + LEASE_S)  # the leader prefers nodes that it first saw at least a lease ago
    expected, third = sorted(
        cluster.others(leader), key=lambda node: successors.rank_key("default", node.name, 100)
    )
    with (
        third.paused(),
        LeaseSubscriber(quorum.urls[0]) as subscriber,
        LeaderMonitor(cluster.nodes.values()) as watch,
    ):
        until(lambda: watch.claims, "the leader confirms its leadership")
        watch.hands_over(leader)
        assert leader.stop() == 0
        until(lambda: watch.leaders()[-1:] == [expected.name], f"{expected} leads")
        released = until(
            lambda: subscriber.all(lambda one: one.state == "released"), "the release is published"
        )
    assert term_of(expected) > term
    assert (released[0].node, released[0].successor) == (leader.name, expected.name)
    until(
        lambda: previous_leaderships(expected)[0] == (leader.name, "released"),
        "the history shows the release",
    )
    assert not leader.socket.exists(), "the socket is removed, so clients fail at once"


def previous_leaderships(node: Node) -> list[tuple[str, str]]:
    """Return the node and end cause of earlier leaderships in this node's history, newest first."""
    leaderships: Any = node.client(5.0).history()["leaderships"]
    return [(one["node"], one["cause"]) for one in leaderships[1:] if one["cause"]]


def test_frozen_leader_never_reports_leadership_after_lease_expiry(cluster: Cluster) -> None:
    """Another node takes over during SIGSTOP, and the old leader knows as soon as it continues.

    Source: client-go `IsLeader`, tooz `acquired`, RedLock.net#93: a stored flag that no clock checks;
    keepalived#2066, solid_queue#763, Patroni#3453: stalls that make stale leaders.
    """
    leader = cluster.settle()
    term = term_of(leader)
    with LeaderMonitor(cluster.nodes.values()) as watch:
        until(lambda: watch.claims, "the leader confirms its leadership")
        before = len(leader.log())
        with leader.paused():
            successor = cluster.wait_for_leader(other_than=leader)
            until(lambda: watch.claims[-1].node == successor.name, "the monitor has seen the successor")
        continued_at = now_ns()
        assert term_of(successor) > term
        until(lambda: "this node no longer leads" in leader.log()[before:], f"{leader} logs the loss")
        always(lambda: not leader.leads(), f"{leader} does not lead", HEARTBEAT_S)
    assert not [claim for claim in watch.claims if claim.node == leader.name and claim.since > continued_at]
    assert leader.leadership(timeout_s=WAIT_TIMEOUT_S) is not None


def test_agent_shuts_down_although_all_servers_hang(cluster: Cluster, quorum: RedisServers) -> None:
    """The release gets no response, so the agent logs that, exits, and lets the lease expire."""
    leader = cluster.settle()
    with hung(quorum):
        assert leader.stop() == 0
    leader.wait_for_log("did not respond during shutdown")
    cluster.wait_for_leader(other_than=leader)


def test_second_signal_ends_the_agent_immediately() -> None:
    """It does not wait for hung servers or for a hook, as the first signal does."""
    with unstarted_cluster("s", LEASE_S) as cluster:
        node, quorum = cluster.nodes["s"], cluster.quorum
        # Redis requests time out quickly. The hook keeps the agent running until the second signal.
        hook = f"while [ -e {node.directory} ]; do sleep 0.05; done"
        node.configure(
            replace(node.settings, more=f'[elections.default]\non_lost = ["{hook}"]\nhook_timeout = "1h"')
        )
        node.start()
        cluster.wait_for_leader()
        with hung(quorum):
            node.signal(signal.SIGTERM)
            # If both signals were pending, SIGINT would be handled first.
            node.wait_for_log("this node's agent is stopping")
            node.signal(signal.SIGINT)
            assert node.wait() == 128 + signal.SIGINT
        node.wait_for_log("second signal: the agent exits immediately")


def test_leadership_ends_without_majority_and_returns_with_it(cluster: Cluster, quorum: RedisServers) -> None:
    """Two of three servers are killed, and later restarted without data.

    Source: kuberhealthy#1533: after a failure nobody ever contended again, and health stayed green;
    kubernetes contrib#2930: standbys reported the old leader for ever.
    """
    leader = cluster.settle()
    term = term_of(leader)
    with LeaderMonitor(cluster.nodes.values()) as watch:
        until(lambda: watch.claims, "the leader confirms its leadership")
        quorum.kill(0)
        quorum.kill(1)
        gone_at = now_ns()  # a renewal could succeed until the second server was killed
        until(leader.denies_leadership, f"{leader} gives up")
        until(lambda: not any(holder_for(node) for node in cluster.nodes.values()), "no node names a leader")
        assert (max(claim.until for claim in watch.claims) - gone_at) / NS_PER_S <= LEASE_VALIDITY_S
        assert [node.query("is-leader").code for node in cluster.nodes.values()] == [1, 1, 1]
        reason = "1 of 3 Redis servers respond, at least 1 more must"
        until(lambda: reason in leader.reason(), "the status explains why")
        until(lambda: leader.get("/readyz") == 503, "the node is not ready")
        assert leader.get("/livez") == 200
        quorum.start()
        cluster.wait_for_leader()
    assert term_of(cluster.settle()) > term
