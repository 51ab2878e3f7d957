"""Lease stability under CPU, disk and network stress.

    python -m tests.benchmarks.load cores|disk|slow|loss [--quick] [--minutes 15]

One cluster of three agents and three instances per lease duration runs in parallel under one stressor: all
cores busy, the disk busy, an instance slowed to 200 ms, or one packet in a hundred lost. Measures lost
leaderships and the time without a leader. Goal: none lost at leases of 5 s or more.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

from leader.api.client import Client
from leader.base.clock import now_ns
from leader.display.decode import read_history
from tests.benchmarks.burdens import enable_packet_loss, expect_packet_loss, run_stressors, with_slow_instance
from tests.benchmarks.nodes import Cluster
from tests.benchmarks.rows import OWN, Figure, exit_code, print_progress, report_row
from tests.support.redis_servers import RedisServers

LEASES_S = (1, 2, 5, 10)
STEADY_FROM_S = 5
NODES, INSTANCES = 3, 3
CORES = len(os.sched_getaffinity(0))
PROGRESS_INTERVAL_S = 60
INSIDE = "--inside"


@dataclass(frozen=True, slots=True)
class Stressor:
    """A stressor's name, its description and the context manager that applies it."""

    name: str
    how: str
    begins: Callable[[], AbstractContextManager[object]] = nullcontext
    slow: bool = False


STRESSORS = {
    "cores": Stressor(
        "cores busy",
        f"{2 * CORES} processes that compute on {CORES} cores",
        lambda: run_stressors(*[("spin",)] * 2 * CORES),
    ),
    "disk": Stressor(
        "disk busy",
        "2 processes that write 64 MB and fsync, over and over",
        lambda: run_stressors(*[("write", tempfile.gettempdir())] * 2),
    ),
    "slow": Stressor(
        "an instance slowed to 200 ms", "a proxy that delays by 100 ms in each direction", slow=True
    ),
    "loss": Stressor("1 % of packets lost", "nftables drops one packet in a hundred", expect_packet_loss),
}


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("burden", choices=STRESSORS)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--minutes", type=float)
    parser.add_argument(INSIDE, action="store_true", help="in a network namespace that was made for it")
    options = parser.parse_args()
    minutes = options.minutes or (0.5 if options.quick else 15)
    if options.burden == "loss":
        return measure_packet_loss(minutes, inside=options.inside)
    observe(STRESSORS[options.burden], minutes)
    return exit_code()


def observe(burden: Stressor, minutes: float) -> None:
    """Run the clusters under a stressor, and report one row per lease."""
    with ExitStack() as stack:
        clusters = {
            lease_s: stack.enter_context(cluster_of(lease_s, slow=burden.slow)) for lease_s in LEASES_S
        }
        with burden.begins():
            watch(burden, minutes, clusters)
        report_results(burden, minutes, clusters)


def watch(burden: Stressor, minutes: float, clusters: dict[int, Cluster]) -> None:
    """Wait for `minutes`, printing the number of lost leaderships every minute."""
    ends = now_ns() + int(minutes * 60e9)
    while (left_s := (ends - now_ns()) / 1e9) > 0:
        time.sleep(min(left_s, PROGRESS_INTERVAL_S))
        lost = {f"{lease_s} s": lost_leaderships(cluster)[0] for lease_s, cluster in clusters.items()}
        print_progress(f"   {burden.name}: lost so far, by lease: {lost}")


@contextmanager
def cluster_of(lease_s: float, *, slow: bool) -> Iterator[Cluster]:
    """Start three agents on three instances, and wait for a leader."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="lb-")))
        urls = stack.enter_context(RedisServers(directory / "q", INSTANCES, "tcp")).urls
        if slow:
            urls = stack.enter_context(with_slow_instance(urls))
        cluster = Cluster(directory, urls, f"{lease_s:g}s")
        stack.callback(cluster.stop)
        cluster.start(NODES)
        cluster.wait_for_leader()
        yield cluster


def report_results(burden: Stressor, minutes: float, clusters: dict[int, Cluster]) -> None:
    """Report the rows for one stressor."""
    for lease_s, cluster in clusters.items():
        lost, leaderless_ms = lost_leaderships(cluster)
        report_row(
            f"{burden.name}: lease {lease_s} s",
            OWN,
            [
                Figure("lost", lost, "leaderships", most=0 if lease_s >= STEADY_FROM_S else None),
                Figure("without a leader", leaderless_ms, "ms"),
                Figure("in", minutes, "minutes"),
            ],
            f"{burden.how}; {NODES} agents on {INSTANCES} instances, {len(clusters)} clusters side by side",
        )


def lost_leaderships(cluster: Cluster) -> tuple[int, int]:
    """Return the number of ended leaderships and the milliseconds without a leader, from node histories."""
    # The stress delays these requests too. Their response time is not what is measured.
    gaps = {
        view.term: view.gap_ms or 0
        for node in cluster.nodes.values()
        for view in read_history(Client(node.socket_path, timeout=PROGRESS_INTERVAL_S).history()).leaderships
        if view.ended
    }
    return len(gaps), sum(gaps.values())


def measure_packet_loss(minutes: float, *, inside: bool) -> int:
    """Run the packet loss benchmark in a separate network namespace, and return the exit code."""
    burden = STRESSORS["loss"]
    if inside and enable_packet_loss():
        observe(burden, minutes)
    elif inside:
        report_row(burden.name, OWN, (), "absent: apt install nftables, and a kernel that has it")
    elif os.geteuid() == 0:
        again = ["unshare", "--net", sys.executable, "-m", "tests.benchmarks.load", "loss", INSIDE]
        return subprocess.run([*again, "--minutes", str(minutes)], check=False).returncode
    else:
        report_row(burden.name, OWN, (), "absent: a network namespace needs root")
    return exit_code()


if __name__ == "__main__":
    sys.exit(main())
