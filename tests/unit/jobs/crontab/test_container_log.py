"""When the log of `leader cron` holds jobs back, drops lines, and locks its pipe."""

import fcntl
import json
import os

import pytest

from leader.base import log_writer
from leader.base.durations import MINUTE_NS
from leader.base.log_writer import MAX_QUEUED_BYTES
from leader.jobs.crontab.container.container_log import ContainerLog, LateRunLog
from leader.jobs.crontab.container.log_formats import LOG_FORMATS


@pytest.fixture
def file(tmp_path, monkeypatch):
    """Provide a file for a log that counts as blocked only after a minute."""
    monkeypatch.setattr(log_writer, "BLOCKED_AFTER_NS", MINUTE_NS)
    with (tmp_path / "log").open("w+b", buffering=0) as file:
        yield file


def content(file) -> bytes:
    """Return all that has been written to a file."""
    return os.pread(file.fileno(), 10_000, 0)


def test_messages_are_written_with_their_fields_when_the_log_finishes(file):
    """A message about the scheduler has none."""
    log = ContainerLog(LOG_FORMATS["json"], file.fileno())
    log.add_message("ready", "info")
    log.add_message("skipped", "warning", {"job": "dump"})
    log.finish()
    assert [json.loads(line) | {"time": ""} for line in content(file).splitlines()] == [
        {"time": "", "level": "info", "message": "ready"},
        {"time": "", "level": "warning", "job": "dump", "message": "skipped"},
    ]


@pytest.mark.parametrize(
    ("queued_bytes", "blocked_after_ns", "is_busy", "is_dropped"),
    [
        (1, MINUTE_NS, False, False),
        (1, 0, False, False),
        (MAX_QUEUED_BYTES, MINUTE_NS, True, False),
        (MAX_QUEUED_BYTES, 0, False, True),
    ],
    ids=["idle", "blocked", "full", "full-and-blocked"],
)
def test_full_log_holds_jobs_back_and_drops_lines_only_once_it_is_blocked(
    monkeypatch, queued_bytes, blocked_after_ns, is_busy, is_dropped
):
    """Without the writer's thread, every line that is not dropped stays in the queue."""
    monkeypatch.setattr(log_writer, "start_with_signals_blocked", lambda _thread: None)
    monkeypatch.setattr(log_writer, "BLOCKED_AFTER_NS", blocked_after_ns)
    log = ContainerLog(LOG_FORMATS["text"], -1)
    log.write(bytes(queued_bytes))
    log.write(b"line\n")
    assert (log.is_busy, b"line" not in log._queue) == (is_busy, is_dropped)


def test_finish_gives_up_on_a_blocked_log(monkeypatch):
    """A stalled log driver must not keep the container from stopping."""
    monkeypatch.setattr(log_writer, "start_with_signals_blocked", lambda _thread: None)
    monkeypatch.setattr(log_writer, "BLOCKED_AFTER_NS", 0)
    log = ContainerLog(LOG_FORMATS["text"], -1)
    log.write(b"line\n")
    log.finish()
    assert log._queue == b"line\n"


def test_late_run_holds_a_lock_while_it_writes(file, monkeypatch):
    """Otherwise the long lines of two runs could mix in the launcher's pipe."""
    locks = []
    monkeypatch.setattr(fcntl, "lockf", lambda _descriptor, action: locks.append((action, content(file))))
    log = LateRunLog(LOG_FORMATS["text"], file.fileno())
    log.write(b"line\n")
    log.finish()
    assert locks == [(fcntl.LOCK_EX, b""), (fcntl.LOCK_UN, b"line\n")]
