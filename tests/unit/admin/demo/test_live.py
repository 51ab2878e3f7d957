"""The demo's chapters and result table: a failure is reported, and fails the demo."""

import signal
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import pytest

from leader.admin.demo.chapters import DemoChapter, DemoMeasurement, format_elapsed
from leader.admin.demo.live import DemoChapterRunner, DemoEventLog, DemoResults, result_rows, run_chapter
from leader.admin.demo.stage import DemoCheckError, DemoCluster, DemoStoppedError
from leader.cli.demo import draw_frames, exit_on_signal
from leader.display.demo import DemoRunTotals
from tests.support.agents import short_directory

NO_RUNS = DemoRunTotals(due=0, ran_once=0, waiting=0, lost=0, ran_twice=0)


@contextmanager
def unstarted_cluster() -> Iterator[tuple[DemoCluster, list[str]]]:
    """Yield a demo cluster without processes, and the list of its log messages."""
    messages: list[str] = []
    with short_directory() as directory:
        yield DemoCluster(directory, messages.append), messages


def chapter_that_measures(took_ms: int) -> DemoChapter:
    """Return a chapter that reports this duration against a limit of one second."""

    def play(_stage: DemoCluster) -> Sequence[DemoMeasurement]:
        return [DemoMeasurement("something", took_ms, 1000)]

    return DemoChapter("measured", play)


def fail_check(_stage: DemoCluster) -> Sequence[DemoMeasurement]:
    """Play a chapter whose check fails."""
    raise DemoCheckError("the sky fell")


def test_successful_chapter_adds_measurements_to_results() -> None:
    """The table marks them as passed."""
    with unstarted_cluster() as (stage, _):
        outcome = DemoResults()
        assert run_chapter(stage, chapter_that_measures(12), outcome)
        first, *_ = result_rows(outcome, NO_RUNS)
    assert (first.label, first.measured, first.allowed, first.passed) == (
        "something",
        "12 ms",
        "1.00 s",
        True,
    )


def test_measurement_over_limit_fails() -> None:
    """This holds even if the chapter's own timeout was longer. The longest measurement counts."""
    with unstarted_cluster() as (stage, _):
        outcome = DemoResults()
        run_chapter(stage, chapter_that_measures(1001), outcome)
        run_chapter(stage, chapter_that_measures(10), outcome)
        first, *_ = result_rows(outcome, NO_RUNS)
    assert (first.label, first.measured, first.passed) == ("something (longest of 2)", "1.00 s", False)


def test_failed_chapter_is_logged_and_fails_demo() -> None:
    """The log has the reason, and the end of each agent's log."""
    with unstarted_cluster() as (stage, messages):
        outcome = DemoResults()
        assert not run_chapter(stage, DemoChapter("the sky", fail_check), outcome)
        first, *_ = result_rows(outcome, NO_RUNS)
    assert messages[0] == "failed: the sky fell"
    assert messages[1] == "the log of node-1 ends: nothing"
    assert (first.label, first.passed) == ("the sky", False)


def test_duplicate_run_fails_demo() -> None:
    """A single one is enough."""
    totals = DemoRunTotals(due=40, ran_once=37, waiting=0, lost=2, ran_twice=1)
    (row,) = result_rows(DemoResults(), totals)
    assert (row.measured, row.allowed, row.passed) == ("1", "0", False)


def test_cancel_waits_interrupts_wait_until() -> None:
    """A waiting thread stops instead of running into its timeout."""
    with unstarted_cluster() as (stage, _):
        stage.cancel_waits()
        with pytest.raises(DemoStoppedError):
            stage.wait_until("nothing", lambda: None, 60_000)


def test_signal_between_frames_waits_for_current_chapter(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the chapter could restart a server during the cleanup."""
    first_frame, chapter_end = threading.Event(), threading.Event()

    def render(_frame: object) -> str:
        first_frame.set()
        return ""

    def signal_during_work(_stage: DemoCluster) -> Sequence[DemoMeasurement]:
        first_frame.wait()
        time.sleep(0.2)  # work that cannot be cancelled, before and after the signal
        signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
        time.sleep(0.2)
        chapter_end.set()
        raise DemoStoppedError

    monkeypatch.setattr("leader.admin.demo.live.OPENING", [DemoChapter("work", signal_during_work)])
    monkeypatch.setattr("leader.cli.demo.render_frame", render)
    monkeypatch.setattr("leader.cli.demo.FRAME_S", 30)
    with (
        unstarted_cluster() as (stage, _),
        exit_on_signal(),
        pytest.raises(SystemExit),
        DemoChapterRunner(stage, DemoEventLog()) as runner,
    ):
        draw_frames(runner, seconds=0)
    assert chapter_end.is_set()


def test_wait_until_raises_after_timeout() -> None:
    """The error names the awaited condition."""
    with (
        unstarted_cluster() as (stage, _),
        pytest.raises(DemoCheckError, match=r"the tide: not within 0\.01 s"),
    ):
        stage.wait_until("the tide", lambda: None, 10)


@pytest.mark.parametrize(("milliseconds", "shown"), [(0, "0 ms"), (999, "999 ms"), (1789, "1.79 s")])
def test_format_elapsed_switches_to_seconds_at_one_second(milliseconds: int, shown: str) -> None:
    """Handovers take milliseconds, and failovers take seconds."""
    assert format_elapsed(milliseconds) == shown


def test_node_has_exited_once_its_process_has() -> None:
    """It can then be started again."""
    with unstarted_cluster() as (stage, _), subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        node = stage.nodes["node-1"]
        assert node.has_exited()
        node.process = process
        assert not node.has_exited()
        process.communicate()
        assert (node.has_exited(), node.process) == (True, None)
