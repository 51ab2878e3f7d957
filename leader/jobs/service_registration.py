"""The connection with which `leader run --service` tells its agent that the service exists, and its state.

The request has the state, so each change is a new connection. The response is a stream: a greeting, and then
a line whenever the node has become the leader. No call waits for the agent.
"""

import json
import socket
from dataclasses import asdict

from leader.base.clock import MILLISECOND_NS, SECOND_NS, now_ns
from leader.base.sanitize import printable
from leader.errors import suppress
from leader.fastpath import build_request, connect, parse_response
from leader.jobs.restart_policy import ServiceRestartPolicy
from leader.jobs.service_lock import ServiceLock
from leader.model.services import ServiceReport

OK, FORBIDDEN, NOT_FOUND, CONFLICT = 200, 403, 404, 409
MAX_RESPONSE_BYTES = 65_536
CONNECT_TIMEOUT_NS = 100 * MILLISECOND_NS
RECONNECT_INTERVAL_NS = SECOND_NS


class ServiceRegistration:
    """Keeps a service registered across changes of its state and restarts of the agent."""

    is_stop_requested = False
    """Set by the service's runner, after a signal to end."""

    def __init__(self, path: str, restarts: ServiceRestartPolicy, lock: ServiceLock) -> None:
        self._path = path
        self._restarts = restarts
        self._lock = lock
        self._socket: socket.socket | None = None
        self._report: ServiceReport | None = None
        self._received = b""
        self._connect_at_ns = 0
        self.is_accepted = False
        """Whether the agent has the current state, and will announce a new leadership."""
        self.is_unsupported = False
        """Whether the last response was that of an older agent, or of one that lacks the election."""
        self.refusal = ""
        """The reason why the agent will not accept this service, if the last response gave one."""
        self.lease_ms = 0

    @property
    def poll_timeout_ms(self) -> int:
        """The maximum time until the next call of `maintain`."""
        now = now_ns()
        due_ns = self._restarts.next_change_ns(now) if self._socket else self._connect_at_ns
        # The report may have changed since `maintain`, and then no further change is due.
        is_outdated = self._report != self._restarts.report(now)
        return 0 if is_outdated else max(0, due_ns - now) // MILLISECOND_NS + 1

    def maintain(self) -> int:
        """Read the stream, and reconnect if necessary; return the descriptor, or -1 while disconnected."""
        report = self._restarts.report(now_ns())
        if report != self._report:
            self.close()
            self._report, self._connect_at_ns = report, 0
        if self._socket is not None:
            self._read(self._socket)
        if self._socket is None and now_ns() >= self._connect_at_ns:
            self._connect_at_ns = now_ns() + RECONNECT_INTERVAL_NS
            self._connect(report)
        return -1 if self._socket is None else self._socket.fileno()

    def close(self) -> None:
        """End the registration."""
        if self._socket is not None:
            with suppress(OSError):  # the supervisor has inherited the descriptor, so closing is not enough
                self._socket.shutdown(socket.SHUT_RDWR)
            self._socket.close()
        self._socket, self._received, self.is_accepted = None, b"", False

    def _connect(self, report: ServiceReport) -> None:
        try:
            self._socket = socket.socket(socket.AF_UNIX)
            connect(self._socket, self._path, now_ns() + CONNECT_TIMEOUT_NS)
            self._socket.sendall(build_request("POST", "/v1/register-service", _encode(report)))
            self._socket.setblocking(False)
        except OSError:
            self.close()

    def _read(self, connection: socket.socket) -> None:
        try:
            chunk = connection.recv(MAX_RESPONSE_BYTES)
            if chunk and not self.is_accepted:
                self._received += chunk
                self._read_response()
        except BlockingIOError:
            return
        except (OSError, ValueError, KeyError, TypeError):
            chunk = b""
        if not chunk or len(self._received) > MAX_RESPONSE_BYTES:
            self.close()

    def _read_response(self) -> None:
        if b"\n" not in self._received.partition(b"\r\n\r\n")[2]:
            return
        status, _, body = parse_response(self._received)
        content = json.loads(body.partition(b"\n")[0])
        self.is_unsupported = status == NOT_FOUND
        self.refusal = printable(str(content["error"])) if status in (FORBIDDEN, CONFLICT) else ""
        if status == OK:
            self.lease_ms = int(content["lease_ms"])
            self._lock.set_private_directory(str(content["lock_directory"]))
            self.is_accepted = True


def _encode(report: ServiceReport) -> bytes:
    return json.dumps(asdict(report)).encode()
