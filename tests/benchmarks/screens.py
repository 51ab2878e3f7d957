"""The cost of `leader top` and the web page with 2,000 jobs and a full run log.

    python -m tests.benchmarks.screens [--quick]

One agent has unnamed jobs with ten runs each, and a log whose rows all lie in the last 24 hours. `top`
watches it on a terminal that is large enough for every panel. Then the web page is loaded repeatedly.

Goal: no screen keeps the agent from answering a probe for more than a second. Needs root.
"""

import argparse
import sqlite3
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial

from leader.api.transport import send_request
from leader.base.capacity import MAX_LINES
from leader.base.clock import now_ns, wall_ms
from leader.base.durations import DAY_MS, MILLISECOND_NS, MINUTE_NS, SECOND_NS
from leader.jobs.run_log import run_table
from leader.jobs.run_log.coverage import Period
from tests.benchmarks.lease import LEASE
from tests.benchmarks.meter import cpu_ns, memory
from tests.benchmarks.previous_release import install_checkout
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.benchmarks.run_log import log_file
from tests.benchmarks.run_log_storage import RANDOM, create_run
from tests.e2e.terminal import Terminal, on_terminal
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.example_jobs import install_crontab
from tests.support.inventories import inventory_of
from tests.support.job_api import run_job
from tests.support.polling import until

MAX_DELAY_MS = 1000
STEP_S, WARM_UP_S = 0.2, 15
TERMINAL_SIZE = 140, 40


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    seconds = 5 if parser.parse_args().quick else 60
    with ExitStack() as stack:
        version = install_checkout(stack.enter_context(short_directory()))
        quorum, directory = stack.enter_context(quorum_of(3)), stack.enter_context(short_directory())
        node = stack.enter_context(Cluster(directory, Settings(quorum.urls, LEASE), "")).add("web1")
        node.program = version.command
        jobs = fill(node)
        term = node.leadership().term
        measure_idle_cpu(node, seconds)
        with top(node, b"\r") as job:
            measure_delay("`leader top`", node, job.read, seconds)
        until(lambda: b"last around" in fetch_page(node, "/"), "the summary is ready")
        measure_delay("the page", node, partial(visit, node, jobs[0]), seconds)
        assert node.leadership().term == term
    return exit_code()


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
def top(node: Node, keys: bytes) -> Iterator[Terminal]:
    """Run `top`, and press these keys once it shows the jobs."""
    environment = node.base_environment() | node.environment | {"TERM": "xterm-256color", "LANG": "C.UTF-8"}
    with on_terminal([*node.program, "top"], environment, TERMINAL_SIZE) as terminal:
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


def cpu_percents(terminals: list[Terminal], seconds: int) -> list[float]:
    """Read the terminals for `seconds`, and return the share of one core that each one's process used."""
    before = {terminal: cpu_ns(terminal.process.pid) for terminal in terminals}
    repeat(lambda: [terminal.read() for terminal in terminals], seconds)
    return [100 * (cpu_ns(it.process.pid) - start) / (seconds * SECOND_NS) for it, start in before.items()]


def measure_idle_cpu(node: Node, seconds: int) -> None:
    """Report the CPU time of `top` on its first screen, while no job runs."""
    with top(node, b"") as terminal:
        repeat(terminal.read, WARM_UP_S)
        (cpu,) = cpu_percents([terminal], seconds)
    report_row(
        "`leader top` with 2,000 jobs, idle", OWN, (Figure("CPU", cpu, "%"), Figure("of", seconds, "s"))
    )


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
        Figure("of", seconds, "s"),
    )
    report_row(f"a probe with 2,000 jobs and {case}", OWN, figures)


if __name__ == "__main__":
    sys.exit(main())
