"""Readiness, reload and watchdog notifications for systemd. Source: sd_notify(3)."""

import contextlib
import os
import socket

from leader.base import clock

PINGS_PER_TIMEOUT = 3


class SystemdNotifier:
    """Send status notifications to systemd, if it started this process."""

    def __init__(self) -> None:
        self._address = os.environ.get("NOTIFY_SOCKET", "")

    def notify(self, *assignments: str) -> None:
        """Send assignments such as `READY=1`, ignoring delivery errors."""
        if not self._address:
            return
        address = "\0" + self._address[1:] if self._address.startswith("@") else self._address
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            channel.settimeout(0)
            channel.sendto("\n".join(assignments).encode(), address)

    def notify_reloading(self) -> None:
        """Notify systemd that the agent is reloading, with the timestamp that `Type=notify-reload` needs."""
        self.notify("RELOADING=1", f"MONOTONIC_USEC={clock.monotonic_us()}")

    @staticmethod
    def watchdog_seconds() -> float | None:
        """Return the interval between keepalives to systemd's watchdog, or None if the watchdog is off.

        The interval is a third of the watchdog's timeout.
        """
        microseconds = os.environ.get("WATCHDOG_USEC", "")
        if not microseconds.isdigit() or os.environ.get("WATCHDOG_PID", str(os.getpid())) != str(os.getpid()):
            return None
        return int(microseconds) / 1_000_000 / PINGS_PER_TIMEOUT
