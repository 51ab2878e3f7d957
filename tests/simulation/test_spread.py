"""Several elections in one cluster: each gets a leader, and no node leads all because it was first."""

from collections import Counter

import pytest

from leader.base.durations import MILLISECOND_NS
from tests.simulation.clock import BootClock
from tests.simulation.network import NetworkConditions
from tests.simulation.timeline import LEASE_NS
from tests.simulation.world import World

pytestmark = pytest.mark.stage("simulation")

ELECTIONS = tuple(f"e{number}" for number in range(40))
BEAT_LEASES = 1 / 3


def cold_start(seed: int, starts: dict[str, float]) -> World:
    """Nodes that start so many leases after the beginning, on instances that have never seen an election."""
    world = World(seed, ("1", "2", "3"), ELECTIONS)
    world.network.weather = NetworkConditions(shortest_ns=MILLISECOND_NS, longest_ns=3 * MILLISECOND_NS)
    for name in world.instances:
        world.add_server(name)
    for name, leases in starts.items():
        node = world.add_node(name, clock=BootClock(1000, world.random.randrange(10**15)))
        world.time.at(int(leases * LEASE_NS), node.start)
    return world


def leaderships(world: World) -> Counter[str]:
    """How many elections each node leads."""
    leaders = [world.leader(election) for election in ELECTIONS]
    return Counter(leader.place for leader in leaders if leader is not None)


@pytest.mark.parametrize("last", [0.0, 0.02, 0.1, 0.3])
def test_cold_start_spreads_elections_over_nodes_started_within_a_heartbeat(last: float) -> None:
    """The first node waits for higher-ranked ones, and no claim fails meanwhile."""
    starts = dict(zip("ABCDE", (0.0, last / 4, last / 2, last * 3 / 4, last), strict=True))
    world = cold_start(1, starts)
    assert world.time.run_until(2 * LEASE_NS, world.is_led)
    assert world.time.now <= (1 + last + 0.02) * LEASE_NS
    assert world.time.counts["effect: LeaseClaimFailed"] == 0
    spread = leaderships(world)
    assert len(spread) == 5
    assert max(spread.values()) <= 12, spread


def test_cold_start_waits_at_most_one_heartbeat_for_a_late_node() -> None:
    """The others lead what would have been its elections."""
    world = cold_start(2, {"A": 0.0, "B": 0.01, "C": 0.6})
    assert world.time.run_until(2 * LEASE_NS, world.is_led)
    assert world.time.now <= (1 + 0.01 + BEAT_LEASES + 0.02) * LEASE_NS
    assert set(leaderships(world)) == {"A", "B"}


def test_failover_does_not_wait_for_a_restarted_node() -> None:
    """The extra wait applies only to a cold start, so a failover still takes one lease."""
    world = cold_start(3, {"A": 0.0, "B": 0.01, "C": 0.02})
    world.run_leases(3)
    crashed = world.leader()
    assert crashed is not None
    world.nodes[crashed.place].crash()
    others = [node for node in world.nodes.values() if node.name != crashed.place]
    began = world.time.now
    world.run_leases(0.3)
    others[0].crash()
    others[0].start()
    assert world.time.run_until(began + 2 * LEASE_NS, world.is_led)
    assert world.time.now - began <= 1.02 * LEASE_NS
