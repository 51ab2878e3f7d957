"""The log is written by a thread: whoever logs waits for no reader, and learns nothing of it."""

import json
import logging
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import TextIO

import pytest

from leader.agent import logs
from leader.agent.logs import BackgroundLogWriter, JsonLogFormatter, NonBlockingLogHandler
from tests.support.polling import WAIT_TIMEOUT_S

FILLER = b"."
RECORD = logging.LogRecord("leader", logging.INFO, __file__, 1, "it happened", None, None)


class Pipe:
    """A pipe to log to, and what has arrived in it."""

    def __init__(self) -> None:
        self._out, inlet = os.pipe()
        self.inlet: TextIO = open(inlet, "w", encoding="utf-8")  # noqa: PTH123, SIM115  # a descriptor

    def fill(self) -> None:
        """Leave no room in it."""
        os.set_blocking(self.inlet.fileno(), False)
        with suppress(BlockingIOError):
            while True:
                os.write(self.inlet.fileno(), FILLER)
        os.set_blocking(self.inlet.fileno(), True)

    def lines(self, count: int) -> list[bytes]:
        """So many lines, waited for; what it was filled with does not count."""
        text = b""
        while text.count(b"\n") < count:
            text += os.read(self._out, 1 << 16)
        return text.replace(FILLER, b"").splitlines()

    def close(self) -> None:
        """Nobody reads it any more."""
        os.close(self._out)


@pytest.fixture
def pipe() -> Iterator[Pipe]:
    """One that is empty."""
    pipe = Pipe()
    yield pipe
    with suppress(OSError):
        pipe.close()


def test_lines_that_nobody_reads_wait_and_those_beyond_a_bound_are_counted(
    pipe: Pipe, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Once they are read they come in order, with the number of the lost ones where those would be."""
    monkeypatch.setattr(logs, "MAX_PENDING_LINES", 3)
    pipe.fill()
    writer = BackgroundLogWriter(pipe.inlet, "{} lost\n".format)
    for number in range(8):
        writer.write(b"%d\n" % number)
    assert pipe.lines(4) == [b"0", b"1", b"2", b"5 lost"]
    writer.write(b"8\n")
    assert pipe.lines(1) == [b"8"]


def test_the_end_waits_for_what_is_being_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """All lines are there once it has."""
    monkeypatch.setattr(logs, "FLUSH_TIMEOUT_S", WAIT_TIMEOUT_S)
    with (tmp_path / "log").open("w") as log:
        writer = BackgroundLogWriter(log, str)
        for _ in range(100):
            writer.write(b"x\n")
        writer.finish()
        assert (tmp_path / "log").read_text() == 100 * "x\n"


def test_the_end_waits_for_no_reader_that_hangs(pipe: Pipe, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only so long; the line is not lost if it is read in time all the same."""
    monkeypatch.setattr(logs, "FLUSH_TIMEOUT_S", 0.01)
    pipe.fill()
    writer = BackgroundLogWriter(pipe.inlet, "{} lost\n".format)
    writer.write(b"last\n")
    writer.finish()
    assert pipe.lines(1) == [b"last"]


def test_lines_that_cannot_be_written_are_told_once_others_can(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As on a disk that is full for a while; in the style of the log."""
    monkeypatch.setattr(logs, "FLUSH_TIMEOUT_S", WAIT_TIMEOUT_S)
    with (tmp_path / "log").open("w") as log, Path("/dev/full").open("w") as full:
        room = os.dup(log.fileno())
        handler = NonBlockingLogHandler(log, JsonLogFormatter())
        os.dup2(full.fileno(), log.fileno())
        for _ in range(2):
            handler.emit(RECORD)
        handler.close()
        os.dup2(room, log.fileno())
        os.close(room)
        handler.emit(RECORD)
        handler.close()
    messages = [json.loads(line)["message"] for line in (tmp_path / "log").read_text().splitlines()]
    assert messages == ["2 lines were lost: the log was not read, or could not be written", "it happened"]
