"""The three promises: at most one leader, increasing terms, and a leader is eventually elected."""

from dataclasses import replace

from leader.election.rules.events import NS_PER_MS, CandidateNode, NodeRegistryRead, StepDownRequested
from tests.rules.driver import IDENTITY, LEASE_MS, Driver
from tests.rules.quorum import STEP_MS, Quorum
from tests.simulation.instance import EMPTY_SNAPSHOT

HEARTBEAT_MS = LEASE_MS / 3


def two_nodes() -> tuple[Quorum, Driver, Driver]:
    """Return a quorum of two nodes, its leader and its follower."""
    a, b = Driver(), Driver(replace(IDENTITY, node="b", incarnation="b-1"))
    quorum = Quorum(a, b)
    quorum.run(LEASE_MS + HEARTBEAT_MS)
    assert len(quorum.leaders) == 1
    return quorum, quorum.leaders[0], b if quorum.leaders[0] is a else a


def test_promise_1_healthy_quorum_never_has_two_leaders() -> None:
    """While everything works, the first leader stays the only one."""
    quorum, leader, _ = two_nodes()
    quorum.run(10 * LEASE_MS)
    assert quorum.leaders == [leader]


def test_promise_1_rolling_data_loss_causes_no_second_leader() -> None:
    """A restarted, emptied instance gives no vote for one lease, so the leader stays."""
    quorum, leader, _ = two_nodes()
    for instance in quorum.instances.values():
        instance.restart(EMPTY_SNAPSHOT)
        quorum.run(1.5 * LEASE_MS)
    assert quorum.leaders == [leader]


def test_promise_1_data_loss_on_all_servers_causes_no_second_leader() -> None:
    """The old leader's lease expires before any node may take the new records."""
    quorum, _, _ = two_nodes()
    for instance in quorum.instances.values():
        instance.restart(EMPTY_SNAPSHOT)
    quorum.run(3 * LEASE_MS)
    assert len(quorum.leaders) == 2


def test_promise_1_max_clock_drift_causes_no_second_leader() -> None:
    """A partitioned leader stops before a successor whose clock runs 1.098 times as fast takes over."""
    quorum, leader, other = two_nodes()
    quorum.rates = {leader: 0.953, other: 1.047}
    quorum.cut = {leader}
    quorum.run(2 * LEASE_MS)
    assert quorum.leaders == [leader, other]


def test_promise_2_terms_increase_across_handovers_and_data_loss() -> None:
    """Each leadership has a higher term than all earlier ones, even if instances lose their data."""
    quorum, _, _ = two_nodes()
    for name in (*quorum.instances, *quorum.instances):
        quorum.leaders[-1].handle(StepDownRequested("asked"))
        quorum.run(1.5 * LEASE_MS)
        quorum.instances[name].restart(EMPTY_SNAPSHOT)
        quorum.run(1.5 * LEASE_MS)
    assert len(quorum.terms) >= 7
    assert quorum.terms == sorted(set(quorum.terms))


def test_promise_3_successor_leads_immediately_after_clean_release() -> None:
    """No time passes: the successor waits only for the release notifications."""
    quorum, leader, other = two_nodes()
    leader.handle(StepDownRequested("asked", successor="b" if other.elector.settings.node == "b" else "a"))
    quorum.settle()
    assert quorum.leaders == [leader, other]


def test_promise_3_failover_after_crash_takes_at_most_lease_plus_heartbeat() -> None:
    """The records are seen unchanged for a lease, and are then taken."""
    quorum, leader, other = two_nodes()
    quorum.nodes.remove(leader)
    quorum.run(LEASE_MS + HEARTBEAT_MS)
    assert quorum.leaders == [leader, other]


def test_promise_3_leadership_and_failover_survive_dead_server_minority() -> None:
    """A majority is enough to keep a leader and to elect one."""
    quorum, leader, other = two_nodes()
    quorum.dead = {"z"}
    quorum.run(2 * LEASE_MS)
    assert quorum.leaders == [leader]
    quorum.nodes.remove(leader)
    quorum.run(LEASE_MS + HEARTBEAT_MS + STEP_MS)
    assert quorum.leaders == [leader, other]


def run_with_restarts(quorum: Quorum, leases: int) -> None:
    """Restart instance z every second, with its data. Nodes see each other's view of it a heartbeat late."""
    instance = quorum.instances["z"]
    for _ in range(3 * leases):
        registered = [as_candidate(node) for node in quorum.nodes]
        for _ in range(int(HEARTBEAT_MS // 1000)):
            instance.restart(instance.snapshot())
            quorum.run(1000)
        for node in quorum.nodes:
            others = [one for one in registered if one.node != node.elector.settings.node]
            node.handle(NodeRegistryRead(tuple(others)))


def as_candidate(node: Driver) -> CandidateNode:
    """Return the node's current registry entry."""
    identity, now = node.elector.settings, round(node.now_ms * NS_PER_MS)
    processes = tuple((name, seen.process) for name, seen in node.elector.election_state.trackers.items())
    return CandidateNode(
        identity.node, identity.priority, node.elector.may_contend(now), True, now, processes
    )


def test_promise_3_leadership_and_failover_survive_server_restart_loop() -> None:
    """It affects neither the current leader nor its successors."""
    quorum = Quorum(*(Driver(replace(IDENTITY, node=name, incarnation=f"{name}-1")) for name in "abc"))
    run_with_restarts(quorum, leases=4)
    assert len(quorum.leaders) == 1
    quorum.nodes.remove(quorum.leaders[0])
    run_with_restarts(quorum, leases=2)
    assert len(quorum.leaders) == 2
