"""Notifications to systemd over a real datagram socket."""

import errno
import os
import socket
from pathlib import Path
from typing import NoReturn

import pytest

from leader.agent.systemd import SystemdNotifier


@pytest.fixture
def manager(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> socket.socket:
    """Return the service manager's end of the socket."""
    receiving = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    receiving.bind(str(tmp_path / "notify"))
    receiving.settimeout(5)
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    return receiving


def test_ready_notification_is_sent_as_one_datagram(manager: socket.socket) -> None:
    """Several assignments are sent together."""
    SystemdNotifier().notify("READY=1", "STATUS=leads")
    assert manager.recv(100) == b"READY=1\nSTATUS=leads"
    manager.close()


def test_reload_notification_includes_monotonic_timestamp(manager: socket.socket) -> None:
    """Without the timestamp, systemd ignores the reload."""
    SystemdNotifier().notify_reloading()
    first, second = manager.recv(100).decode().split("\n")
    assert first == "RELOADING=1"
    assert second.removeprefix("MONOTONIC_USEC=").isdigit()
    manager.close()


def test_notify_ignores_missing_socket(manager: socket.socket, tmp_path: Path) -> None:
    """The agent keeps running whatever happens to the socket."""
    manager.close()
    (tmp_path / "notify").unlink()
    SystemdNotifier().notify("READY=1")


def test_notify_ignores_file_descriptor_exhaustion(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the keep-alive notifications would stop, and SIGTERM would not be handled."""

    def refuse(*_: object) -> NoReturn:
        raise OSError(errno.ENFILE, os.strerror(errno.ENFILE))

    monkeypatch.setenv("NOTIFY_SOCKET", "@manager")
    with monkeypatch.context() as patched:
        patched.setattr(socket, "socket", refuse)
        SystemdNotifier().notify("WATCHDOG=1")


@pytest.mark.parametrize(
    ("microseconds", "pid", "expected"),
    [("3000000", None, 1.0), ("3000000", 0, None), ("", None, None), ("soon", None, None)],
)
def test_systemd_watchdog_interval_is_a_third_of_its_timeout(
    monkeypatch: pytest.MonkeyPatch, microseconds: str, pid: int | None, expected: float | None
) -> None:
    """Only the process that systemd names sends keep-alives."""
    monkeypatch.setenv("WATCHDOG_USEC", microseconds)
    monkeypatch.setenv("WATCHDOG_PID", str(os.getpid() if pid is None else pid))
    assert SystemdNotifier.watchdog_seconds() == expected
