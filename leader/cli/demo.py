"""`leader demo`: a local cluster with injected faults, as a verified scenario or a live display."""

import contextlib
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FrameType

import typer
from rich.console import Console
from rich.live import Live

from leader.admin.demo.chapters import STORY
from leader.admin.demo.live import DemoChapterRunner, DemoEventLog, DemoResults, result_rows, run_chapter
from leader.admin.demo.stage import DemoCluster, elapsed_ms
from leader.base import clock
from leader.base.durations import SECOND_MS
from leader.cli.output import show
from leader.display.demo import GUARD_NOTE, render_frame, result_table, totals_table
from leader.display.formatting import cell
from leader.display.table import StyledText
from leader.errors import UsageError

FRAME_S = 0.125
SIGNAL_EXIT_BASE = 128
PREFIX = "leader-demo-"


def demo(
    story: bool = typer.Option(
        False, "--story", help="Run and check each crash and fail-over once, then exit."
    ),
    seconds: str = typer.Option("0", "--seconds", help="End the live display after N seconds.", metavar="N"),
) -> None:
    """Start five Redis servers and three agents here, run jobs, and let servers and agents fail.

    It counts the runs that are started, lost or repeated. On a terminal it runs live until Ctrl-C; in a
    pipe, or with --story, it runs once in about 40 s. It exits 0, or 1 if a check failed.
    """
    as_story, duration_s = story or not sys.stdout.isatty(), parse_seconds(seconds)
    if as_story and duration_s:
        raise UsageError("--seconds ends the live display: leave out --story, and run it on a terminal")
    with exit_on_signal():
        passed = run_story() if as_story else show_live(duration_s)
    raise typer.Exit(0 if passed else 1)


def parse_seconds(seconds: str) -> float:
    """Parse the value of `--seconds`.

    Raises:
        UsageError: The value is negative or not a number.
    """
    with contextlib.suppress(ValueError):
        if float(seconds) >= 0:
            return float(seconds)
    raise UsageError(f"--seconds is {seconds!r}: use a number, as in --seconds 5")


@contextlib.contextmanager
def exit_on_signal() -> Iterator[None]:
    """Make SIGTERM and SIGHUP exit with full cleanup, as Ctrl-C does.

    A signal that was already ignored stays ignored, as nohup requires.
    """

    def end(number: int, _frame: FrameType | None) -> None:
        raise SystemExit(SIGNAL_EXIT_BASE + number)

    handled = [n for n in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(n) is not signal.SIG_IGN]
    before = {number: signal.signal(number, end) for number in handled}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


@contextlib.contextmanager
def running_cluster(log: Callable[[str], None]) -> Iterator[DemoCluster]:
    """Run a cluster in a temporary directory, ignoring signals during its teardown.

    Raises:
        RedisServerUnusableError: No Redis server executable was found.
    """
    with tempfile.TemporaryDirectory(prefix=PREFIX) as directory:
        cluster = DemoCluster(Path(directory), log)
        with contextlib.ExitStack() as stack:
            stack.enter_context(cluster)
            stack.callback(ignore_signals)
            yield cluster


def ignore_signals() -> None:
    """Ignore termination signals so that they cannot interrupt the cleanup."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)


# The scripted scenario.


def run_story() -> bool:
    """Run each demo scenario once, printing its progress, and return whether all checks passed."""
    started = clock.now_ns()

    def log(text: str) -> None:
        show(cell(f"{elapsed_ms(started) / SECOND_MS:6.1f} s  {text}"))
        sys.stdout.flush()

    with running_cluster(log) as cluster:
        show(cell("Three nodes, five Redis servers, a lease of 2 s."))
        show(cell("Every second, the same job is due on each node. It must run on only one."))
        outcome = DemoResults()
        for number, chapter in enumerate(STORY, 1):
            show(StyledText(""), cell(f"{number}. {chapter.title}", "bold"))
            if not run_chapter(cluster, chapter, outcome):
                break
        return show_results(cluster, outcome)


def show_results(cluster: DemoCluster, outcome: DemoResults) -> bool:
    """Print the measurements, the runs and the failures, and return whether all checks passed."""
    totals = cluster.crontab.totals()
    lines = result_rows(outcome, totals)
    show(StyledText(""), result_table(lines))
    show(StyledText(""), totals_table(totals), cell(GUARD_NOTE))
    for title, reason in outcome.failures:
        show(cell(f"failed: {title}: {reason}", "bold red"))
    return all(line.passed for line in lines)


# The live display.


def show_live(seconds: float) -> bool:
    """Run the live display until Ctrl-C or for `seconds`, and return whether all checks passed."""
    events = DemoEventLog()
    with running_cluster(events.log) as cluster:
        with DemoChapterRunner(cluster, events) as runner:
            with contextlib.suppress(KeyboardInterrupt):
                draw_frames(runner, seconds)
            ignore_signals()
        if runner.error is not None:
            raise runner.error
        return show_results(cluster, runner.outcome)


def draw_frames(runner: DemoChapterRunner, seconds: float) -> None:
    """Redraw the display until the runner fails or `seconds` have passed; 0 means no limit."""
    started = clock.now_ns()
    with Live(render_frame(runner.frame()), console=Console(), auto_refresh=False, screen=True) as display:
        while runner.error is None and not (seconds and elapsed_ms(started) > seconds * SECOND_MS):
            time.sleep(FRAME_S)
            display.update(render_frame(runner.frame()), refresh=True)
