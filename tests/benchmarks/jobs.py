"""Compare the time of `leader jobs` with 500 jobs and with 50, on a terminal.

    python -m tests.benchmarks.jobs --times 21

Two real agents are called alternately. Each job has a crontab line and three runs; one in ten is failing.
The crontabs need root.
"""

import argparse
import os
import statistics
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from leader.base.clock import now_ns
from leader.base.durations import MILLISECOND_NS
from tests.benchmarks.goals import check_max, exit_code
from tests.benchmarks.lease import LEASE
from tests.benchmarks.status import COMMAND, on_terminal
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.example_jobs import install_crontab
from tests.support.inventories import inventory_of
from tests.support.job_api import run_job
from tests.support.polling import until

SIZES = (50, 500)
MAX_RATIO = 2


@contextmanager
def agent_with_jobs(count: int) -> Iterator[Node]:
    """Run a one-node cluster with this many jobs."""
    with (
        quorum_of(1) as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, LEASE), "") as cluster,
    ):
        node = cluster.add("web-1")
        lines = (f"{n % 60} {n % 24} 1 1 * root leader once job-{n} -- /bin/echo {n}\n" for n in range(count))
        install_crontab(node, "".join(lines))
        node.start()
        until(node.leads, "the agent leads")
        assert len(inventory_of(node)["lines"]) == count
        for number in [*range(count)] * 3:
            decision = run_job(node, f"job-{number}", code=int(number % 10 == 0))
            assert decision == "yours", decision
        yield node


def main() -> int:
    """Print the medians and their ratio; return 3 if the goal is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--times", type=int, default=21)
    times = parser.parse_args().times
    with ExitStack() as stack:
        nodes = [stack.enter_context(agent_with_jobs(size)) for size in SIZES]
        samples: dict[Node, list[float]] = {node: [] for node in nodes}
        for node in nodes * times:
            os.environ.update(node.environment)
            started_ns = now_ns()
            on_terminal([str(COMMAND), "jobs", "--socket", str(node.socket)])
            samples[node].append((now_ns() - started_ns) / MILLISECOND_NS)
    few, many = map(statistics.median, samples.values())
    case = "500 jobs against 50, on a terminal"
    goal = check_max(case, many / few, MAX_RATIO, "times")
    print(f"{case}: {many:.0f} / {few:.0f} ms = {many / few:.2f}; {goal}")
    return exit_code()


if __name__ == "__main__":
    sys.exit(main())
