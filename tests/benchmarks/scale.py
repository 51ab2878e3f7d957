"""Instance load and election convergence, from three to a thousand candidates.

    python -m tests.benchmarks.scale --nodes 3 300
    python -m tests.benchmarks.scale --nodes 1000 --lease 60 --ends 1
    python -m tests.benchmarks.scale --nodes 10 --elections 1 10 100
    python -m tests.benchmarks.scale --nodes 100 --instances 3 7

The agents and their connections are real, but many share a process. An instance's CPU usage and calls are
measured in steady state. Then, with one election on five instances, the leader crashes and later releases its
lease, several times each. Goals: at a 10 s lease an instance uses under 5 % of a core, and the winner needs
no more claims than among three. Two cores can run a thousand agents only at a longer lease; `served` measures
their load on an instance at the default lease.
"""

import argparse
import math
import statistics
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import product
from pathlib import Path

from leader.demo.local_servers import LocalRedisServers
from tests.benchmarks.crowds import AgentPool, FailoverResult, start_agent_pool
from tests.benchmarks.meter import ProcessUsage, ServerTraffic, measure_traffic, measure_usage
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row

LEASE_S = 10
"""The lease that the goals apply to."""
MAX_CPU_PERCENT, MAX_CLAIMS = 5.0, 2.0
FAILOVER_TIMEOUT_LEASES, START_TIMEOUT_LEASES = 6, 12
"""Timeouts, in multiples of the lease duration."""


@dataclass(frozen=True, slots=True)
class Size:
    """Cluster size, measurement duration, and the number of leader crashes and releases."""

    nodes: int
    elections: int
    instances: int
    lease_s: int
    seconds: float
    ends: int

    def __str__(self) -> str:
        plural = "s" if self.elections > 1 else ""
        return f"{self.nodes:,} nodes, {self.elections} election{plural}, {self.instances} instances"


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    costs = {}
    for size in sizes():
        cpu = measure(size)
        if cpu is not None and size.ends:
            costs[size.nodes] = cpu
    report_scaling(costs)
    return exit_code()


def sizes() -> Iterator[Size]:
    """Yield the sizes requested on the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--nodes", type=int, nargs="+", default=[3])
    parser.add_argument("--elections", type=int, nargs="*", default=[])
    parser.add_argument("--instances", type=int, nargs="*", default=[])
    parser.add_argument("--lease", type=int, default=LEASE_S, help="seconds")
    parser.add_argument("--ends", type=int, default=3, help="how often the leader crashes, and releases")
    options = parser.parse_args()
    by_cost_alone = bool(options.elections or options.instances)
    seconds, ends = (5, 1) if options.quick else (4 * options.lease, options.ends)
    for nodes, elections, instances in product(
        options.nodes, options.elections or [1], options.instances or [5]
    ):
        yield Size(nodes, elections, instances, options.lease, seconds, 0 if by_cost_alone else ends)


def measure(size: Size) -> float | None:
    """Measure one size; return an instance's steady-state CPU percentage, or None if it never settles."""
    with (
        tempfile.TemporaryDirectory(prefix="lb-") as directory,
        LocalRedisServers(Path(directory) / "q", size.instances, "tcp") as quorum,
        start_agent_pool(size.nodes, size.elections, quorum.urls, f"{size.lease_s}s", size.lease_s) as crowd,
    ):
        if not crowd.settled(size.elections, START_TIMEOUT_LEASES * size.lease_s):
            report_failure(size, crowd, quorum)
            return None
        crowd.wait(size.lease_s)  # let the last agents join and be discovered
        cpu = meter(size, crowd, quorum)
        for how in ("crash", "release") if size.ends else ():
            report_failovers(size, how, [measure_failover(size, crowd, how) for _ in range(size.ends)])
        return cpu


def measure_failover(size: Size, crowd: AgentPool, how: str) -> FailoverResult | None:
    """Measure one failover, then wait one lease for the old leader to rejoin."""
    ending = crowd.end_leader(how, FAILOVER_TIMEOUT_LEASES * size.lease_s)
    crowd.wait(size.lease_s)
    return ending


def meter(size: Size, crowd: AgentPool, quorum: LocalRedisServers) -> float:
    """Measure and report the steady-state load, and return the instances' mean CPU percentage."""
    with ExitStack() as stack:
        instances = [stack.enter_context(measure_usage(quorum.pid(index))) for index in range(size.instances)]
        processes = [stack.enter_context(measure_usage(process.pid)) for process in crowd.processes]
        served = stack.enter_context(measure_traffic(quorum.urls[0]))
        lost = sum(told.what == "lost" for told in crowd.listen(size.seconds))
    report_steady_state(size, instances, processes, served, lost)
    return mean_cpu(instances)


def mean_cpu(instances: Sequence[ProcessUsage]) -> float:
    """Return the instances' mean CPU usage, in percent of a core."""
    return statistics.mean(used.cpu for used in instances)


def report_steady_state(
    size: Size,
    instances: Sequence[ProcessUsage],
    processes: Sequence[ProcessUsage],
    served: ServerTraffic,
    lost: int,
) -> None:
    """Report the steady-state row."""
    cpu = mean_cpu(instances)
    report_row(
        f"{size}: steady",
        OWN,
        [
            cost(size, cpu),
            Figure("calls", served.scripts, "/s"),
            Figure("commands", served.commands, "/s"),
            Figure("a call", cpu * 10_000 / max(served.scripts, 0.001), "us of it"),
            Figure("sent to it", served.received / 1000, "kB/s"),
            Figure("received", served.sent / 1000, "kB/s"),
            Figure("CPU of a node", sum(used.cpu for used in processes) / size.nodes, "%"),
            Figure("lost leaderships", lost, "", most=0),
        ],
        f"agents in {len(processes)} processes, real connections, lease {size.lease_s} s",
    )


def cost(size: Size, cpu: float) -> Figure:
    """Return an instance's CPU figure, with the goal if it applies to this lease."""
    return Figure("CPU of an instance", cpu, "%", most=MAX_CPU_PERCENT if size.lease_s == LEASE_S else None)


def report_scaling(costs: Mapping[int, float]) -> None:
    """Report CPU growth and the node count that saturates a core, extrapolated from the two largest sizes."""
    if len(costs) < 2:
        return
    *_, (few, cheap), (many, dear) = sorted(costs.items())
    power = math.log(dear / cheap) / math.log(many / few)
    if power <= 0:
        return
    report_row(
        "an instance is saturated",
        OWN,
        [
            Figure("by", many * (100 / dear) ** (1 / power), "nodes"),
            Figure("cost grows with the number of nodes to the power of", power, ""),
        ],
        f"extrapolated from {few} and {many} nodes, 1 election, 5 instances",
    )


def report_failovers(size: Size, how: str, endings: Sequence[FailoverResult | None]) -> None:
    """Report the failovers after crashes or after releases."""
    case = f"{size}: {how} of the leader"
    known = [ending for ending in endings if ending is not None]
    unsettled = Figure("unsettled", len(endings) - len(known), f"of {len(endings)}", most=0)
    if not known:
        report_row(case, OWN, [unsettled])
        return
    report_row(
        case,
        OWN,
        [
            Figure("p50", statistics.median(each.leaderless_ms for each in known), "ms"),
            Figure("worst", max(each.leaderless_ms for each in known), "ms"),
            Figure("from the first claim", statistics.median(each.settling_ms for each in known), "ms"),
            Figure("claims of the winner", max(each.claims for each in known), "", most=MAX_CLAIMS),
            Figure("herd", max(each.herd for each in known), "claimed"),
            unsettled,
        ],
    )


def report_failure(size: Size, crowd: AgentPool, quorum: LocalRedisServers) -> None:
    """Report a size that overloaded the quorum or this machine."""
    with ExitStack() as stack:
        instances = [stack.enter_context(measure_usage(quorum.pid(index))) for index in range(size.instances)]
        crowd.wait(size.lease_s)
    cpu = mean_cpu(instances)
    of = len(crowd.processes)
    report_row(
        f"{size}: not settled within {START_TIMEOUT_LEASES * size.lease_s} s",
        OWN,
        [
            Figure("led", len(crowd.holders), f"of {size.elections} elections", least=size.elections),
            Figure("started", crowd.started, f"of {of} processes with all of their agents", least=of),
            cost(size, cpu),
        ],
    )


if __name__ == "__main__":
    sys.exit(main())
