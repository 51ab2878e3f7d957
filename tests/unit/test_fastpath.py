"""Connecting to the agent's socket with a deadline, connection errors, and the age of a response."""

import os
import socket
import threading
from pathlib import Path

import pytest

from leader import fastpath
from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from leader.fastpath import (
    EXIT_LEADER,
    EXIT_UNKNOWN,
    connect,
    describe_socket_error,
    explain_socket_error,
    is_leader,
    remaining_timeout_s,
)


def socket_with_full_backlog(path: Path) -> tuple[socket.socket, list[socket.socket]]:
    """Return a socket whose backlog is full, and the clients that fill it."""
    listening = socket.socket(socket.AF_UNIX)
    listening.bind(str(path))
    listening.listen(0)
    clients: list[socket.socket] = []
    while True:
        client = socket.socket(socket.AF_UNIX)
        clients.append(client)
        client.settimeout(0)
        try:
            client.connect(str(path))
        except BlockingIOError:
            return listening, clients


def close(*sockets: socket.socket) -> None:
    """Close all these sockets."""
    for sock in sockets:
        sock.close()


def test_connect_retries_until_backlog_has_room(tmp_path: Path) -> None:
    """EAGAIN means that the agent is busy, not that it is down."""
    listening, clients = socket_with_full_backlog(tmp_path / "s")
    with socket.socket(socket.AF_UNIX) as sock:
        arrives = threading.Thread(
            target=connect, args=(sock, str(tmp_path / "s"), now_ns() + 20 * SECOND_NS)
        )
        arrives.start()
        accepted = [listening.accept()[0] for _ in clients]
        arrives.join()
        assert sock.getpeername() == str(tmp_path / "s")
    close(listening, *clients, *accepted)


def test_connect_times_out_at_deadline_if_backlog_stays_full(tmp_path: Path) -> None:
    """The timeout is never early. The upper bound allows for a stall of the machine."""
    listening, clients = socket_with_full_backlog(tmp_path / "s")
    deadline_ns = now_ns() + SECOND_NS // 5
    with socket.socket(socket.AF_UNIX) as sock, pytest.raises(TimeoutError):
        connect(sock, str(tmp_path / "s"), deadline_ns)
    assert 0 <= now_ns() - deadline_ns < 10 * SECOND_NS
    close(listening, *clients)


def test_remaining_timeout_raises_at_deadline_and_is_capped() -> None:
    """A socket accepts neither zero nor centuries as a timeout."""
    with pytest.raises(TimeoutError):
        remaining_timeout_s(now_ns())
    assert remaining_timeout_s(now_ns() + 10**9 * SECOND_NS) == 3600.0


def connect_error(path: str) -> OSError:
    """Return the error from connecting to this path."""
    with socket.socket(socket.AF_UNIX) as sock, pytest.raises(OSError, match=r".") as caught:
        connect(sock, path, now_ns() + 20 * SECOND_NS)
    return caught.value


def test_each_socket_path_error_has_specific_message(tmp_path: Path) -> None:
    """The path is missing, stale, below a file, or too long."""
    (tmp_path / "file").write_text("")
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(tmp_path / "stale"))
    expected = {
        "missing": "no agent has a socket at",
        "stale": "no agent listens at",
        "file": "no agent listens at",
        "file/s": "no agent has a socket at",
        "x" * 108: "at most 107 bytes",
    }
    for name, words in expected.items():
        path = str(tmp_path / name)
        sentence = describe_socket_error(path, connect_error(path))
        assert words in sentence
        assert path in sentence


def test_socket_error_suggests_systemctl_if_unit_is_installed(tmp_path: Path) -> None:
    """An agent started by hand may not use the service's directories. A custom socket is exempt."""
    unit, default = tmp_path / "leader.service", "/run/leader/leader.sock"
    for error in (FileNotFoundError(), ConnectionRefusedError()):
        assert "start `leader agent`" in explain_socket_error(default, error, (str(unit),))[1]
    unit.touch()
    for error in (FileNotFoundError(), ConnectionRefusedError()):
        assert "systemctl start leader" in explain_socket_error(default, error, (str(unit),), __file__)[1]
        assert "start `leader agent`" in explain_socket_error("/elsewhere/a.sock", error, (str(unit),))[1]


def test_socket_error_suggests_setup_if_the_service_has_no_configuration(tmp_path: Path) -> None:
    """`systemctl start leader` would start nothing."""
    _, message = explain_socket_error(
        "/run/leader/leader.sock", FileNotFoundError(), (__file__,), str(tmp_path / "none")
    )
    assert "sudo leader setup" in message
    assert "systemctl" not in message


def test_other_socket_errors_have_readable_messages() -> None:
    """These are denied access, a timeout, a reset, and an unexpected error."""
    assert "socket_mode" in describe_socket_error("/s", PermissionError(13, "Permission denied"))
    assert "in time" in describe_socket_error("/s", TimeoutError())
    assert "without an answer" in describe_socket_error("/s", ConnectionResetError())
    assert os.strerror(24) in describe_socket_error("/s", OSError(24, os.strerror(24)))


@pytest.mark.parametrize(("stall_s", "exit_code"), [(8, EXIT_LEADER), (10, EXIT_UNKNOWN)])
def test_is_leader_succeeds_only_if_the_lease_outlasts_a_stall(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stall_s: int, exit_code: int
) -> None:
    """The agent reports 9 s of lease, and the command stalls before it reads that response."""
    time_ns = now_ns()

    def receive_after_stall(*_: object) -> bytes:
        nonlocal time_ns
        time_ns += stall_s * SECOND_NS
        return b"HTTP/1.1 200 OK\r\nLeader-Remaining-Ms: 9000\r\n\r\n"

    monkeypatch.setattr(fastpath, "now_ns", lambda: time_ns)
    monkeypatch.setattr(fastpath, "receive_headers", receive_after_stall)
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(tmp_path / "s"))
        listening.listen()
        assert is_leader(["--socket", str(tmp_path / "s")]) == exit_code
