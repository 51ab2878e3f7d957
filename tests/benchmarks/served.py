"""What do a thousand nodes cost one server of the quorum, at a lease of 10 s?

    python -m tests.benchmarks.served [--nodes 1000] [--seconds 60]

A real agent leads. All others are played: each has an agent's two connections, made by its own code, and asks
and registers once a beat, as an agent does that follows; one process on one core plays them all, which whole
agents would need many machines for. The server has the other core, as it has in real life. Then one node
alone asks without a pause: that is what a beat costs a server that is awake.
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

from leader import clock
from leader.instances.embedded import LocalRedisServers
from leader.instances.instance import RedisServerClient
from leader.instances.registry import NodeRegistryPayloadCache
from leader.protocol.calls import LeaseRequest, ObserveLease, QuorumConfiguration
from tests.benchmarks.meter import cpu_ns, serving, using
from tests.benchmarks.nodes import Cluster
from tests.benchmarks.rows import OWN, Figure, exit_code, tell

LEASE_S = 10
BEAT_S = LEASE_S / 3
SERVERS = 5
"""A node reads the registry at each in turn, so this one shows it at every fifth beat."""
TIMEOUT_NS = LEASE_S * 10**9 // 10
GOAL = 5.0
WITHOUT_PAUSE = 5000


def main() -> int:
    """Measure and tell; 3 if the goal was missed."""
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
        LocalRedisServers(Path(directory) / "q", 1, "tcp", options=("--maxclients", "10000")) as quorum,
    ):
        os.sched_setaffinity(quorum.pid(0), {first})
        cluster = Cluster(Path(directory), quorum.urls, f"{LEASE_S}s")
        try:
            cluster.start(1)
            cluster.wait_for_leader()
            with played(quorum.urls[0], options.nodes - 1) as crowd:
                measure(options.nodes, options.seconds, quorum, crowd)
            measure_awake(options.nodes, quorum)
        finally:
            cluster.stop()
    return exit_code()


@dataclass(slots=True)
class Crowd:
    """How the played nodes fare."""

    calls: int = 0
    notices: int = 0
    known: int = 0
    """How many nodes the last one saw that read the registry."""


@contextmanager
def played(url: str, count: int) -> Iterator[Crowd]:
    """So many followers, on a thread of their own; all have called twice when the block begins."""
    crowd, over = Crowd(), threading.Event()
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
        while crowd.calls < 2 * count and thread.is_alive():
            over.wait(0.1)
        yield crowd
    finally:
        over.set()
        thread.join()


def followers(url: str, count: int) -> tuple[str, list[RedisServerClient]]:
    """What each registers, as the leader does, and its way to the server."""
    with Redis.from_url(url, decode_responses=True) as server:
        generation, fingerprint = server.hmget("leader:bench:configuration", "generation", "fingerprint")
        registration = str(server.hget("leader:bench:about", "n0"))
    configuration = QuorumConfiguration(int(generation), fingerprint, LEASE_S * 1000)
    texts = NodeRegistryPayloadCache()  # each has read what the others registered, long ago
    instances = []
    for number in range(count):
        instance = RedisServerClient(
            "s1", url, cluster="bench", node=f"p{number}", configuration=configuration
        )
        instance.registration_cache = texts
        instances.append(instance)
    return registration, instances


async def follow(instance: RedisServerClient, registration: str, crowd: Crowd) -> None:
    """One node's part: it listens, and at each beat it asks who leads, and registers."""

    def hear(_notice: object) -> None:
        crowd.notices += 1

    listening = asyncio.create_task(instance.listen(hear))
    try:
        await asyncio.sleep(random.uniform(0, 2 * BEAT_S))
        first = random.randrange(SERVERS)
        for number in itertools.count(first):
            began = clock.now_ns()
            crowd.known = await beat(instance, registration, number) or crowd.known
            crowd.calls += 1
            await asyncio.sleep(BEAT_S - (clock.now_ns() - began) / 1e9)
    finally:
        listening.cancel()
        await instance.close()


async def beat(instance: RedisServerClient, registration: str, number: int) -> int:
    """What an agent asks at each beat; how many nodes it sees, if it is this server's turn to show them."""
    reads = number % SERVERS == 0
    ask = LeaseRequest("default", f"played-{number}", 0, ObserveLease())
    await instance.call([ask], registration=registration, timeout_ns=TIMEOUT_NS, prefetch_registry=reads)
    return len(await instance.read_registry(timeout_ns=TIMEOUT_NS)) if reads else 0


def measure(nodes: int, seconds: float, quorum: LocalRedisServers, crowd: Crowd) -> None:
    """What the server used meanwhile."""
    calls, notices = crowd.calls, crowd.notices
    with using(quorum.pid(0)) as used, serving(quorum.urls[0]) as served:
        threading.Event().wait(seconds)
    tell(
        f"{nodes:,} nodes, as one server has them",
        OWN,
        [
            Figure("CPU of it", used.cpu, "%", most=GOAL),
            Figure("beats", served.scripts, "/s"),
            Figure("a beat", used.cpu * 10_000 / served.scripts, "us of it"),
            Figure("notices heard", (crowd.notices - notices) / seconds, "/s"),
            Figure("nodes known to each", crowd.known, "", least=nodes),
        ],
        f"one agent leads, {nodes - 1:,} followers are played by one process, "
        f"{(crowd.calls - calls) / seconds:.0f} calls/s; lease {LEASE_S} s; a core for the server alone",
    )


def measure_awake(nodes: int, quorum: LocalRedisServers) -> None:
    """What a beat costs the server that has no time to sleep, with as many nodes registered there."""
    registration, (instance,) = followers(quorum.urls[0], 1)

    async def ask_on() -> None:
        for number in range(WITHOUT_PAUSE):
            await beat(instance, registration, number)
        await instance.close()

    before = cpu_ns(quorum.pid(0))
    asyncio.run(ask_on())
    each_us = (cpu_ns(quorum.pid(0)) - before) / 1000 / WITHOUT_PAUSE
    tell(
        f"{nodes:,} nodes, as a server has them that is awake",
        OWN,
        [
            Figure("a beat", each_us, "us of it"),
            Figure("for all", each_us * nodes / BEAT_S / 10_000, "%, calculated"),
        ],
        f"{WITHOUT_PAUSE:,} beats of one node, without a pause",
    )


if __name__ == "__main__":
    sys.exit(main())
