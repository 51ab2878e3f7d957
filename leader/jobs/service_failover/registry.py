"""The services that are connected to this agent, and the private directory for their locks.

It is not part of the supervised feature, because a service starts only once it has been accepted here.
"""

import os
import secrets
from collections.abc import Callable
from pathlib import Path

from leader.base.event_bus import AgentEvent, EventListener
from leader.errors import Refused
from leader.model.services import MAX_SERVICES, ServiceReport, ServiceState

LOCKS_DIRECTORY = "service-locks"
UNLISTABLE_MODE, READABLE_MODE = 0o711, 0o755
_PRECEDENCE = (ServiceState.WAITING, ServiceState.FAILING, ServiceState.RUNNING)
"""During an overlapping deploy, the process that is latest in this list speaks for the node."""


class LocalServiceRegistry:
    """Contains one report for each open connection of `leader run --service`."""

    def __init__(self, runtime: Path, socket: Path) -> None:
        self.listeners: list[Callable[[], None]] = []
        """Called after each change."""
        self._locks = runtime / LOCKS_DIRECTORY
        self._socket = socket
        self._connections: list[tuple[ServiceReport, EventListener]] = []

    def reports(self) -> dict[tuple[str, str], ServiceReport]:
        """Return the report of each service, by election and name."""
        reports = sorted(
            (report for report, _ in self._connections), key=lambda r: _PRECEDENCE.index(r.state)
        )
        return {(report.election, report.name): report for report in reports}

    def check_limit(self, report: ServiceReport) -> None:
        """Check that there is room for a service.

        Raises:
            Refused: the node has too many other services.
        """
        if len(self.reports().keys() - {(report.election, report.name)}) >= MAX_SERVICES:
            raise Refused(
                f"this node already has {MAX_SERVICES} services, which is the limit: stop one first"
            )

    def register(self, report: ServiceReport, listener: EventListener) -> Callable[[], None]:
        """List a service until the returned function is called. `listener` gets its notifications."""
        connection = report, listener
        self._connections.append(connection)
        self._notify()

        def unregister() -> None:
            self._connections.remove(connection)
            self._notify()

        return unregister

    def on_event(self, event: AgentEvent) -> None:
        """Wake the waiting services when this node gains a leadership, so that they need not poll."""
        if event["event"] == "gained":
            for report, listener in tuple(self._connections):
                if report.election == event["election"]:
                    listener({"event": "gained"})

    def notify_stable_elsewhere(self, election: str, name: str) -> None:
        """Tell a service that it runs stably on another node, so that it forgives its failing mark."""
        for report, listener in tuple(self._connections):
            if (report.election, report.name) == (election, name):
                listener({"event": "stable-elsewhere"})

    def lock_directory(self) -> str:
        """Return the directory for `leader/guards/service_lock.py`, relative to that of the socket.

        Its parent cannot be listed, so only a client that is told its random name can open it. It outlives
        the agent, like the services.

        Raises:
            OSError: it cannot be created.
        """
        self._locks.mkdir(UNLISTABLE_MODE, exist_ok=True)
        directory = min(self._locks.iterdir(), default=None) or self._locks / secrets.token_hex(16)
        directory.mkdir(exist_ok=True)
        for path, mode in ((self._locks, UNLISTABLE_MODE), (directory, READABLE_MODE)):
            path.chmod(mode)  # the umask may have removed bits
        return os.path.relpath(directory.resolve(), self._socket.parent.resolve())

    def _notify(self) -> None:
        for listener in tuple(self.listeners):
            listener()
