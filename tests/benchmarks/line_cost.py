"""The cost of `is-leader` lines that claim their runs under real cron: one call, and 200 lines at once.

    python -m tests.benchmarks.line_cost [--quick] [--only call|burst]

The package is installed from a wheel, on one node that has the machine's cores to itself. Needs root.

Goals: a claiming call takes no more time or memory than `leader-once`, and 200 lines that are due together
all start within 15 s.
"""

import argparse
import os
import select
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from leader.base.clock import now_ns
from leader.base.durations import MILLISECOND_NS
from tests.benchmarks.lease import LEASE
from tests.benchmarks.pairs import ratio_figures
from tests.benchmarks.previous_release import install_checkout
from tests.benchmarks.published import CLAIMING_CALL, LINES_DUE_TOGETHER
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.benchmarks.ticks_cron import jobs_claimed_by_lines
from tests.e2e.released import Release
from tests.support.agents import short_directory
from tests.support.cron_cluster import MINUTE_S, CronCluster, cron_cluster
from tests.support.polling import WAIT_TIMEOUT_S

USER = "www-data"
"""The user of all lines, as in a web application's crontab."""
BURST_LINES, MAX_START_S = 200, 15
LAST_START_AT_S = 50
"""No call waits longer than this, in seconds after the minute."""
MINUTE_IN_S = 25
"""Lets the new servers vote, which they do after one lease, before the lines are due."""

GUARDED_COMMANDS = {"line": "leader is-leader && {job}", "once": "leader-once -c 'LEADER_JOB={name} {job}'"}
GATE = """\
trap 'exec {python} -IS {directory}/report_usage.py >{directory}/events' EXIT
echo waiting >{directory}/events
read -r _ <"{directory}/gates/$CALL"
"""
"""Each line sources this first. It waits for its turn, and reports its processes' usage when it ends."""
REPORT_USAGE = """\
import resource
usage = resource.getrusage(resource.RUSAGE_CHILDREN)
print(usage.ru_maxrss * 1024 / 1e6, (usage.ru_utime + usage.ru_stime) * 1000)
"""


class CallCost(NamedTuple):
    """The time from a guard's call to its job's start, the guard's peak memory, and the line's CPU time."""

    time_ms: float
    rss_mb: float
    cpu_ms: float


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--only", choices=("call", "burst"))
    options = parser.parse_args()
    with short_directory() as directory:
        directory.chmod(0o755)
        version = install_checkout(directory)
        if options.only != "burst":
            compare_calls(version, rounds=5 if options.quick else 30)
        if options.only != "call":
            measure_burst(version)
    return exit_code()


@contextmanager
def single_node(version: Release, more: str = "") -> Iterator[CronCluster]:
    """Yield a cluster of one node, `a`, on which this version is installed. Call `start` next."""
    with cron_cluster(names="", lease=LEASE, more=more) as cluster:
        cluster.add("a", programs=version.programs).program = version.command
        yield cluster


def count_line_claims(cluster: CronCluster) -> int:
    """Count the jobs that an `is-leader` line has claimed."""
    return len(set.union(*map(jobs_claimed_by_lines, cluster.settings.urls)))


def compare_calls(version: Release, rounds: int) -> None:
    """Measure claiming calls and calls of `leader-once` in turns.

    Cron starts all lines in the same minute, and each waits at a gate until the previous one has ended. So
    both guards are called by cron's shell, on an idle machine, and each call is the first run of its job.
    """
    calls = [
        (guard, number)
        for number in range(rounds)
        for guard in list(GUARDED_COMMANDS)[:: (-1) ** number]  # neither always goes first
    ]
    with single_node(version, f'[jobs]\nusers = ["{USER}"]') as cluster:
        directory = cluster.directory
        (directory / "gate.sh").write_text(GATE.format(python=sys.executable, directory=directory))
        (directory / "report_usage.py").write_text(REPORT_USAGE)
        (directory / "gates").mkdir()
        gates = [directory / "gates" / f"call{index}" for index in range(len(calls))]
        for pipe in (directory / "events", *gates):
            os.mkfifo(pipe)
            pipe.chmod(0o666)
        lines = (_gated_line(guard, gate) for (guard, _), gate in zip(calls, gates, strict=True))
        cluster.nodes["a"].write_crontab("".join(lines))
        with _event_reader(directory / "events") as events:
            cluster.start(MINUTE_IN_S)
            cluster.sleep_until(cluster.next_minute())
            assert [next(events) for _ in calls] == ["waiting"] * len(calls)
            costs = {call: _measure_call(gate, events) for call, gate in zip(calls, gates, strict=True)}
        assert count_line_claims(cluster) == rounds
    _report_calls([(costs["line", n], costs["once", n]) for n in range(rounds)])


def _gated_line(guard: str, gate: Path) -> str:
    directory = gate.parent.parent
    command = GUARDED_COMMANDS[guard].format(name=gate.name, job=f"/bin/echo started >{directory}/events")
    return f"* * * * * {USER} export CALL={gate.name}; . {directory}/gate.sh; {command}\n"


@contextmanager
def _event_reader(pipe: Path) -> Iterator[Iterator[str]]:
    """Yield the lines that the crontab's lines write to a named pipe."""

    def read_lines(descriptor: int) -> Iterator[str]:
        while select.select([descriptor], [], [], WAIT_TIMEOUT_S)[0]:
            yield from os.read(descriptor, 65536).decode().splitlines()
        raise TimeoutError("no crontab line has reported anything")

    descriptor = os.open(pipe, os.O_RDWR)  # as a writer too, it never sees the end of the input
    try:
        yield read_lines(descriptor)
    finally:
        os.close(descriptor)


def _measure_call(gate: Path, events: Iterator[str]) -> CallCost:
    start_ns = now_ns()
    gate.write_text("go\n")
    assert next(events) == "started", f"the job of {gate.name} did not start"
    time_ms = (now_ns() - start_ns) / MILLISECOND_NS
    return CallCost(time_ms, *map(float, next(events).split()))


def _report_calls(pairs: list[tuple[CallCost, CallCost]]) -> None:
    """Report the medians of the claiming calls, and their ratios to those of `leader-once`."""
    line, once = (CallCost(*map(median, zip(*costs, strict=True))) for costs in zip(*pairs, strict=True))
    times = [(line_cost.time_ms, once_cost.time_ms) for line_cost, once_cost in pairs]
    figures = (
        Figure("time", line.time_ms, "ms"),
        *ratio_figures(times, median, "times `leader-once`", max_ratio=1),
        Figure("RSS", line.rss_mb, "MB"),
        Figure("memory ratio", line.rss_mb / once.rss_mb, "times `leader-once`", most=1),
        Figure("CPU ratio", line.cpu_ms / once.cpu_ms, "times"),
        Figure("of", len(pairs), "times"),
    )
    report_row(CLAIMING_CALL, OWN, figures, "against `leader-once`")


def measure_burst(version: Release) -> None:
    """Measure when the last of many lines starts its job. The user is not in `jobs.users`."""
    with single_node(version) as cluster:
        starts_file = cluster.directory / "starts"
        starts_file.touch()
        starts_file.chmod(0o666)
        # The jobs keep running, so that the agent watches all of them at once.
        line = rf"* * * * * {USER} leader is-leader && date '+{{}} \%s.\%N' >>{starts_file} && sleep 40"
        cluster.nodes["a"].write_crontab("".join(f"{line.format(n)}\n" for n in range(BURST_LINES)))
        cluster.start(MINUTE_IN_S)
        minute = cluster.next_minute()
        for second in range(MAX_START_S, LAST_START_AT_S):
            cluster.sleep_until(minute, second)
            starts = [row.split() for row in starts_file.read_text().splitlines()]
            if len(starts) >= BURST_LINES:
                break
        assert count_line_claims(cluster) >= len(starts), "a line has started its job without a claim"
    counts = Counter(int(number) for number, _ in starts)
    figures = (
        Figure("not started once", sum(counts[n] != 1 for n in range(BURST_LINES)), "", most=0),
        Figure("latest start", max(float(at) for _, at in starts) - minute * MINUTE_S, "s", most=MAX_START_S),
    )
    report_row(LINES_DUE_TOGETHER, OWN, figures, "from the due time; cron itself waits 1 s")


if __name__ == "__main__":
    sys.exit(main())
