"""CPU time and memory of one running job under `leader-once`, beside `flock` and no guard at all.

    python -m tests.benchmarks.job_cost [--quick]

Each guard runs 20 jobs at once, which only wait for the end of their input. Memory is the PSS of all their
processes, and CPU time counts from their start to their exit. The agent's share is not included.
"""

import argparse
import os
import resource
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

import psutil

from leader.base.clock import now_ns
from leader.guards.processes import adopt_orphans
from tests.benchmarks.lease import LEASE
from tests.benchmarks.meter import memory
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.e2e.installed import PROJECT, install
from tests.e2e.released import Release
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory

JOBS = 20
LINE = "echo started; cat"
CASE = "one running job"


class Guard(NamedTuple):
    """A way to run `LINE`. Each call of `command` returns the command of a new job."""

    case: str
    system: str
    command: Callable[[], list[str]]
    environment: dict[str, str]


class JobCost(NamedTuple):
    """The average cost of one job."""

    cpu_ms: float
    pss_mb: float
    processes: float


def main() -> int:
    """Run the benchmark, which has no goal."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    rounds = 3 if parser.parse_args().quick else 9
    adopt_orphans()  # the process that keeps a job's output detaches from the guard
    with ExitStack() as stack:
        directory = stack.enter_context(short_directory())
        program = f"{Release(PROJECT, install(directory / 'new')).command[0]}-once"
        guards = [
            Guard(CASE, "`flock`", partial(flock_command, directory), {}),
            Guard(CASE, "no guard", lambda: ["/bin/sh", "-c", LINE], {}),
        ]
        for case, settings in ((CASE, ""), (f"{CASE}, `keep_output`", "[jobs]\nkeep_output = true")):
            environment = start_agent(stack, settings).base_environment()
            guards.append(Guard(case, OWN, partial(leader_once_command, program), environment))
        results = [[measure(guard) for guard in guards] for _ in range(rounds)]
    for index, guard in enumerate(guards):
        report(guard, [(costs[index], costs[0]) for costs in results])
    return exit_code()


def start_agent(stack: ExitStack, settings: str) -> Node:
    """Start three servers and one agent, and return it once it leads."""
    quorum, directory = stack.enter_context(quorum_of(3)), stack.enter_context(short_directory())
    cluster = Cluster(directory, Settings(quorum.urls, LEASE, more=settings), "a", quorum)
    return stack.enter_context(cluster).settle()


def flock_command(directory: Path) -> list[str]:
    """Return a command with a lock file of its own."""
    return ["flock", "-n", str(directory / f"{now_ns()}.lock"), "/bin/sh", "-c", LINE]


def leader_once_command(program: str) -> list[str]:
    """Return a command with a job name of its own."""
    return [program, "-c", f"LEADER_JOB=job{now_ns()} {LINE}"]


def measure(guard: Guard) -> JobCost:
    """Start the jobs, measure their memory while all are running, and end them."""
    environment, start_s = {"PATH": os.defpath, **guard.environment}, children_cpu_s()
    unrelated = descendants()
    with ExitStack() as stack:
        start = partial(subprocess.Popen, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        jobs = [stack.enter_context(start(guard.command())) for _ in range(JOBS)]
        for job in jobs:
            # The echo of a line proves that `cat` is running.
            job.stdin.write(b"ready\n")
            job.stdin.flush()
            assert [job.stdout.readline(), job.stdout.readline()] == [b"started\n", b"ready\n"]
        pids = descendants() - unrelated
        pss_mb = sum(memory(pid).pss for pid in pids)
    assert not any(job.returncode for job in jobs)
    for pid in pids & descendants():
        os.waitpid(pid, 0)  # an orphan's CPU time counts only once it has been reaped
    return JobCost((children_cpu_s() - start_s) * 1000 / JOBS, pss_mb / JOBS, len(pids) / JOBS)


def descendants() -> set[int]:
    """Return the IDs of all descendants of this process."""
    return {child.pid for child in psutil.Process().children(recursive=True)}


def children_cpu_s() -> float:
    """Return the CPU time of all child processes that have ended, including their own children."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def report(guard: Guard, pairs: list[tuple[JobCost, JobCost]]) -> None:
    """Report the medians of a guard's costs, each paired with the cost of `flock` in the same round."""
    figures = [
        Figure("CPU", median(cost.cpu_ms for cost, _ in pairs), "ms"),
        Figure("PSS", median(cost.pss_mb for cost, _ in pairs), "MB"),
        Figure("processes", median(cost.processes for cost, _ in pairs), ""),
    ]
    if guard.system == OWN:
        cpu_ratio = median(cost.cpu_ms / flock.cpu_ms for cost, flock in pairs)
        figures.append(Figure("ratio", cpu_ratio, "times the CPU of `flock`"))
    report_row(guard.case, guard.system, figures, f"medians of {len(pairs)} rounds of {JOBS} jobs at once")


if __name__ == "__main__":
    sys.exit(main())
