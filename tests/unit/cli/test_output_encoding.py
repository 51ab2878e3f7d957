"""A character that the locale's encoding lacks fails no command."""

import io
import sys
from dataclasses import replace

import pytest

from leader.cli.main import main
from tests.unit.api.fakes import FakeSource, thread

DASH = "\N{EN DASH}"


class Terminal(io.BytesIO):
    """A buffer that passes for a terminal."""

    def isatty(self):
        return True


class SourceWithDash(FakeSource):
    """An agent whose status has one character that Latin-1 lacks, and one that it has."""

    def view(self):
        return replace(super().view(), unfit=f"disk {DASH} r\xe4ck 4")


def latin_1_stream(monkeypatch, name, buffer):
    """Replace a standard stream with one that rejects other characters, and return it."""
    stream = io.TextIOWrapper(buffer, "latin-1", write_through=True)
    monkeypatch.setattr(sys, name, stream)
    return stream


@pytest.mark.parametrize(("command", "code"), [("health", 1), ("status", 0)])
@pytest.mark.parametrize(
    ("buffer", "expected"), [(io.BytesIO, b"disk \\u2013 r\xe4ck 4"), (Terminal, b"disk ? r\xe4ck 4")]
)
def test_command_prints_text_that_latin_1_lacks(tmp_path, monkeypatch, command, code, buffer, expected):
    """A pipe gets an escape sequence, and a terminal one character of the same width."""
    monkeypatch.setenv("COLUMNS", "200")
    stdout = latin_1_stream(monkeypatch, "stdout", buffer())
    path = tmp_path / "leader.sock"
    with thread(path, SourceWithDash()):
        assert main([command, "--socket", str(path), "--timeout", "30s"]) == code
    assert expected in stdout.buffer.getvalue()


def test_error_message_prints_text_that_latin_1_lacks(monkeypatch):
    """The message quotes an argument."""
    stderr = latin_1_stream(monkeypatch, "stderr", io.BytesIO())
    assert main(["status", "one", DASH]) == 2
    assert b"\\u2013" in stderr.buffer.getvalue()
