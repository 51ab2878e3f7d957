"""The log of `leader cron`, with real processes and pipes."""

import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from leader.api.scheduler_call import REPORT_PIPE_VARIABLE
from leader.base import log_writer
from leader.base.log_writer import MAX_QUEUED_BYTES
from leader.cron.container.container_log import ContainerLog
from leader.cron.container.logged_calls import MAX_LINE_BYTES, CallMonitor, LoggedCall
from leader.cron.container.scheduler_context import SchedulerJobContext
from leader.jobs.signal_pipe import SignalPipe

START = f"echo > /proc/self/fd/${REPORT_PIPE_VARIABLE}"
FOREVER_NS = 10**12


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Provide a function that runs a script as the job `a`, and returns the texts in the log."""
    monkeypatch.setattr(log_writer, "BLOCKED_AFTER_NS", FOREVER_NS)

    def run_script(script: str, stdin: str = "") -> list[bytes]:
        with (tmp_path / "log").open("wb") as file, SignalPipe({signal.SIGCHLD}) as signals:
            log = ContainerLog(file.fileno())
            monitor = CallMonitor(log, signals)
            context = SchedulerJobContext({}, "/", 0o022)
            monitor.calls.append(LoggedCall(log, "a", 0, context, ["/bin/sh", "-c", script]))
            monitor.calls[0].send_input(stdin)
            while monitor.calls:
                monitor.poll(1000)
            log.finish()
        lines = (tmp_path / "log").read_bytes().splitlines()
        assert all(line.startswith(b"a | ") and len(line) <= MAX_LINE_BYTES for line in lines)
        return [line[4:] for line in lines]

    return run_script


def test_call_that_starts_no_job_logs_only_its_errors(run):
    """A follower's log stays empty."""
    assert run("true") == []
    assert run("echo refused >&2; exit 75") == [b"refused"]


def test_fast_output_is_complete_between_start_and_result(run):
    """It is several times as large as the queue."""
    start, *output, result = run(f"{START}; seq 200000; printf '\\377'; kill -9 $$")
    assert output == [*(b"%d" % number for number in range(1, 200_001)), b"\xff"]
    assert b"started" in start
    assert b"failed with signal 9" in result


def test_long_input_and_output_without_line_breaks_lose_nothing(run):
    """Neither fits into a pipe."""
    assert b"".join(run("cat", "x" * 300_000)) == b"x" * 300_000


def test_slow_log_holds_output_back_and_blocked_log_counts_the_lost_lines(monkeypatch):
    """The count is written when the reader returns."""
    monkeypatch.setattr(log_writer, "BLOCKED_AFTER_NS", FOREVER_NS)
    reading, writing = os.pipe()
    log = ContainerLog(writing)
    log.write(b"kept\n" * MAX_QUEUED_BYTES)
    assert log.is_busy
    with monkeypatch.context() as later:
        later.setattr(log_writer, "BLOCKED_AFTER_NS", 0)
        assert not log.is_busy
        log.write(b"dropped\n" * 7)
    with os.fdopen(reading) as reader, ThreadPoolExecutor() as pool:
        content = pool.submit(reader.read)
        log.finish()
        os.close(writing)
    assert re.fullmatch(r"leader cron \| 7 lines were lost.*\n", content.result().replace("kept\n", ""))
