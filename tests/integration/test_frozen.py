"""After a freeze or a wall clock jump, a real agent leads under a new term."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from leader.api.transport import send_request
from leader.base.clock import MINUTE_NS, now_ns
from leader.demo.local_servers import LocalRedisServers
from tests.support.agents import LEASE_S, Cluster, Node, Settings, quorum_of, short_directory, term_of
from tests.support.polling import NS_PER_S, always, until

pytestmark = pytest.mark.xdist_group("history")
SHIFTED = """
import pathlib, sys
from leader.base import clock
real = clock.wall_ns
shift = pathlib.Path(sys.argv.pop(1))
clock.wall_ns = lambda: real() + int(shift.read_text())
from leader.__main__ import main
main()
"""
"""A script that runs `leader` with its wall clock shifted by the nanoseconds in a file."""
LONG_LEASE_S = 6
"""Leaves over half a second between the shortest stall that ends a term and the lease deadline."""


class WallClock:
    """An adjustable wall clock for one node."""

    def __init__(self, directory: Path, node: Node) -> None:
        """Make the node's agent use this clock. The agent must not be running yet."""
        self._shift, script = directory / "shift", directory / "shifted.py"
        self._seconds = 0
        self._set()
        script.write_text(SHIFTED)
        command = node.command
        node.command = lambda *words: [command()[0], str(script), str(self._shift), *words]

    def jump(self, seconds: int) -> None:
        """Move the clock forward or back."""
        self._seconds += seconds
        self._set()

    def _set(self) -> None:
        beside = self._shift.with_suffix(".new")
        beside.write_text(str(self._seconds * NS_PER_S))
        beside.replace(self._shift)


@contextmanager
def single_leader(quorum: LocalRedisServers, lease_s: int = 2) -> Iterator[tuple[Node, WallClock]]:
    """Run a single node, and yield it with its wall clock once it leads."""
    with short_directory() as directory:
        cluster = Cluster(directory, Settings(quorum.urls, f"{lease_s}s"), "a", quorum)
        node = cluster.nodes["a"]
        clock = WallClock(directory, node)
        try:
            node.start()
            cluster.wait_for_leader()
            yield node, clock
        finally:
            cluster.__exit__()


def end_of_term(node: Node, term: int) -> tuple[str, str]:
    """Return the end cause and reason of a term in this node's history."""
    history: Any = node.client(5.0).history()
    return next(
        ((one["cause"], one["reason"]) for one in history["leaderships"] if one["term"] == term), ("", "")
    )


def wait_for_new_term(node: Node, term: int, cause: str) -> str:
    """Wait until the term has ended by this cause and the node leads again; return the reason."""
    until(lambda: node.leads() and term_of(node) > term, "the node leads in a new term")
    until(lambda: end_of_term(node, term)[0] == cause, f"term {term} has ended by {cause}")
    return end_of_term(node, term)[1]


@pytest.mark.parametrize(("seconds", "words"), [(30, "30.0 s ahead"), (-30, "30.0 s back")])
def test_wall_clock_jump_ends_the_term_and_leader_is_reelected(
    quorum: LocalRedisServers, seconds: int, words: str
) -> None:
    """A jump in either direction may hide a freeze. History, log and metrics show the cause."""
    with single_leader(quorum) as (node, clock):
        term = term_of(node)
        clock.jump(seconds)
        assert wait_for_new_term(node, term, "clock-jumped") == (
            f"the wall clock jumped {words}, and its lease may have expired on the other nodes' clocks"
        )
        node.wait_for_log(f"the wall clock jumped {words}")
        node.wait_for_log("cause=clock-jumped")
        told = send_request(str(node.socket), "/metrics", now_ns() + MINUTE_NS)[1].decode()
        assert 'leader_leaderships_lost_total{cause="clock-jumped",election="default"} 1.0' in told
        assert 'leader_clock_incidents_total{kind="clock-jumped"} 1.0' in told


def test_three_clock_jumps_cost_exactly_three_terms(
    quorum: LocalRedisServers,
) -> None:
    """Chrony may step the clock like this after a boot. Then the leadership is stable."""
    with single_leader(quorum) as (node, clock):
        for seconds in (3600, -20, 2):
            term = term_of(node)
            clock.jump(seconds)
            wait_for_new_term(node, term, "clock-jumped")
        always(node.leads, "the node still leads", 2 * LEASE_S)
        history: Any = node.client(5.0).history()
        assert sum(one["cause"] == "clock-jumped" for one in history["leaderships"]) == 3


@pytest.fixture(scope="module")
def long_lease_leader() -> Iterator[Node]:
    """Run a single leader whose lease is long enough to freeze it for a fraction of it."""
    with quorum_of(3) as quorum, single_leader(quorum, LONG_LEASE_S) as (node, _):
        yield node


@pytest.mark.parametrize(("share", "who"), [(0.77, "this agent"), (1.1, "this node")])
def test_leader_frozen_for_most_of_its_lease_gets_a_new_term(
    long_lease_leader: Node, share: float, who: str
) -> None:
    """It is frozen just after a renewal, and continues before or after its deadline at 0.9 of the lease."""
    term = freeze(long_lease_leader, share)
    reason = wait_for_new_term(long_lease_leader, term, "frozen")
    assert reason.startswith(who)
    assert "stalled for" in reason
    assert "INCIDENT" in long_lease_leader.run("history").output


def test_leader_frozen_for_less_than_a_heartbeat_keeps_its_term(long_lease_leader: Node) -> None:
    """One late heartbeat does no harm."""
    term = freeze(long_lease_leader, 0.25)
    always(long_lease_leader.leads, "the node leads", LONG_LEASE_S / 2)
    assert term_of(long_lease_leader) == term


def freeze(node: Node, share: float) -> int:
    """Freeze the leader just after a renewal, for a fraction of its lease, and return its term."""
    term = term_of(node)  # first, so that no request delays the freeze
    until(lambda: remaining_ms(node) > LONG_LEASE_S * 870, "the lease has just been renewed")
    wakes_ns = now_ns() + int(share * LONG_LEASE_S * NS_PER_S)
    with node.paused():
        until(lambda: now_ns() > wakes_ns, "the freeze has lasted long enough")
    return term


def remaining_ms(node: Node) -> int:
    """Return the remaining lease time that the node reports."""
    answer = node.leadership()
    return answer.remaining_ms if answer else 0
