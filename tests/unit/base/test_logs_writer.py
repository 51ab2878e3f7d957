"""A background thread writes the log, so logging neither waits for the reader nor sees its errors."""

import json
import logging
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import TextIO

import pytest

from leader.base import log_writer
from leader.base.durations import MILLISECOND_NS, SECOND_NS
from leader.base.log_writer import BackgroundLogWriter
from leader.base.logs import JsonLogFormatter, NonBlockingLogHandler
from tests.support.polling import WAIT_TIMEOUT_S

FILLER = b"."
RECORD = logging.LogRecord("leader", logging.INFO, __file__, 1, "it happened", None, None)


def format_warning(message: str) -> bytes:
    """Return the start of the message as a line."""
    return f"{message.partition(':')[0]}\n".encode()


class Pipe:
    """A pipe to log to and to read the lines back from."""

    def __init__(self) -> None:
        self._out, inlet = os.pipe()
        self.inlet: TextIO = open(inlet, "w", encoding="utf-8")  # noqa: PTH123, SIM115  # a descriptor

    def fill(self) -> None:
        """Fill the pipe's buffer."""
        os.set_blocking(self.inlet.fileno(), False)
        with suppress(BlockingIOError):
            while True:
                os.write(self.inlet.fileno(), FILLER)
        os.set_blocking(self.inlet.fileno(), True)

    def lines(self, count: int) -> list[bytes]:
        """Wait for `count` lines and return them without the filler."""
        text = b""
        while text.count(b"\n") < count:
            text += os.read(self._out, 1 << 16)
        return text.replace(FILLER, b"").splitlines()

    def close(self) -> None:
        """Close both ends."""
        self.inlet.close()
        os.close(self._out)


@pytest.fixture
def pipe() -> Iterator[Pipe]:
    """Provide an empty pipe."""
    pipe = Pipe()
    yield pipe
    with suppress(OSError):
        pipe.close()


def test_unread_log_lines_are_queued_and_overflow_is_counted(
    pipe: Pipe, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Queued lines arrive in order, with the number of lost lines in their place."""
    monkeypatch.setattr(log_writer, "MAX_QUEUED_BYTES", 6)
    monkeypatch.setattr(log_writer, "BLOCKED_AFTER_NS", WAIT_TIMEOUT_S * SECOND_NS)
    pipe.fill()
    writer = BackgroundLogWriter(pipe.inlet.fileno, format_warning)
    for number in range(8):
        writer.write(b"%d\n" % number)
    assert pipe.lines(4) == [b"0", b"1", b"2", b"5 lines were lost"]
    writer.finish()  # a line can be read before it has left the queue
    writer.write(b"8\n")
    assert pipe.lines(1) == [b"8"]


def test_log_writer_finish_waits_for_pending_lines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """All lines are in the file when it returns."""
    monkeypatch.setattr(log_writer, "BLOCKED_AFTER_NS", WAIT_TIMEOUT_S * SECOND_NS)
    with (tmp_path / "log").open("w") as log:
        writer = BackgroundLogWriter(log.fileno, format_warning)
        for _ in range(100):
            writer.write(b"x\n")
        writer.finish()
        assert (tmp_path / "log").read_text() == 100 * "x\n"


def test_log_writer_finish_times_out_on_blocked_reader(pipe: Pipe, monkeypatch: pytest.MonkeyPatch) -> None:
    """The line still arrives if the reader resumes in time."""
    monkeypatch.setattr(log_writer, "BLOCKED_AFTER_NS", 10 * MILLISECOND_NS)
    pipe.fill()
    writer = BackgroundLogWriter(pipe.inlet.fileno, format_warning)
    writer.write(b"last\n")
    writer.finish()
    assert pipe.lines(1) == [b"last"]


def test_lost_log_lines_are_reported_once_writing_works_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The disk is temporarily full. The report uses the log's format."""
    monkeypatch.setattr(log_writer, "BLOCKED_AFTER_NS", WAIT_TIMEOUT_S * SECOND_NS)
    with (tmp_path / "log").open("w") as log, Path("/dev/full").open("w") as full:
        log_descriptor = os.dup(log.fileno())
        handler = NonBlockingLogHandler(log, JsonLogFormatter())
        os.dup2(full.fileno(), log.fileno())
        for _ in range(2):
            handler.emit(RECORD)
        handler.close()
        os.dup2(log_descriptor, log.fileno())
        os.close(log_descriptor)
        handler.emit(RECORD)
        handler.close()
    messages = [json.loads(line)["message"] for line in (tmp_path / "log").read_text().splitlines()]
    assert messages == ["2 lines were lost: the log was not read, or could not be written", "it happened"]


def test_non_blocking_descriptor_and_text_without_a_newline_lose_nothing(
    pipe: Pipe, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A process that shares the descriptor can change its mode, and a flush can end within a line."""
    monkeypatch.setattr(log_writer, "BLOCKED_AFTER_NS", 100 * MILLISECOND_NS)
    pipe.fill()
    os.set_blocking(pipe.inlet.fileno(), False)
    writer = BackgroundLogWriter(pipe.inlet.fileno, format_warning)
    writer.write(b"fir")
    writer.finish()
    writer.write(b"st\nsecond\n")
    assert pipe.lines(2) == [b"first", b"second"]
