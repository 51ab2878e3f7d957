"""`leader demo`: a local cluster with injected faults, as a checked story or a live display."""

import contextlib
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FrameType
from typing import Annotated

import typer
from rich.console import Console
from rich.live import Live

from leader import clock
from leader.cli.output import show
from leader.clock import SECOND_MS
from leader.demo.chapters import STORY, Chapter
from leader.demo.live import Director, Events, Outcome, play_one, result_lines
from leader.demo.stage import DemoCluster, elapsed_ms
from leader.errors import UsageError
from leader.tui.demo import closing_table, live
from leader.tui.formatting import cell
from leader.tui.table import Cell

FRAME_S = 0.125
SIGNALLED = 128
PREFIX = "leader-demo-"

StoryOption = Annotated[
    bool, typer.Option("--story", help="Run and check each crash and fail-over once, then exit.")
]
Seconds = Annotated[str, typer.Option("--seconds", help="End the live display after N seconds.", metavar="N")]


def demo(story: StoryOption = False, seconds: Seconds = "0") -> None:
    """Start five Redis servers and three agents here, run jobs, and let servers and agents fail.

    On a terminal it runs live until Ctrl-C; in a pipe, or with --story, it runs once in under 40 s. It exits
    0, or 1 if a check failed.
    """
    telling, lasts_s = story or not sys.stdout.isatty(), number_of(seconds)
    if telling and lasts_s:
        raise UsageError("--seconds ends the live display: leave out --story, and run it on a terminal")
    with ends_by_signal():
        good = tell_story() if telling else show_live(lasts_s)
    raise typer.Exit(0 if good else 1)


def number_of(seconds: str) -> float:
    """Parse the value of `--seconds`.

    Raises:
        UsageError: The value is negative or not a number.
    """
    with contextlib.suppress(ValueError):
        if float(seconds) >= 0:
            return float(seconds)
    raise UsageError(f"--seconds is {seconds!r}: use a number, as in --seconds 5")


@contextlib.contextmanager
def ends_by_signal() -> Iterator[None]:
    """Make SIGTERM and SIGHUP exit with full cleanup, as Ctrl-C does.

    A signal that was already ignored stays ignored, as nohup requires.
    """

    def end(number: int, _frame: FrameType | None) -> None:
        raise SystemExit(SIGNALLED + number)

    heard = [n for n in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(n) is not signal.SIG_IGN]
    before = {number: signal.signal(number, end) for number in heard}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


@contextlib.contextmanager
def staged(tell: Callable[[str], None]) -> Iterator[DemoCluster]:
    """Run a cluster in a temporary directory, ignoring signals during its teardown.

    Raises:
        InstanceError: No Redis server executable was found.
    """
    with tempfile.TemporaryDirectory(prefix=PREFIX) as directory:
        stage = DemoCluster(Path(directory), tell)
        with contextlib.ExitStack() as stack:
            stack.enter_context(stage)
            stack.callback(ignore_signals)
            yield stage


def ignore_signals() -> None:
    """Ignore termination signals so that they cannot interrupt the cleanup."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)


# The story.


def tell_story() -> bool:
    """Run each chapter once, printing its progress, and return whether all checks passed."""
    started = clock.now_ns()

    def tell(text: str) -> None:
        show(cell(f"{elapsed_ms(started) / SECOND_MS:6.1f} s  {text}"))
        sys.stdout.flush()

    with staged(tell) as stage:
        show(cell("Three agents, five Redis servers, a lease of 2 s; on every node, four times a second:"))
        show(cell("    leader is-leader && job"))
        show(cell("and once, as cron runs the lines below SHELL=/usr/bin/leader-once:"))
        show(cell("    cd DIR && job; another"))
        outcome = Outcome()
        for number, chapter in enumerate(STORY, 1):
            show_title(number, chapter)
            if not play_one(stage, chapter, outcome):
                break
        return close(stage, outcome)


def show_title(number: int, chapter: Chapter) -> None:
    """Print a chapter's heading."""
    show(Cell(""), cell(f"{number}. {chapter.title}", "bold"))


def close(stage: DemoCluster, outcome: Outcome) -> bool:
    """Print the measurements and failures, and return whether all checks passed."""
    lines = result_lines(outcome, stage.crontab.count())
    show(Cell(""), closing_table(lines))
    for title, reason in outcome.failures:
        show(cell(f"failed: {title}: {reason}", "bold red"))
    return all(line.good for line in lines)


# The live display.


def show_live(seconds: float) -> bool:
    """Run the live display until Ctrl-C or for `seconds`, and return whether all checks passed."""
    events = Events()
    with staged(events.tell) as stage:
        with Director(stage, events) as director:
            with contextlib.suppress(KeyboardInterrupt):
                watch(director, seconds)
            ignore_signals()
        if director.error is not None:
            raise director.error
        return close(stage, director.outcome)


def watch(director: Director, seconds: float) -> None:
    """Redraw the display until the runner stops or `seconds` have passed; 0 means no limit."""
    started = clock.now_ns()
    with Live(live(director.view()), console=Console(), auto_refresh=False, screen=True) as display:
        while director.goes_on and not (seconds and elapsed_ms(started) > seconds * SECOND_MS):
            director.wait(FRAME_S)
            display.update(live(director.view()), refresh=True)
