"""The cost of 20,000 crashed replicas in the node registry, relative to a quiet cluster.

    python -m tests.benchmarks.node_churn [--quick] [--names 20000] [--age 40]

Three clusters run side by side, each with three agents and three servers, at a 10 s lease. One stays quiet.
One finds the names of a whole day in its registry when it starts. In the third they arrive while it runs,
300 a second, each last seen `--age` seconds ago. With `--age 0`, that rate makes it a cluster of 1,000 live
nodes. Each name has a real agent's entry, and the table of scan histories is full.

Goal: an agent's memory, and its peak, stay within 1.2 times those of the quiet cluster.
"""

import argparse
import re
import statistics
import sys
import time
import timeit
from contextlib import ExitStack
from pathlib import Path

import redis

from leader.base.clock import wall_ms
from leader.base.durations import DAY_MS, HOUR_MS
from leader.membership.reader import MAX_NODES, SILENT_AFTER_LEASES
from leader.records.model import SharedRecord
from tests.benchmarks.meter import measure_usage, memory
from tests.benchmarks.nodes import in_memory
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.support.agents import CLUSTER, Cluster, Settings, quorum_of
from tests.support.dead_nodes import NODES_KEY, DeadNode, crashed_replica, register, registration_of
from tests.support.inventories import CrontabTree

LEASE_S = 10
MAX_MEMORY_RATIO = 1.2
CRONTAB = "".join(f"0 3 1 1 * root leader once job-{number} -- true\n" for number in range(20))
QUIET, AT_START, ARRIVING = "quiet", "names at the start", "names arriving"


def main() -> int:
    """Run the benchmark; return 3 if the goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--names", type=int, default=20_000)
    parser.add_argument("--age", type=int, default=(SILENT_AFTER_LEASES + 1) * LEASE_S)
    options = parser.parse_args()
    seconds = LEASE_S if options.quick else 60
    with ExitStack() as stack:
        clusters = {case: create_cluster(stack) for case in (QUIET, AT_START, ARRIVING)}
        clusters[QUIET].settle()
        clusters[ARRIVING].settle()
        template = registration_of(clusters[QUIET].settings.urls[0], "a")
        step_ms = (DAY_MS - HOUR_MS) // options.names
        now_ms = wall_ms()
        day = [crashed_replica(n, now_ms - (n + 10) * step_ms, template) for n in range(options.names)]
        register(clusters[AT_START].settings.urls, day)
        store_scan_histories(clusters[AT_START], day[:MAX_NODES])
        clusters[AT_START].settle()
        for first in range(0, options.names, MAX_NODES // 2):
            numbers = range(first, min(first + MAX_NODES // 2, options.names))
            seen_ms = wall_ms() - options.age * 1000 - len(numbers)
            register(
                clusters[ARRIVING].settings.urls,
                [crashed_replica(n, seen_ms + n - first, template) for n in numbers],
            )
            time.sleep(LEASE_S / 3 / 2)
        store_scan_histories(clusters[ARRIVING], day[:MAX_NODES])
        time.sleep(seconds)
        report(clusters, seconds)
    return exit_code()


def create_cluster(stack: ExitStack) -> Cluster:
    """Start the servers of a cluster, but not its agents."""
    directory = Path(stack.enter_context(in_memory()))
    quorum = stack.enter_context(quorum_of(transport="tcp"))
    cluster = Cluster(directory, Settings(quorum.urls, f"{LEASE_S}s"), "abc", quorum)
    stack.callback(cluster.kill)
    crontabs = CrontabTree(directory / "root")
    crontabs.write(CRONTAB)
    for node in cluster.nodes.values():
        node.environment["LEADER_CRON_ROOT"] = str(crontabs.root)
    return cluster


def store_scan_histories(cluster: Cluster, nodes: list[DeadNode]) -> None:
    """Store the shared record that each of these nodes has left."""
    text = '{"version":"0.9.0","incomplete_since_ms":null}'
    records = [
        SharedRecord.create(f"scan-histories/{node.name}", node.seen_ms, text, pinned=False) for node in nodes
    ]
    for url in cluster.settings.urls:
        with redis.Redis.from_url(url) as client:
            client.hset(f"leader:{CLUSTER}:records", mapping={each.path: each.text for each in records})
            client.hset(
                f"leader:{CLUSTER}:record-stamps", mapping={each.path: each.stamp for each in records}
            )


def report(clusters: dict[str, Cluster], seconds: float) -> None:
    """Measure all clusters in the same period, and print each with its ratios to the quiet one."""
    pids = {case: [node.pid for node in cluster.nodes.values()] for case, cluster in clusters.items()}
    with ExitStack() as meters:
        usage = {pid: meters.enter_context(measure_usage(pid)) for each in pids.values() for pid in each}
        time.sleep(seconds)
    status_ms = {case: status_time_ms(cluster) for case, cluster in clusters.items()}
    rss = {case: max(memory(pid).rss for pid in each) for case, each in pids.items()}
    peak = {case: max(map(peak_rss_mb, each)) for case, each in pids.items()}
    for case, cluster in clusters.items():
        cluster.settle()  # fails unless the live nodes see each other
        figures = [
            Figure("RSS", rss[case], "MB"),
            Figure("RSS ratio", rss[case] / rss[QUIET], "x", most=MAX_MEMORY_RATIO),
            Figure("peak ratio", peak[case] / peak[QUIET], "x", most=MAX_MEMORY_RATIO),
            Figure("CPU", max(usage[pid].cpu for pid in pids[case]), "%"),
            Figure("index reply", index_reply_bytes(cluster) / 1000, "kB"),
            Figure("`leader status`", status_ms[case], "ms"),
        ]
        report_row(case, OWN, figures, f"maximum of {len(pids[case])} agents over {seconds} s")


def status_time_ms(cluster: Cluster) -> float:
    """Return the median time of the whole command."""
    times = timeit.repeat(lambda: cluster.nodes["a"].run("status"), repeat=7, number=1)
    return statistics.median(times) * 1000


def peak_rss_mb(pid: int) -> float:
    """Return the most memory that a process has had."""
    found = re.search(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    assert found
    return int(found[1]) * 1024 / 1e6


def index_reply_bytes(cluster: Cluster) -> int:
    """Return the size of the registry's index, which an agent reads from one server with each heartbeat."""
    with redis.Redis.from_url(cluster.settings.urls[0]) as client:
        index = client.execute_command("HGETALL", NODES_KEY)
    return sum(len(b"$%d\r\n%s\r\n" % (len(text), text)) for pair in index.items() for text in pair)


if __name__ == "__main__":
    sys.exit(main())
