"""The order of the events in the log of `leader cron`, with fake processes behind real pipes."""

import json
import os
import select
import signal
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS, SECOND_NS
from leader.jobs.crontab.container.log_formats import JsonLogFormat
from leader.jobs.crontab.container.logged_calls import BUSY_LOG_POLL_MS, CallMonitor, LoggedCall
from leader.jobs.crontab.container.output_pipe import CLOSED
from leader.jobs.crontab.container.scheduler_context import SchedulerJobContext

CONTEXT = SchedulerJobContext({}, "/", 0o022)
STARTED = "started the run of 1970-01-01T00:00:00Z"


class FakeProcess:
    """A line's process, whose output, reports and exit the test provides."""

    pid = 4711

    def __init__(self, output: int, report: int) -> None:
        self.output, self.report = (os.fdopen(os.dup(each), "wb", 0) for each in (output, report))
        self.returncode = self.exit_code = None

    def poll(self) -> int | None:
        """Reap the process if it has exited."""
        self.returncode = self.exit_code
        return self.returncode


class FakeScheduler:
    """A monitor with a log in memory. `agent` and `signals` are the writing ends of its pipes."""

    def __init__(self, files: ExitStack) -> None:
        self._files, self._written = files, bytearray()
        self.log = SimpleNamespace(format=JsonLogFormat(), is_busy=False, write=self._written.extend)
        (agent, self.agent), (signals, self.signals) = self._pipe(), self._pipe()
        self.monitor = CallMonitor(self.log, SimpleNamespace(reading=signals), agent)

    def _pipe(self):
        reading, writing = os.pipe()
        self._files.callback(os.close, reading)
        return reading, self._files.enter_context(os.fdopen(writing, "wb", 0))

    def start(self) -> LoggedCall:
        """Call a line of the job `a`."""
        call = LoggedCall(self.log, "a", 0, CONTEXT, [])
        self.monitor.calls.append(call)
        self._files.callback(self._close, call)
        return call

    @staticmethod
    def _close(call: LoggedCall) -> None:
        call.process.output.close()
        call.process.report.close()
        for descriptor in {call.report_pipe, call.output.descriptor} - {CLOSED}:
            os.close(descriptor)

    def exit(self, call: LoggedCall, code: int) -> None:
        """End a process. Its pipes stay open, as if its children had them."""
        call.process.exit_code = code
        self.signals.write(bytes([signal.SIGCHLD]))

    def poll(self, *fields: str) -> list:
        """Handle the pending events once, and return the new messages, or these fields of them."""
        self.monitor.poll(0)
        lines = [json.loads(line) for line in self._written.splitlines()]
        self._written.clear()
        return [tuple(line[name] for name in fields) if fields else line["message"] for line in lines]


@pytest.fixture
def scheduler(monkeypatch):
    """Provide a scheduler whose calls start fake processes."""
    monkeypatch.setattr(
        SchedulerJobContext, "start", lambda _self, _command, output, pass_fds: FakeProcess(output, *pass_fds)
    )
    with ExitStack() as files:
        yield FakeScheduler(files)


def test_call_waits_until_its_job_starts_or_its_process_exits(scheduler):
    """Until then, its guard may need this node to lead."""
    waiting, started, skipped = (scheduler.start() for _ in range(3))
    started.process.report.write(b"a started\n")
    scheduler.exit(skipped, 0)
    assert scheduler.poll() == [STARTED]
    assert [call.is_waiting for call in (waiting, started, skipped)] == [True, False, False]


@pytest.mark.parametrize(
    ("report", "expected"),
    [
        (b"a done 0 1500", [("info", "done after 1s500ms", 0)]),
        (b"a failed 3 2000", [("error", "failed with exit code 3 after 2s", 3)]),
        (b"a failed -9 2000", [("error", "failed with signal 9 after 2s", 137)]),
        (b"text of a shell", []),
    ],
)
def test_reported_end_is_logged_with_its_result(scheduler, report, expected):
    """Only a run that is done is no error."""
    scheduler.start().process.report.write(report + b"\n")
    assert scheduler.poll("level", "message", "exit_code") == expected


def test_start_precedes_and_end_follows_the_output_that_is_in_the_pipe(scheduler):
    """A short job has ended before the scheduler reads anything. Its last line has no line break."""
    process = scheduler.start().process
    process.output.write(b"first\nlast")
    process.report.write(b"a started\na done 0 1000\n")
    assert scheduler.poll() == [STARTED, "first", "last", "done after 1s"]


def test_start_precedes_output_even_if_it_is_reported_after_the_poll(scheduler, monkeypatch):
    """The kernel checks the two pipes one after the other."""
    call = scheduler.start()
    call.process.report.write(b"a started\n")
    call.process.output.write(b"text\n")
    monkeypatch.setattr(scheduler.monitor, "_wait", lambda _timeout_ms: {call.output.descriptor})
    assert scheduler.poll() == [STARTED, "text"]


@pytest.mark.parametrize("exits_first", [True, False])
def test_run_is_interrupted_once_its_process_has_exited_and_no_report_can_come(
    scheduler, monkeypatch, exits_first
):
    """A guard that outlives the line's shell may still report the end."""
    call = scheduler.start()
    monkeypatch.setattr(clock, "now_ns", lambda: 10 * SECOND_NS)
    call.process.report.write(b"a started\n")
    assert scheduler.poll() == [STARTED]
    monkeypatch.setattr(clock, "now_ns", lambda: 13 * SECOND_NS)
    events = [lambda: scheduler.exit(call, -9), call.process.report.close]
    first, second = events if exits_first else reversed(events)
    first()
    assert scheduler.poll() == []
    second()
    assert scheduler.poll() == ["interrupted with signal 9 after 3s"]


def test_call_is_forgotten_with_its_pipes_once_its_output_ends(scheduler):
    """A daemon that the job has left behind may still print. The reported end is not logged again."""
    call = scheduler.start()
    descriptors = call.report_pipe, call.output.descriptor
    call.process.report.write(b"a started\na done 0 1000\n")
    call.process.report.close()
    scheduler.exit(call, 0)
    assert (scheduler.poll(), scheduler.monitor.calls) == ([STARTED, "done after 1s"], [call])
    call.process.output.close()
    assert (scheduler.poll(), scheduler.monitor.calls) == ([], [])
    assert not any(os.path.lexists(f"/proc/self/fd/{each}") for each in descriptors)


def test_call_that_cannot_start_closes_its_pipes(scheduler, monkeypatch):
    """A line that fails every minute would use up the descriptors."""
    pipes, open_pipe = [], os.pipe
    monkeypatch.setattr(os, "pipe", lambda: pipes.append(open_pipe()) or pipes[-1])
    monkeypatch.setattr(SchedulerJobContext, "start", lambda *_, **__: int("no program"))
    with pytest.raises(ValueError, match="no program"):
        scheduler.start()
    assert [os.path.lexists(f"/proc/self/fd/{end}") for pipe in pipes for end in pipe] == [False] * 4


def test_busy_log_leaves_output_in_the_pipes_and_is_checked_again_soon(scheduler, monkeypatch):
    """No event tells when the log has room again."""
    scheduler.start().process.output.write(b"job\n")
    scheduler.agent.write(b"agent\n")
    scheduler.log.is_busy = True
    assert scheduler.poll() == []
    scheduler.log.is_busy = False
    assert scheduler.poll() == ["agent", "job"]

    timeouts = []
    poll = SimpleNamespace(register=lambda *_: None, poll=lambda timeout: timeouts.append(timeout) or [])
    monkeypatch.setattr(select, "poll", lambda: poll)
    for scheduler.log.is_busy in (False, True):
        scheduler.monitor.poll(HOUR_MS)
    assert timeouts == [HOUR_MS, BUSY_LOG_POLL_MS]


def test_calls_take_turns_if_each_read_fills_the_log(scheduler):
    """Otherwise the first job's output could starve the second."""
    first, second, write = scheduler.start(), scheduler.start(), scheduler.log.write

    def fill(lines: bytes) -> None:
        write(lines)
        scheduler.log.is_busy = True

    scheduler.log.write = fill
    second.process.output.write(b"second\n")
    for expected in ("first", "second"):
        first.process.output.write(b"first\n")
        scheduler.log.is_busy = False
        assert scheduler.poll() == [expected]


def test_signal_goes_to_the_process_group_of_the_call(scheduler, monkeypatch):
    """The guard may be a child of the line's shell."""
    sent = []
    monkeypatch.setattr(os, "killpg", lambda *arguments: sent.append(arguments))
    scheduler.start().send_signal(signal.SIGTERM)
    assert sent == [(FakeProcess.pid, signal.SIGTERM)]


@pytest.mark.parametrize(("size", "daemon_threads"), [(select.PIPE_BUF, []), (select.PIPE_BUF + 1, [True])])
def test_input_that_may_not_fit_into_the_pipe_is_left_to_a_daemon_thread(
    scheduler, monkeypatch, tmp_path, size, daemon_threads
):
    """A job that never reads its input must not block the scheduler, or its exit."""
    threads, call = [], scheduler.start()
    monkeypatch.setattr(
        "leader.jobs.crontab.container.logged_calls.start_with_signals_blocked",
        lambda thread: (threads.append(thread.daemon), thread.run()),
    )
    call.process.stdin = (tmp_path / "input").open("wb")
    call.send_input("x" * size)
    assert (threads, (tmp_path / "input").read_text()) == (daemon_threads, "x" * size)
