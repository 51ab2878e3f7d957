"""What the guard tells the uploads of a run, and what it posts itself if there is none."""

import base64
import errno
import os
import socket

import pytest

from leader.api.claims import JobInvocation
from leader.guards import output_log
from leader.guards.output_log import RunOutputLog, select_streams
from tests.support.polling import WAIT_TIMEOUT_S
from tests.unit.guards.scripted_guard import scripted_agent


class Uploads:
    """Takes the place of the relay, and keeps each upload's end of its control socket."""

    def __init__(self, monkeypatch) -> None:
        self.controls: list[socket.socket] = []
        self.calls: list[str] = []
        self.terminals: set[int] = set()
        self.can_start = True
        monkeypatch.setattr(os, "isatty", lambda descriptor: descriptor in self.terminals)
        monkeypatch.setattr(output_log, "JobOutputRelay", lambda upload, **_: self._start(upload, "relay"))
        monkeypatch.setattr(
            output_log, "upload_without_relay", lambda upload: self._start(upload, "no relay")
        )

    def received(self, attempt: int) -> bytes:
        """Return all that an attempt's upload has received. The guard must have closed its end."""
        with self.controls[attempt - 1].makefile("rb", buffering=0) as file:
            data = file.read()
            assert file.read() == b""
        return data

    def _start(self, upload, kind: str) -> str:
        try:
            if not self.can_start:
                raise OSError(errno.EAGAIN, "no processes")
            self.calls.append(kind)
            self.controls.append(socket.socket(fileno=os.dup(upload.sockets[0].fileno())))
            self.controls[-1].setblocking(False)
        finally:
            upload.close()
        return kind


@pytest.fixture
def uploads(monkeypatch):
    """The uploads, for which the guard does not wait at its exit."""
    monkeypatch.setattr(output_log, "EXIT_TIMEOUT_S", 0)
    fake = Uploads(monkeypatch)
    yield fake
    for control in fake.controls:
        control.close()


@pytest.fixture
def agent(directory):
    """The agent."""
    with scripted_agent(directory / "socket") as scripted:
        yield scripted


def open_log(directory) -> RunOutputLog:
    """Open the log of a run under `leader-once`."""
    call = JobInvocation(str(directory / "socket"), "report", "default")
    return RunOutputLog(call, 7, "guard", stdout_may_be_data=False)


def test_each_upload_gets_its_attempts_messages_and_one_end_marker(directory, uploads):
    """The marker says whether another attempt follows."""
    log = open_log(directory)
    for message in ("first", "second"):
        assert log.start_attempt() == "relay"
        log.add_message(message)
    log.end()
    log.add_message("too late")
    log.close()
    assert (uploads.received(1), uploads.received(2)) == (b"guard: first\n\xfe", b"guard: second\n\xff")


@pytest.mark.parametrize("terminal", [1, 2])
def test_run_on_a_terminal_is_logged_without_a_relay(directory, uploads, terminal):
    """Its log has only the guard's messages."""
    uploads.terminals = {terminal}
    assert select_streams(stdout_may_be_data=False) == (set(), "terminal")
    log = open_log(directory)
    assert (log.start_attempt(), uploads.calls) == (None, ["no relay"])
    log.close()
    assert uploads.received(1) == b"\xff"


def test_guard_waits_at_its_exit_until_the_upload_responds(directory, uploads, monkeypatch):
    """In a container, the relay dies with the guard. Here the upload writes a byte instead of closing."""
    monkeypatch.setattr(output_log, "EXIT_TIMEOUT_S", WAIT_TIMEOUT_S)
    log = open_log(directory)
    log.start_attempt()
    uploads.controls[0].send(b".")
    log.close()
    assert uploads.received(1) == b"\xff"  # an unread byte would have reset the connection


@pytest.mark.parametrize(
    ("attempts", "number", "text"),
    [
        (0, 1, b"guard: waited\nguard: ended\n"),
        (2, 2, b"guard: the output is not stored: no processes\nguard: ended\n"),
    ],
)
def test_guard_posts_the_last_messages_itself_if_no_upload_has_started(  # noqa: PLR0913, PLR0917 - fixtures
    directory, agent, uploads, monkeypatch, attempts, number, text
):
    """Either the command never started, or the relay could not."""
    monkeypatch.setattr(output_log, "EXIT_TIMEOUT_S", int(WAIT_TIMEOUT_S))
    uploads.can_start, log = False, open_log(directory)
    log.add_message("waited")
    assert [log.start_attempt() for _ in range(attempts)] == [None] * attempts
    log.add_message("ended")
    log.close()
    (chunk,) = agent.bodies("output")
    assert (chunk["attempt"], base64.b64decode(chunk["data"]), chunk["end"]) == (number, text, "run")


def test_attempt_runs_without_a_relay_if_no_descriptor_is_free(directory, uploads, monkeypatch):
    """No failure of the log affects the run."""

    def fail():
        raise OSError(errno.EMFILE, "no descriptors")

    monkeypatch.setattr(output_log._socket, "socketpair", fail)
    assert (open_log(directory).start_attempt(), uploads.calls) == (None, [])
