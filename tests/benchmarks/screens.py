"""The cost of `leader top` and the web page with 2,000 jobs and a full run log.

    python -m tests.benchmarks.screens [--quick]

One agent has unnamed jobs with ten runs each, and a log whose rows all lie in the last 24 hours. `top`
watches it, first while it is idle and then while jobs end.

An idle `top` is also compared with the previous release's. Both watch the same agent at the same time, on
terminals that are large enough for every panel.

Goals: no screen keeps the agent from answering a probe for a tenth of its lease, and an idle `top` needs at
most 1.2 times the previous release's CPU. Needs root and the git history.
"""

import argparse
import sqlite3
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from itertools import cycle

from leader.api.transport import send_request
from leader.base.capacity import MAX_LINES
from leader.base.clock import now_ns, wall_ms
from leader.base.durations import DAY_MS, MILLISECOND_NS, MINUTE_NS, SECOND_NS
from leader.jobs.run_log import run_table
from leader.jobs.run_log.coverage import Period
from tests.benchmarks.meter import cpu_ns, memory
from tests.benchmarks.previous_release import install_versions
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.benchmarks.run_log import log_file
from tests.benchmarks.run_log_storage import RANDOM, create_run
from tests.e2e.released import PREVIOUS_RELEASE, Release
from tests.e2e.terminal import Terminal, on_terminal
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.example_jobs import install_crontab
from tests.support.inventories import inventory_of
from tests.support.job_api import run_job
from tests.support.polling import until

MAX_DELAY_MS = 1000
MAX_CPU_RATIO = 1.2
STEP_S, WARM_UP_S = 0.2, 15
TERMINAL_SIZE = 140, 40
RECORDED_JOBS = "backup", "report", "sync"
FIVE_LINES = "".join(f"0 2 * * * root leader once {job} -- true\n" for job in RECORDED_JOBS) + "".join(
    f"* * * * * root leader is-leader && {program}\n" for program in ("poll", "refresh")
)


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    seconds = 30 if parser.parse_args().quick else 120
    with ExitStack() as stack:
        version, previous = install_versions(stack.enter_context(short_directory()))
        with five_jobs(version) as node:
            compare_idle_cpu("5 jobs", node, previous, seconds)
        quorum, directory = stack.enter_context(quorum_of(3)), stack.enter_context(short_directory())
        node = stack.enter_context(Cluster(directory, Settings(quorum.urls, "10s"), "")).add("web1")
        node.program = version.command
        jobs = fill(node)
        term, names = node.leadership().term, cycle(jobs)
        compare_idle_cpu("2,000 jobs", node, previous, seconds)
        with top(node, b"") as table, top(node, b"\r") as job:
            terminals = [table, job]
            repeat(lambda: [terminal.read() for terminal in terminals], WARM_UP_S)
            measure_cpu("5 runs a second", terminals, lambda: run_job(node, next(names)), seconds)
        measure_delay("no screen", node, lambda: None, seconds // 2)
        with top(node, b"\r") as job:
            measure_delay("`leader top`", node, job.read, seconds // 2)
        started_ns = now_ns()
        until(lambda: b"last around" in fetch_page(node, "/"), "the summary is ready")
        fetch_page(node, f"/?job={jobs[0]}")
        figure = Figure("time", (now_ns() - started_ns) / MILLISECOND_NS, "ms")
        report_row("the first visit with 2,000 jobs", OWN, [figure], "both pages, with the summary")
        measure_delay("the page", node, partial(visit, node, jobs[0]), seconds)
        assert node.leadership().term == term
    return exit_code()


@contextmanager
def five_jobs(version: Release) -> Iterator[Node]:
    """Run an agent with three recorded jobs and two `is-leader` lines."""
    with (
        quorum_of(3) as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, "10s"), "") as cluster,
    ):
        node = cluster.add("web1")
        node.program = version.command
        install_crontab(node, FIVE_LINES)
        node.start()
        until(node.leads, "the agent leads")
        inventory_of(node)
        for job in RECORDED_JOBS * 10:
            assert run_job(node, job) == "yours"
        yield node


def fill(node: Node) -> list[str]:
    """Start the agent with its jobs and a full log, and return the names of the jobs."""
    lines = (
        f"0 1 29 2 * root php /srv/bin/console app:task-{number} >/dev/null 2>&1\n"
        for number in range(MAX_LINES)
    )
    install_crontab(node, f"SHELL={node.program[0]}-once\n{''.join(lines)}")
    node.start()
    until(node.leads, "the agent leads")
    jobs = [line["job"] for line in inventory_of(node)["lines"]]
    assert len(jobs) == MAX_LINES
    for job in jobs * 10:
        assert run_job(node, job) == "yours"
    node.stop()
    now_ms = wall_ms()
    with closing(sqlite3.connect(log_file(node, "runs"))) as db, db:
        for at_ms in range(now_ms - DAY_MS, now_ms, DAY_MS * len(jobs) // run_table.MAX_RUNS):
            run_table.add(db, (create_run(job, at_ms, fails=RANDOM.random() < 0.01) for job in jobs))
        run_table.write_coverage(db, [Period(now_ms - DAY_MS, wall_ms())])
    node.start()
    until(node.leads, "the agent leads")
    inventory_of(node)
    return jobs


@contextmanager
def top(node: Node, keys: bytes, program: Sequence[str] = ()) -> Iterator[Terminal]:
    """Run `top`, and press these keys once it shows the jobs."""
    environment = node.base_environment() | node.environment | {"TERM": "xterm-256color", "LANG": "C.UTF-8"}
    with on_terminal([*(program or node.program), "top"], environment, TERMINAL_SIZE) as terminal:
        terminal.shows("done")
        terminal.press(keys)
        terminal.shows("last success" if keys == b"\r" else "RESULT")
        yield terminal
        assert terminal.process.poll() is None


def repeat(step: Callable[[], object], seconds: int) -> None:
    """Call a function five times a second, or as often as it allows."""
    deadline_ns = now_ns() + seconds * SECOND_NS
    while (started_ns := now_ns()) < deadline_ns:
        step()
        time.sleep(max(0, STEP_S - (now_ns() - started_ns) / SECOND_NS))


def cpu_percents(terminals: list[Terminal], load: Callable[[], object], seconds: int) -> list[float]:
    """Return each terminal's share of one core while `load` is repeated."""
    before = {terminal: cpu_ns(terminal.process.pid) for terminal in terminals}
    repeat(lambda: (load(), [terminal.read() for terminal in terminals]), seconds)
    return [100 * (cpu_ns(it.process.pid) - start) / (seconds * SECOND_NS) for it, start in before.items()]


def compare_idle_cpu(case: str, node: Node, previous: Release, seconds: int) -> None:
    """Report the CPU time of the first screen, relative to the previous release's."""
    with top(node, b"") as new, top(node, b"", previous.command) as old:
        cpu_percents([new, old], lambda: None, WARM_UP_S)
        new_cpu, old_cpu = cpu_percents([new, old], lambda: None, seconds)
    figures = Figure("CPU", new_cpu, "%"), Figure("ratio", new_cpu / old_cpu, "times", most=MAX_CPU_RATIO)
    report_row(
        f"`leader top` with {case}, idle", OWN, figures, f"{seconds} s; against release {PREVIOUS_RELEASE}"
    )


def measure_cpu(case: str, terminals: list[Terminal], load: Callable[[], object], seconds: int) -> None:
    """Report the CPU time of the first screen and of an open job."""
    table, job = cpu_percents(terminals, load, seconds)
    figures = Figure("CPU", table, "%"), Figure("with a job open", job, "%")
    report_row(f"`leader top` with 2,000 jobs, {case}", OWN, figures, f"{seconds} s")


def fetch_page(node: Node, path: str) -> bytes:
    """Return a page's HTML."""
    return send_request(str(node.socket), path, now_ns() + MINUTE_NS)[1]


def visit(node: Node, job: str) -> None:
    """Load the overview and a job's page."""
    for path, expected in (("/", b"failed: last around"), (f"/?job={job}", b"older runs")):
        assert expected in fetch_page(node, path), path


def worst_probe_ms(node: Node, load: Callable[[], object]) -> float:
    """Return the time of the slowest of continuous liveness probes, while `load` runs."""
    worst_ns = 0
    with ThreadPoolExecutor(1) as pool:
        screen = pool.submit(load)
        while not screen.done():
            started_ns = now_ns()
            assert node.get("/livez") == 200
            worst_ns = max(worst_ns, now_ns() - started_ns)
            time.sleep(0.005)
        screen.result()
    return worst_ns / MILLISECOND_NS


def measure_delay(case: str, node: Node, step: Callable[[], object], seconds: int) -> None:
    """Report the slowest liveness probe while `step` is repeated."""
    figures = (
        Figure("worst", worst_probe_ms(node, partial(repeat, step, seconds)), "ms", most=MAX_DELAY_MS),
        Figure("RSS", memory(node.pid).rss, "MB"),
    )
    report_row(f"a probe with 2,000 jobs and {case}", OWN, figures, f"{seconds} s")


if __name__ == "__main__":
    sys.exit(main())
