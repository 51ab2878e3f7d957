"""CPU time and requests that services cost their agent, against no client and `leader run --forever`.

    python -m tests.benchmarks.service_cost [--seconds 60]

Each case has its own cluster of two agents at a 10 s lease, with the same clients on both: they run on the
leader and wait on the follower. All clusters are measured at once, after the services have become stable.
"""

import argparse
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from leader.base.durations import SECOND_NS
from leader.guards.restart_policy import STABLE_NS
from leader.model.services import MAX_SERVICES
from tests.benchmarks.meter import measure_usage
from tests.benchmarks.nodes import in_memory
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.support.agents import Cluster, Node, Settings, quorum_of
from tests.support.request_counter import RequestCounter

LEASE_S = 10
STARTUP_S = 15
CASES: dict[str, list[tuple[str, ...]]] = {
    "no client": [],
    "1 service": [("--service", "worker")],
    f"{MAX_SERVICES} services": [("--service", f"worker{number}") for number in range(MAX_SERVICES)],
    "1 `leader run --forever`": [("--forever",)],
}
"""The options of each client."""


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--seconds", type=float, default=60)
    seconds = parser.parse_args().seconds
    with ExitStack() as stack:
        clusters = {case: start_cluster(stack) for case in CASES}
        nodes, counters = {}, {}
        for case, cluster in clusters.items():
            leader = cluster.wait_for_leader()
            for role, node in (("leader", leader), ("follower", *cluster.others(leader))):
                name = f"a {role} with {case}"
                nodes[name], counters[name] = node, start_clients(stack, node, CASES[case])
        time.sleep(STABLE_NS / SECOND_NS + STARTUP_S)
        before = {name: counter.count for name, counter in counters.items()}
        with ExitStack() as meters:
            usage = {name: meters.enter_context(measure_usage(node.pid)) for name, node in nodes.items()}
            time.sleep(seconds)
        requests = {name: counter.count - before[name] for name, counter in counters.items()}
        for name, node in nodes.items():
            assert node.leads() == name.startswith("a leader"), f"the leadership of {name} has moved"
            figures = [
                Figure("CPU", usage[name].cpu, "%"),
                Figure("requests", requests[name] * 60 / seconds, "/min"),
            ]
            report_row(name, OWN, figures, f"the agent, over {seconds:g} s")
    return exit_code()


def start_cluster(stack: ExitStack) -> Cluster:
    """Start two agents and their servers."""
    directory = Path(stack.enter_context(in_memory()))
    quorum = stack.enter_context(quorum_of(3, transport="tcp"))
    return stack.enter_context(Cluster(directory, Settings(quorum.urls, f"{LEASE_S}s"), "ab", quorum))


def start_clients(stack: ExitStack, node: Node, clients: list[tuple[str, ...]]) -> RequestCounter:
    """Start a `leader run` with each of these options, and return the counter of their requests."""
    counter = stack.enter_context(RequestCounter(node.socket, "counted"))
    for options in clients:
        node.begin("run", "--socket", str(counter.path), *options, "--", "sleep", "infinity")
    return counter


if __name__ == "__main__":
    sys.exit(main())
