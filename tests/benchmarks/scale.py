"""Load of many real agents on one server of the quorum.

    python -m tests.benchmarks.scale [--nodes 300] [--quick]

The agents and their connections are real, but many share a process. Goals: in steady state a server uses
under 5 % of a core, and no leadership is lost. Two cores cannot run a thousand agents, so `served`
emulates them.
"""

import argparse
import statistics
import sys
from contextlib import ExitStack

from tests.benchmarks.crowds import start_agent_pool
from tests.benchmarks.lease import LEASE_S
from tests.benchmarks.meter import measure_usage
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.support.agents import quorum_of

INSTANCES = 5
MAX_CPU_PERCENT = 5.0
START_TIMEOUT_S, DURATION_S = 120, 40


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--nodes", type=int, default=300)
    options = parser.parse_args()
    measure(options.nodes, 5 if options.quick else DURATION_S)
    return exit_code()


def measure(nodes: int, seconds: float) -> None:
    """Start this many agents, and report the servers' mean CPU usage over `seconds`."""
    with (
        quorum_of(INSTANCES, transport="tcp") as quorum,
        start_agent_pool(nodes, quorum.urls, LEASE_S) as pool,
    ):
        pool.wait_until_settled(START_TIMEOUT_S)
        pool.wait(LEASE_S)  # let the last agents join and be discovered
        with ExitStack() as meters:
            usages = [meters.enter_context(measure_usage(quorum.pid(index))) for index in range(INSTANCES)]
            lost = sum(event == "lost" for event in pool.listen(seconds))
    report_row(
        f"{nodes:,} nodes, 1 election, {INSTANCES} instances: steady",
        OWN,
        [
            Figure(
                "CPU of an instance", statistics.mean(usage.cpu for usage in usages), "%", MAX_CPU_PERCENT
            ),
            Figure("lost leaderships", lost, "", most=0),
        ],
        f"agents in {len(pool.processes)} processes, real connections, lease {LEASE_S} s",
    )


if __name__ == "__main__":
    sys.exit(main())
