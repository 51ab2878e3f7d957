"""Guard connections, which register running work with the agent and receive its request to stop.

A planned hand-over waits while a guard is open. `leader run` uses this module, so it imports little. The
asyncio client shares its encoding and parsing.
"""

import json
import socket

from leader.errors import AgentUnreachable
from leader.fastpath import build_request, connect, parse_response, patience_s, quote

LONGEST_HEAD = 65_536
MUST_END = b'"ends"'
"""Marks the event that tells guards to stop their work."""


class GuardedBy:
    """The first event on a guard connection: cluster, node and lease duration."""

    def __init__(self, cluster: str, node: str, lease_ms: int) -> None:
        self.cluster = cluster
        self.node = node
        self.lease_ms = lease_ms


def joining(election: str) -> bytes:
    """Encode the request that opens a guard connection."""
    return build_request("GET", f"/v1/elections/{quote(election)}/guard")


def joined(received: bytes) -> tuple[GuardedBy, bytes] | None:
    """Return the guard greeting and the bytes after it, or None if it is still incomplete.

    Raises:
        ValueError: the response is not a guard stream.
    """
    try:
        body = parse_response(received)[2]
    except ConnectionResetError:  # the rest of the headers may still arrive
        body = b""
    first, end, rest = body.partition(b"\n")
    if not end:
        if len(received) > LONGEST_HEAD:
            raise ValueError("its response is too large")
        return None
    told = json.loads(first)
    try:
        return GuardedBy(str(told["cluster"]), str(told["node"]), int(told["lease_ms"])), rest
    except (KeyError, TypeError) as error:
        raise ValueError(told.get("error", error) if isinstance(told, dict) else error) from error


def not_joined(path: str, error: Exception) -> AgentUnreachable:
    """Build the error for a guard connection that could not be opened."""
    return AgentUnreachable(f"the agent at {path} accepts no job ({error}): see its log")


class Guard:
    """A connection that registers a running job with the agent; a hand-over waits while it is open.

    It stays open as long as any process holds it. `cluster`, `node` and `lease_ms` come from the agent.
    """

    def __init__(self, path: str, election: str, deadline_ns: int) -> None:
        """Open a guard connection for an election.

        Raises:
            AgentUnreachable: the agent did not respond in time, or rejected the guard.
        """
        try:
            self._socket = socket.socket(socket.AF_UNIX)
        except OSError as error:
            raise not_joined(path, error) from error
        try:
            connect(self._socket, path, deadline_ns)
            self._socket.sendall(joining(election))
            about, self._heard = self._first_line(deadline_ns)
        except (OSError, ValueError) as error:
            self._socket.close()
            raise not_joined(path, error) from error
        self.cluster, self.node, self.lease_ms = about.cluster, about.node, about.lease_ms
        self._socket.setblocking(False)

    def _first_line(self, deadline_ns: int) -> tuple[GuardedBy, bytes]:
        received = b""
        while not (answer := joined(received)):
            self._socket.settimeout(patience_s(deadline_ns))
            more = self._socket.recv(LONGEST_HEAD)
            if not more:
                raise ConnectionResetError("it closed the connection")
            received += more
        return answer

    def fileno(self) -> int:
        """Return the descriptor to poll. Check `must_end` first: a stop request may already be buffered."""
        return self._socket.fileno()

    def must_end(self) -> bool:
        """Return whether the agent has requested that the job stop.

        Raises:
            AgentUnreachable: the connection was lost, so the agent no longer tracks the job.
        """
        try:
            received = self._socket.recv(LONGEST_HEAD)
        except BlockingIOError:
            return MUST_END in self._heard
        except OSError as error:
            raise AgentUnreachable(str(error)) from error
        if not received:
            raise AgentUnreachable("the agent closed the connection: see its log")
        self._heard += received
        return MUST_END in self._heard

    def leave(self) -> None:
        """Signal to the agent that the job has ended, and wake any thread that polls the descriptor."""
        try:
            self._socket.shutdown(socket.SHUT_RDWR)
        except OSError:
            return  # the agent is gone

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()
