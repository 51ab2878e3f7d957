"""Margin between the end of an uncooperative job and the lease deadline, after loss of the quorum.

    python -m tests.benchmarks.deadline --times 50

Uses a real agent, three embedded servers that all hang at once, a 2 s lease, and `leader run` with a job that
ignores SIGTERM and has children outside its process group. The deadline is the latest one that the agent
reported. Goal: no process is left at the deadline.
"""

import argparse
import statistics
import subprocess
import sys
import time

from leader.base.clock import now_ns
from leader.errors import AgentUnreachable
from tests.benchmarks.goals import check_max, exit_code
from tests.benchmarks.nodes import Cluster, Node
from tests.benchmarks.own import own_cluster
from tests.support.polling import until
from tests.support.redis_servers import RedisServers
from tests.support.stubborn_job import StubbornJob

INSTANCES = 3
MILLISECOND_NS = 1_000_000


def lease_deadline_ns(node: Node) -> int:
    """Return the lease deadline that the agent reports, or 0 if it does not report leadership."""
    asked_ns = now_ns()
    try:
        answer = node.client.leadership()
    except AgentUnreachable:
        return 0
    return asked_ns + answer.remaining_ms * MILLISECOND_NS if answer.leader else 0


def measure(cluster: Cluster, quorum: RedisServers) -> float:
    """Return the milliseconds from the exit of the job's last process until the deadline."""
    node = cluster.wait_for_leader()
    job = StubbornJob(cluster.directory, f"job{now_ns()}")
    environment = {"PATH": "/usr/bin:/bin", "LEADER_SOCKET": str(node.socket_path)}
    with subprocess.Popen(
        [sys.executable, "-m", "leader", "run", "--", *job.command],
        env=environment,
        stderr=subprocess.DEVNULL,
    ) as run:
        until(job.has_begun, "the job has begun")
        deadline_ns = lease_deadline_ns(node)
        for index in range(INSTANCES):
            quorum.hang(index)
        while job.alive():
            deadline_ns = max(deadline_ns, lease_deadline_ns(node))
            time.sleep(0.001)
        gone_ns = now_ns()
        while sure := lease_deadline_ns(node):
            deadline_ns = max(deadline_ns, sure)
        for index in range(INSTANCES):
            quorum.resume(index)
        run.wait()
    assert deadline_ns, "the lease was lost before the servers hung, so there is no deadline to compare"
    return (deadline_ns - gone_ns) / MILLISECOND_NS


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--times", type=int, default=50)
    times = parser.parse_args().times
    with own_cluster(2, 1, INSTANCES) as (cluster, quorum):
        margins = [measure(cluster, quorum) for _ in range(times)]
    late = -min(margins)
    verdict = check_max("a stubborn job is gone after the deadline", late, 0, "ms")
    print(
        f"job gone before the deadline: {times} times, median {statistics.median(margins):.0f} ms before, "
        f"at least {min(margins):.0f} ms, {verdict}"
    )
    return exit_code()


if __name__ == "__main__":
    sys.exit(main())
