"""A cluster of real agents, and the time it takes to replace a leader that receives a signal.

The time ends when the successor's event stream reports its leadership, as a peer's ends with its output line.
"""

import os
import signal
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from leader.base.clock import now_ns
from tests.benchmarks.nodes import THIS_CHECKOUT, Cluster, Node
from tests.benchmarks.precedence import realtime_priority
from tests.support.agents import quorum_of
from tests.support.redis_servers import RedisServers

MILLISECOND_NS = 1_000_000
TIMEOUT_S = 30.0


@contextmanager
def own_cluster(
    lease_s: float, candidates: int, instances: int, program: tuple[str, ...] = THIS_CHECKOUT
) -> Iterator[tuple[Cluster, RedisServers]]:
    """Start a cluster of agents and its servers, and wait for a leader."""
    with (
        tempfile.TemporaryDirectory(prefix="lb-") as directory,
        quorum_of(instances, transport="tcp") as quorum,
        started(
            Cluster(Path(directory), quorum.urls, f"{lease_s:g}s", program=program), candidates
        ) as cluster,
    ):
        yield cluster, quorum


@contextmanager
def started(cluster: Cluster, candidates: int) -> Iterator[Cluster]:
    """Start a cluster's agents, wait for a leader, and stop them on exit."""
    try:
        cluster.start(candidates)
        cluster.wait_for_leader()
        yield cluster
    finally:
        cluster.stop()


def measure_failover_ms(cluster: Cluster, number: signal.Signals, settling_s: float) -> float:
    """Signal the leading agent, and return the milliseconds until another node reports leadership.

    On a busy machine the node may have lost its lease before the signal; the measurement is then retried.
    """
    while True:
        settle(cluster, settling_s)
        leader = cluster.wait_for_leader()
        cluster.drain()
        with realtime_priority():
            began = now_ns()
            os.kill(leader.pid, number)
            successor = next_leader(cluster)
            took_ms = (now_ns() - began) / MILLISECOND_NS
        if successor:
            wait_until_leader(successor)
        cluster.forget(leader.name)
        cluster.launch(leader.name)
        cluster.follow(leader.name)
        if successor:
            return took_ms


def next_leader(cluster: Cluster) -> Node | None:
    """Wait until a node reports that it leads; return None if none does, because one led already."""
    try:
        return cluster.next_gain(TIMEOUT_S)
    except TimeoutError:
        return None


def wait_until_leader(node: Node) -> None:
    """Poll the node until it reports leadership."""
    while not node.client.is_leader():
        pass


def settle(cluster: Cluster, seconds: float) -> None:
    """Wait for `seconds` or a new leader, so that the next action falls anywhere between heartbeats."""
    try:
        cluster.next_gain(seconds)
    except TimeoutError:
        return
