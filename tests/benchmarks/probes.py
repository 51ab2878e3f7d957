"""Throughput of load balancer probes: `/leader` requests per second on one core, one connection each.

    python -m tests.benchmarks.probes --requests 20000

`ab` sends requests over TCP to a follower, from another core if there is one. Since the machine
may be shared, the metric is requests per second of the agent's CPU time.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

import psutil

from tests.benchmarks.goals import exit_code, record_value
from tests.benchmarks.lease import LEASE
from tests.support.agents import Cluster, Node, Settings
from tests.support.ports import free_port
from tests.support.redis_servers import RedisServers


def measure(node: Node, port: int, requests: int) -> tuple[float, float]:
    """Return requests per second of the agent's CPU time, and per second of wall time."""
    agent = psutil.Process(node.pid)
    before = sum(agent.cpu_times()[:2])
    command = ["ab", "-q", "-n", str(requests), "-c", "16", f"http://127.0.0.1:{port}/leader"]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    spent = sum(agent.cpu_times()[:2]) - before
    found = re.search(r"Requests per second: +([\d.]+)", done.stdout)
    assert found, done.stdout
    return requests / spent, float(found[1])


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, default=20_000)
    requests = parser.parse_args().requests
    ports = {name: free_port() for name in "ab"}
    with (
        tempfile.TemporaryDirectory(prefix="lb-") as directory,
        RedisServers(Path(directory) / "q", 3, "tcp") as quorum,
    ):
        cluster = Cluster(Path(directory), Settings(quorum.urls, LEASE), "")
        for name, port in ports.items():
            cluster.add(name, Settings(quorum.urls, LEASE, more=f'[api]\nlisten = "127.0.0.1:{port}"'))
        with cluster:
            if len(cores := sorted(os.sched_getaffinity(0))) > 1:
                with suppress(OSError):
                    os.sched_setaffinity(0, cores[1:])
                    for node in cluster.nodes.values():
                        os.sched_setaffinity(node.pid, cores[:1])
            (follower,) = cluster.others(cluster.settle(instances=0))
            measure(follower, ports[follower.name], requests // 10)  # warm-up
            per_cpu, per_s = measure(follower, ports[follower.name], requests)
    record_value("standby GET", per_cpu, "requests per CPU second")
    print(f"{per_cpu:,.0f} requests per CPU second; {per_s:,.0f}/s")
    return exit_code()


if __name__ == "__main__":
    sys.exit(main())
