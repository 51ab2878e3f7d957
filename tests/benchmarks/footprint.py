"""Memory and CPU of idle agents and their servers, and the size of the agents' state directories.

    python -m tests.benchmarks.footprint [--quick] [--instances 3] [--elections 1] [--lines 0 [--runs 0]]

Three agents run, and one leads all elections. With the default sizes, an agent is compared
with `etcdctl lock`, and a Redis server with an etcd server. An agent with one election may take 70 MB, even
with 500 guarded lines; CPU has no budget. `--lines` runs real cron daemons in namespaces, which needs root.
"""

import argparse
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from tests.benchmarks import etcd
from tests.benchmarks.lease import LEASE_S
from tests.benchmarks.meter import measure_usage, memory
from tests.benchmarks.nodes import in_memory
from tests.benchmarks.peers import Peers
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.support.agents import Cluster, Node, Settings, quorum_of
from tests.support.cron_cluster import cron_cluster
from tests.support.inventories import CrontabTree, inventory_of
from tests.support.job_api import run_job
from tests.support.polling import until

MAX_RSS_MB = 70.0
LINES_PER_FILE = 25
NODES = "abc"
SERVER_CASE = f"one of {etcd.NODES} servers"


def main() -> int:
    """Run the benchmark; return 3 if the budget was exceeded."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--instances", type=int, default=etcd.NODES)
    parser.add_argument("--elections", type=int, default=1)
    parser.add_argument("--lines", type=int, default=0)
    parser.add_argument("--runs", type=int, default=0, help="earlier runs of each line's job")
    options = parser.parse_args()
    seconds = LEASE_S if options.quick else 60  # includes the work that is done once a minute exactly once
    single = options.elections == 1
    case = f"{options.elections} election{'' if single else 's'}, {options.instances} instances"
    state_directories: list[Path] = []
    with ExitStack() as stack:
        if options.lines:
            case = f"{options.lines} guarded lines"
            case += f", {options.runs} runs each" if options.runs else ""
            nodes = start_agents_with_cron(stack, options.lines, options.runs)
            agents, servers = [node.pid for node in nodes], []
            state_directories = [node.state for node in nodes]
        else:
            agents, servers = start_agents(stack, options.elections, options.instances)
        groups = {(case, OWN): agents}
        if single and len(servers) == etcd.NODES:
            groups[SERVER_CASE, OWN] = servers
            if etcd.is_installed():
                groups[case, "`etcdctl lock`"], groups[SERVER_CASE, etcd.version()] = start_etcd(stack)
            else:
                report_row(case, "etcd", (), etcd.ABSENT)
        time.sleep(seconds * (2 if options.runs else 0.25))  # exclude the work that follows start-up or runs
        with ExitStack() as meters:
            usage = {
                pid: meters.enter_context(measure_usage(pid)) for pids in groups.values() for pid in pids
            }
            time.sleep(seconds)
        for (name, system), pids in groups.items():
            max_rss = MAX_RSS_MB if single and pids is agents else None
            figures = [
                Figure("RSS", max(memory(pid).rss for pid in pids), "MB", most=max_rss),
                Figure("PSS", max(memory(pid).pss for pid in pids), "MB"),
                Figure("CPU", max(usage[pid].cpu for pid in pids), "%"),
                Figure("wakeups", max(usage[pid].wakeups for pid in pids), "/s"),
            ]
            if state_directories:
                figures.append(Figure("disk", max(map(size_mb, state_directories)), "MB"))
            report_row(name, system, figures, f"maximum of {len(pids)} processes over {seconds} s")
    return exit_code()


def size_mb(directory: Path) -> float:
    """Return the total size of a directory's files."""
    return sum(file.stat().st_size for file in directory.iterdir()) / 1e6


def start_agents(stack: ExitStack, elections: int, instances: int) -> tuple[list[int], list[int]]:
    """Start a cluster, and return the process ids of its agents and of its servers."""
    directory = Path(stack.enter_context(in_memory()))
    quorum = stack.enter_context(quorum_of(instances, transport="tcp"))

    def settings(priority: int) -> Settings:
        return Settings(quorum.urls, f"{LEASE_S}s", {f"e{number}": priority for number in range(elections)})

    cluster = stack.enter_context(Cluster(directory, settings(100), "", quorum))
    crontabs = CrontabTree(directory / "root")

    def start(name: str, priority: int) -> Node:
        node = cluster.add(name, settings(priority))
        node.environment["LEADER_CRON_ROOT"] = str(crontabs.root)
        node.start()
        return node

    first = start(NODES[0], 100)
    until(
        lambda: all(view["role"] == "holder" for view in first.status()["elections"]),
        f"{first} leads every election",
        60,
    )
    for name in NODES[1:]:
        start(name, 50)
    return [node.pid for node in cluster.nodes.values()], [quorum.pid(index) for index in range(instances)]


def start_agents_with_cron(stack: ExitStack, count: int, runs: int) -> list[Node]:
    """Start nodes with daily jobs on distinct schedules, none of them due soon."""
    cluster = stack.enter_context(cron_cluster(names=NODES, lease=f"{LEASE_S}s"))
    hour = time.localtime().tm_hour + 2
    lines = [f"{n % 60} {(hour + n // 60 % 20) % 24} * * * root record job-{n}\n" for n in range(count)]
    nodes = cluster.nodes.values()
    for node in nodes:
        for first in range(0, count, LINES_PER_FILE):
            text = "".join(lines[first : first + LINES_PER_FILE])
            node.write_crontab(f"SHELL=/usr/bin/leader-once\n{text}", f"jobs-{first}")
        node.start_cron()
        node.start()
    leader = until(cluster.leader, "a node leads", 60)
    assert all(len(inventory_of(node)["lines"]) == count for node in nodes)
    for line in inventory_of(leader)["lines"] * runs:
        assert run_job(leader, line["job"]) == "yours"
    return list(nodes)


def start_etcd(stack: ExitStack) -> tuple[list[int], list[int]]:
    """Start etcd with clients that compete for a lock, and return the process ids of clients and servers."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="lb-")))
    servers = stack.enter_context(etcd.start_cluster(directory))
    clients = stack.enter_context(Peers(servers.command("lock", f"--ttl={LEASE_S}", "NAME"), len(NODES)))
    return clients.pids, [process.pid for process in servers.processes]


if __name__ == "__main__":
    sys.exit(main())
