"""Guard connections, which register running work with the agent and receive its request to stop.

A planned hand-over waits while a guard is open. `leader run` uses this module, so it imports little. The
asyncio client shares its encoding and parsing.
"""

import json
import socket
from collections.abc import Callable

from leader.base.sanitize import printable
from leader.errors import AgentUnreachable, describe_error, suppress
from leader.fastpath import build_request, connect, parse_response, quote, remaining_timeout_s

MAX_GREETING_BYTES = 65_536
STOP_EVENT = b'"ends"'
"""Marks the event that tells guards to stop their work."""
DRAIN_EVENT = b'"event": "drain"'
"""Marks the event that asks for a stop while the node keeps leading. A guard must have requested it."""
BLOCK_QUERY = "?block"
"""Marks the requests of `run_while_leader`, so that the agent can report a block that has crashed."""


class HandoverGuardGreeting:
    """The agent's first message to a job that has asked it to delay leadership hand-overs.

    It contains the cluster name, the node name and the lease duration.
    """

    def __init__(self, cluster: str, node: str, lease_ms: int) -> None:
        self.cluster = cluster
        self.node = node
        self.lease_ms = lease_ms


def guard_query(*, is_granted: bool, stops_on_drain: bool, service: str) -> str:
    """Return the query string that describes a guard's work.

    `is_granted` marks work that has started, or a scheduled run that the agent has granted. During a drain,
    the agent accepts no other work.
    """
    parameters = {"claimed": is_granted, "stop-on-drain": stops_on_drain, f"service={service}": bool(service)}
    query = "&".join(parameter for parameter, applies in parameters.items() if applies)
    return query and f"?{query}"


def build_guard_request(election: str, query: str = "") -> bytes:
    """Encode the request that makes the agent delay a leadership hand-over until a job has ended."""
    return build_request("GET", f"/v1/elections/{quote(election)}/guard{query}")


def parse_greeting(received: bytes) -> tuple[HandoverGuardGreeting, bytes] | None:
    """Parse the agent's first message on a connection that delays leadership hand-overs for a job.

    Return the message and the bytes after it, or None if the message is incomplete.

    Raises:
        ValueError: the response is an error, is malformed or is too large.
    """
    try:
        body = parse_response(received)[2]
    except ConnectionResetError:  # the rest of the headers may still arrive
        body = b""
    first, end, rest = body.partition(b"\n")
    if not end:
        if len(received) > MAX_GREETING_BYTES:
            raise ValueError("its response is too large")
        return None
    event = json.loads(first)
    try:
        cluster, node = printable(str(event["cluster"])), printable(str(event["node"]))
        return HandoverGuardGreeting(cluster, node, int(event["lease_ms"])), rest
    except (KeyError, TypeError) as error:
        raise ValueError(event.get("error", error) if isinstance(event, dict) else error) from error


def guard_error(path: str, error: Exception) -> AgentUnreachable:
    """Build the error for a failure to register a job with the agent at the socket `path`."""
    return AgentUnreachable(f"the agent at {path} accepts no job ({printable(str(error))}): see its log")


def leave_guard(sock: socket.socket, *, is_finished: bool) -> None:
    """Shut a guard's socket down. A library block counts as crashed unless it has reported `is_finished`."""
    with suppress(OSError):  # the agent is gone
        if is_finished:
            sock.send(b"\n", socket.MSG_NOSIGNAL)
        sock.shutdown(socket.SHUT_RDWR)


class HandoverGuardConnection:
    """A connection to the agent that delays a leadership hand-over while a job is running.

    The connection stays open as long as any process has its descriptor. The attributes `cluster`, `node`
    and `lease_ms` come from the agent's handshake.
    """

    def __init__(
        self,
        path: str,
        election: str,
        deadline_ns: int,
        *,
        query: str = "",
        open_socket: Callable[[], socket.socket] = lambda: socket.socket(socket.AF_UNIX),
    ) -> None:
        """Connect to the agent's socket at `path` and register a running job.

        `query` is from `guard_query`. By default, forked children share the socket.

        Raises:
            AgentUnreachable: the agent did not respond in time, or rejected the request.
        """
        try:
            self._socket = open_socket()
        except OSError as error:
            raise guard_error(path, error) from error
        try:
            connect(self._socket, path, deadline_ns)
            self._socket.sendall(build_guard_request(election, query))
            greeting, self._received = self._read_greeting(deadline_ns)
        except (OSError, ValueError) as error:
            self._socket.close()
            raise guard_error(path, error) from error
        self.cluster, self.node, self.lease_ms = greeting.cluster, greeting.node, greeting.lease_ms
        self._socket.setblocking(False)

    def _read_greeting(self, deadline_ns: int) -> tuple[HandoverGuardGreeting, bytes]:
        received = b""
        while not (response := parse_greeting(received)):
            self._socket.settimeout(remaining_timeout_s(deadline_ns))
            chunk = self._socket.recv(MAX_GREETING_BYTES)
            if not chunk:
                raise ConnectionResetError("it closed the connection")
            received += chunk
        return response

    def fileno(self) -> int:
        """Return the socket's descriptor, to poll for the agent's request to stop the job.

        Call `must_end` before polling, because that request may already be buffered.
        """
        return self._socket.fileno()

    def must_end(self) -> bool:
        """Return whether the agent has requested that the job stop.

        Raises:
            AgentUnreachable: the connection was lost, so the agent no longer tracks the job.
        """
        try:
            received = self._socket.recv(MAX_GREETING_BYTES)
        except BlockingIOError:
            return STOP_EVENT in self._received
        except OSError as error:
            raise AgentUnreachable(f"the connection to the agent failed ({describe_error(error)})") from error
        if not received:
            raise AgentUnreachable("the agent closed the connection: see its log")
        self._received += received
        return STOP_EVENT in self._received

    @property
    def is_drain_requested(self) -> bool:
        """Whether `must_end` has read the agent's request to stop at the job's own pace."""
        return DRAIN_EVENT in self._received

    def leave(self, *, is_finished: bool = False) -> None:
        """Signal to the agent that the job has ended, and wake any thread that polls the descriptor."""
        leave_guard(self._socket, is_finished=is_finished)

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()
