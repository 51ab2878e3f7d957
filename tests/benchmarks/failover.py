"""Time from a signal to the leader's process until the next leader, for agents, etcd and a Redis lock.

    python -m tests.benchmarks.failover crashes --lease 2 [--candidates 3] [--times 100]
    python -m tests.benchmarks.failover hand-overs --candidates 3 [--times 100]

The peers are `etcdctl lock` and `etcdctl elect` on three etcd servers, and redis-py's lock. A crash is
SIGKILL at a random point between renewals; the clusters run in parallel, since they mostly wait. Leases
start at 2 s because etcd raises shorter ones to that. A hand-over is a graceful shutdown; it takes
milliseconds, so the systems are timed in rotation. Goals: a crash costs at most the lease plus 100 ms (p99),
and a hand-over 1.5 times etcd's (median).
"""

import argparse
import random
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from leader.demo.local_servers import LocalRedisServers
from tests.benchmarks import etcd
from tests.benchmarks.own import measure_failover_ms, own_cluster
from tests.benchmarks.peers import Peers
from tests.benchmarks.precedence import describe_priority
from tests.benchmarks.rows import OWN, Figure, exit_code, latency_figures, report_row

HAND_OVER_LEASE_S = 2
PAUSE_RANGE_S = (0.3, 0.3 + HAND_OVER_LEASE_S / 3)
"""The pause before a hand-over, which puts it at a random point between renewals."""
SET_NX = "SET NX PX"
TOLERATED_MS = 100
INSTANCES = 3
MAX_RATIO_TO_ETCD = 1.5
PLANNED = {2: (100, 3), 10: (30, 5)}
"""For each lease in seconds: the number of crashes and of clusters per system."""


@dataclass(frozen=True, slots=True)
class CrashOptions:
    """Parameters of a crash benchmark; the crashes are divided among parallel clusters."""

    lease_s: int
    candidates: int
    times: int
    clusters: int


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("what", choices=["crashes", "hand-overs"])
    parser.add_argument("--lease", type=int, default=2, choices=PLANNED)
    parser.add_argument("--candidates", type=int, default=3)
    parser.add_argument("--times", type=int)
    options = parser.parse_args()
    with peers() as (endpoints, url):
        if options.what == "crashes":
            times, clusters = PLANNED[options.lease]
            times = options.times or times
            crashes = CrashOptions(options.lease, options.candidates, times, min(times, clusters))
            compare_crashes(crashes, endpoints, url)
        else:
            compare_hand_overs(options.candidates, options.times or 100, endpoints, url)
    return exit_code()


@contextmanager
def peers() -> Iterator[tuple[str, str]]:
    """Yield the endpoints of three etcd nodes (empty without etcd) and the URL of a Redis lock server."""
    with (
        tempfile.TemporaryDirectory(prefix="lb-") as directory,
        LocalRedisServers(Path(directory) / "q", 1, "tcp") as server,
    ):
        if not etcd.is_installed():
            yield "", server.urls[0]
            return
        with etcd.start_cluster(Path(directory)) as nodes:
            yield nodes.endpoints, server.urls[0]


# Crashes.


def compare_crashes(crashes: CrashOptions, endpoints: str, url: str) -> None:
    """Measure and report crash failover for the agents, etcd and the Redis lock concurrently."""
    case = f"crash of the leader, lease {crashes.lease_s} s, {crashes.candidates} candidates"
    measures: list[Callable[[int], list[float]]] = [
        partial(own_crashes, crashes),
        *([partial(lock_crashes, crashes, endpoints)] if endpoints else []),
        partial(set_nx_crashes, crashes, url),
    ]
    own, *locks, loop = measure_in_parallel(crashes, measures)
    goal = crashes.lease_s * 1000 + TOLERATED_MS
    clusters = f"{crashes.clusters} such cluster{'s' if crashes.clusters > 1 else ''} of each contender"
    report_row(
        case,
        OWN,
        latency_figures(own, p99=goal),
        f"kill -9 of `leader agent`, {INSTANCES} instances; {clusters} side by side",
    )
    lock = f"`etcdctl lock --ttl={crashes.lease_s} NAME`"
    for times in locks:
        report_row(case, etcd.version(), latency_figures(times), f"kill -9 of {lock}, {etcd.NODES} nodes")
    if not locks:
        report_row(case, "etcd", (), etcd.ABSENT)
    lock = f"`redis.lock.Lock(client, NAME, timeout={crashes.lease_s}, sleep=0.1)`"
    report_row(
        case, SET_NX, latency_figures(loop), f"kill -9 of a loop that extends {lock} each third, one server"
    )


def measure_in_parallel(
    crashes: CrashOptions, measures: list[Callable[[int], list[float]]]
) -> list[list[float]]:
    """Run all clusters in parallel, and return each system's times."""
    with ProcessPoolExecutor(crashes.clusters * len(measures)) as pool:
        pending = [
            [pool.submit(measure, number) for number in range(crashes.clusters)] for measure in measures
        ]
        return [[time for one in each for time in one.result()] for each in pending]


def own_crashes(crashes: CrashOptions, _number: int) -> list[float]:
    """Measure failover times in one cluster of agents."""
    with own_cluster(crashes.lease_s, crashes.candidates, INSTANCES) as (cluster, _):
        return [measure_failover_ms(cluster, signal.SIGKILL, pause) for pause in pauses(crashes)]


def lock_crashes(crashes: CrashOptions, endpoints: str, number: int) -> list[float]:
    """Measure failover times in one group of clients that compete for an etcd lock."""
    command = etcdctl(endpoints, "lock", f"--ttl={crashes.lease_s}", f"lock{crashes}{number}")
    with Peers(command, crashes.candidates) as group:
        return [group.replaced(signal.SIGKILL, pause) for pause in pauses(crashes)]


def set_nx_crashes(crashes: CrashOptions, url: str, number: int) -> list[float]:
    """Measure failover times in one group of clients that compete for a Redis lock."""
    command = set_nx(url, f"lock{crashes}{number}", crashes.lease_s)
    with Peers(command, crashes.candidates) as group:
        return [group.replaced(signal.SIGKILL, pause) for pause in pauses(crashes)]


def pauses(crashes: CrashOptions) -> Iterator[float]:
    """Yield the seconds to wait before each crash, so that new candidates join and heartbeats pass."""
    for _ in range(-(-crashes.times // crashes.clusters)):
        yield random.uniform(1, 1 + crashes.lease_s / 3)


def etcdctl(endpoints: str, *words: str) -> list[str]:
    """Build an `etcdctl` command line."""
    return ["etcdctl", f"--endpoints={endpoints}", *words]


def set_nx(url: str, name: str, lease_s: float) -> list[str]:
    """Build the command line of a Redis lock client."""
    return [sys.executable, "-m", "tests.benchmarks.set_nx", url, name, str(lease_s)]


# Hand-overs.


def compare_hand_overs(candidates: int, times: int, endpoints: str, url: str) -> None:
    """Time the graceful shutdown of each system's leader, from the signal until the next leader."""
    case = f"planned hand-over, {candidates} candidates"
    ends: dict[str, list[float]] = {"own": [], "etcd": [], "loop": []}
    with ExitStack() as stack:
        cluster, _ = stack.enter_context(own_cluster(HAND_OVER_LEASE_S, candidates, INSTANCES))
        elect = etcdctl(endpoints, "elect", f"elect{candidates}", "VALUE")
        electing = stack.enter_context(Peers(elect, candidates)) if endpoints else None
        looping = stack.enter_context(Peers(set_nx(url, f"end{candidates}", HAND_OVER_LEASE_S), candidates))
        for _ in range(times):
            if electing:
                ends["etcd"].append(electing.replaced(signal.SIGTERM, random.uniform(*PAUSE_RANGE_S)))
            ends["own"].append(measure_failover_ms(cluster, signal.SIGTERM, random.uniform(*PAUSE_RANGE_S)))
            ends["loop"].append(looping.replaced(signal.SIGTERM, random.uniform(*PAUSE_RANGE_S)))
    figures = list(latency_figures(ends["own"]))
    if electing:
        ratio = median(ends["own"]) / median(ends["etcd"])
        figures.append(Figure("ratio", ratio, "times etcd", most=MAX_RATIO_TO_ETCD))
    report_row(case, OWN, figures, f"SIGTERM to `leader agent`, {describe_priority()}")
    if electing:
        report_row(
            case, etcd.version(), latency_figures(ends["etcd"]), "SIGTERM to `etcdctl elect NAME VALUE`"
        )
    else:
        report_row(case, "etcd", (), etcd.ABSENT)
    released = "SIGTERM to the loop, which then calls `lock.release()`"
    report_row(case, SET_NX, latency_figures(ends["loop"]), released)


if __name__ == "__main__":
    sys.exit(main())
