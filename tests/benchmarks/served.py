"""Load of a thousand nodes on one server of the quorum.

    python -m tests.benchmarks.served [--nodes 1000] [--seconds 60]

A real agent leads. The followers are emulated: each opens an agent's two connections with the agent's code,
and queries the lease and registers once per heartbeat. One process on one core emulates them all; full agents
would need many machines. The server has the other core to itself, as in production.
"""

import argparse
import asyncio
import itertools
import os
import random
import resource
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from redis import Redis

from leader.agent.subscription import subscribe_to_cluster
from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.election.heartbeat import HeartbeatSender
from leader.election.rules.calls import LeaseRequest, ObserveLease, QuorumCompatibilityKey
from leader.membership.client import NodeRegistryClient
from leader.redis_client.client import RedisServerClient
from tests.benchmarks.lease import LEASE_S
from tests.benchmarks.meter import measure_usage
from tests.benchmarks.nodes import Cluster
from tests.benchmarks.own import started
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.support.redis_servers import RedisServers

HEARTBEAT_S = LEASE_S / 3
JOIN_PERIOD_S = 20
SERVERS = 5
"""A node reads the registry from each server in turn, so from this one at every fifth heartbeat."""
REGISTRY_CLIENT = NodeRegistryClient()
PARSING_NODE = "p0"
TIMEOUT_NS = SECOND_NS
"""For an emulated heartbeat. It includes the wait for the event loop that all followers share."""
GOAL = 5.0


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--nodes", type=int, default=1000)
    parser.add_argument("--seconds", type=float, default=60)
    options = parser.parse_args()
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    first, *others = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, others or {first})
    with (
        tempfile.TemporaryDirectory(prefix="lb-") as directory,
        RedisServers(Path(directory) / "q", 1, "tcp", options=("--maxclients", "10000")) as quorum,
    ):
        os.sched_setaffinity(quorum.pid(0), {first})
        with (
            started(Cluster(Path(directory), quorum.urls, f"{LEASE_S}s"), 1),
            emulate_followers(quorum.urls[0], options.nodes - 1) as crowd,
        ):
            measure(options.nodes, options.seconds, quorum, crowd)
    return exit_code()


@dataclass(slots=True)
class FollowerStats:
    """Counters of the emulated followers."""

    calls: int = 0
    notices: int = 0
    known: int = 0
    """The number of nodes in the latest registry read."""


@contextmanager
def emulate_followers(url: str, count: int) -> Iterator[FollowerStats]:
    """Emulate followers on a separate thread; yield when all have joined."""
    crowd, over = FollowerStats(), threading.Event()
    registration, instances = followers(url, count)

    async def play() -> None:
        tasks = [asyncio.create_task(follow(instance, registration, crowd)) for instance in instances]
        while not over.is_set():
            await asyncio.sleep(0.1)
            assert not any(task.done() for task in tasks), next(task for task in tasks if task.done())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    thread = threading.Thread(target=asyncio.run, args=(play(),))
    thread.start()
    try:
        thread.join(JOIN_PERIOD_S + 2 * HEARTBEAT_S)
        yield crowd
        # A server without its followers would look idle.
        assert thread.is_alive(), "an emulated follower failed, so the figures are invalid"
    finally:
        over.set()
        thread.join()


def followers(url: str, count: int) -> tuple[str, list[HeartbeatSender]]:
    """Return the leader's registration payload for reuse, and one Redis client per follower."""
    with Redis.from_url(url, decode_responses=True) as server:
        generation, fingerprint = server.hmget("leader:bench:configuration", "generation", "fingerprint")
        registration = str(server.hget("leader:bench:about", "n0"))
    configuration = QuorumCompatibilityKey(int(generation), fingerprint, LEASE_S * 1000)
    clients = [RedisServerClient("s1", url, cluster="bench", node=f"p{number}") for number in range(count)]
    return registration, [HeartbeatSender(client, configuration) for client in clients]


async def follow(sender: HeartbeatSender, registration: str, crowd: FollowerStats) -> None:
    """Emulate a follower: receive notifications, and query the lease and register at each heartbeat."""

    def hear(_notice: object) -> None:
        crowd.notices += 1

    # If all followers connected at once, this one process would be too busy to read their replies in time.
    await asyncio.sleep(random.uniform(0, JOIN_PERIOD_S))
    listening = asyncio.create_task(subscribe_to_cluster(sender.instance, hear))
    try:
        first = random.randrange(SERVERS)
        for number in itertools.count(first):
            began = clock.now_ns()
            crowd.known = await send_heartbeat(sender, registration, number) or crowd.known
            crowd.calls += 1
            await asyncio.sleep(HEARTBEAT_S - (clock.now_ns() - began) / 1e9)
    finally:
        listening.cancel()
        await sender.instance.close()


async def send_heartbeat(sender: HeartbeatSender, registration: str, number: int) -> int:
    """Send one heartbeat; return the node count if it parses the registry from this server, otherwise 0."""
    reads = number % SERVERS == 0
    ask = LeaseRequest("default", f"played-{number}", 0, ObserveLease())
    prefetch = REGISTRY_CLIENT.prefetch_commands(sender.instance) if reads else ()
    await sender.send([ask], registration=registration, timeout_ns=TIMEOUT_NS, prefetch=prefetch)
    # One core cannot parse the reply for every follower. The server's load is the same without that.
    parses = reads and sender.instance.keyspace.node == PARSING_NODE
    return len(await REGISTRY_CLIENT.read(sender.instance)) if parses else 0


def measure(nodes: int, seconds: float, quorum: RedisServers, crowd: FollowerStats) -> None:
    """Measure and report the server's load over `seconds`."""
    calls, notices = crowd.calls, crowd.notices
    with measure_usage(quorum.pid(0)) as used:
        threading.Event().wait(seconds)
    report_row(
        f"{nodes:,} nodes, as one server has them",
        OWN,
        [
            Figure("CPU of it", used.cpu, "%", most=GOAL),
            Figure("notices heard", (crowd.notices - notices) / seconds, "/s"),
            Figure("nodes known to each", crowd.known, "", least=nodes),
        ],
        f"one agent leads, {nodes - 1:,} followers are played by one process, "
        f"{(crowd.calls - calls) / seconds:.0f} calls/s; lease {LEASE_S} s; a core for the server alone",
    )


if __name__ == "__main__":
    sys.exit(main())
