"""Non-blocking requests and guard connections to the local agent, using only the standard library."""

import asyncio
import contextlib
import socket
from typing import Self

from leader.api.guard import (
    BLOCK_QUERY,
    MAX_GREETING_BYTES,
    STOP_EVENT,
    HandoverGuardGreeting,
    build_guard_request,
    guard_error,
    leave_guard,
    parse_greeting,
)
from leader.api.transport import encode_request, open_socket, parse_complete_response, unreachable_error
from leader.errors import AgentResponseLostError, AgentUnreachable, describe_error
from leader.fastpath import MAX_BACKOFF_S, MIN_BACKOFF_S, remaining_timeout_s

MAX_RESPONSE_BYTES = 65_536


async def fetch(path: str, target: str, deadline_ns: int, body: bytes | None = None) -> tuple[int, bytes]:
    """Send an HTTP request to the agent and return the response's status and body.

    `path` is the agent's socket, and `target` is the URL path. The method is POST with a `body`, else GET.

    Raises:
        AgentUnreachable: no complete response arrived before the deadline.
    """
    response = await exchange(path, encode_request(target, body), deadline_ns, max_bytes=None)
    try:
        return parse_complete_response(response)
    except (OSError, ValueError) as error:
        raise unreachable_error(path, error) from error


async def exchange(
    path: str, data: bytes, deadline_ns: int, max_bytes: int | None = MAX_RESPONSE_BYTES
) -> bytes:
    """Send the request `data` to the agent's socket at `path`, and return the raw response.

    Raises:
        AgentUnreachable: the connection could not be opened.
        AgentResponseLostError: the response was lost, late or longer than `max_bytes`.
    """
    problem = AgentUnreachable
    try:
        async with asyncio.timeout(remaining_timeout_s(deadline_ns)):
            with contextlib.closing(await _connect(path)) as sock:
                problem = AgentResponseLostError
                return await _exchange(sock, data, max_bytes)
    except (OSError, ValueError) as error:
        raise problem(str(unreachable_error(path, error))) from error


async def hold_stream(path: str, data: bytes) -> None:
    """Send a request and discard the response until the agent closes the connection.

    Raises:
        OSError: the connection failed or was reset.
    """
    loop = asyncio.get_running_loop()
    with contextlib.closing(await _connect(path)) as sock:
        await loop.sock_sendall(sock, data)
        while await loop.sock_recv(sock, MAX_RESPONSE_BYTES):
            pass


class AsyncHandoverGuard:
    """An asyncio connection to the agent that delays a leadership hand-over while a task is working."""

    def __init__(self, sock: socket.socket, greeting: HandoverGuardGreeting, received: bytes) -> None:
        self.lease_ms = greeting.lease_ms
        self._socket = sock
        self._received = received

    @classmethod
    async def join(cls, path: str, election: str, deadline_ns: int) -> Self:
        """Open a connection that makes the agent delay a leadership hand-over until the caller's task ends.

        `path` is the agent's socket.

        Raises:
            AgentUnreachable: the agent did not respond in time, or rejected the request.
        """
        try:
            async with asyncio.timeout(remaining_timeout_s(deadline_ns)):
                sock = await _connect(path)
                try:
                    return cls(sock, *await _read_greeting(sock, election))
                except BaseException:
                    sock.close()
                    raise
        except (OSError, ValueError) as error:
            raise guard_error(path, error) from error

    async def must_end(self) -> None:
        """Wait until the agent requests that the work stop.

        Raises:
            AgentUnreachable: the connection was lost, so the agent no longer tracks the work.
        """
        while STOP_EVENT not in self._received:
            try:
                chunk = await asyncio.get_running_loop().sock_recv(self._socket, MAX_GREETING_BYTES)
            except OSError as error:
                raise AgentUnreachable(
                    f"the connection to the agent failed ({describe_error(error)})"
                ) from error
            if not chunk:
                raise AgentUnreachable("the agent closed the connection: see its log")
            self._received += chunk

    def leave(self, *, is_finished: bool) -> None:
        """Notify the agent that the work has ended. The socket stays open, as tasks may be waiting on it."""
        leave_guard(self._socket, is_finished=is_finished)

    def close(self) -> None:
        """Close the socket. The caller must ensure that no task is still waiting to read from it."""
        self._socket.close()


async def _connect(path: str) -> socket.socket:
    """Connect to the agent, retrying with backoff while its backlog is full (EAGAIN).

    The event loop's own connect method mistakes a full backlog for success.
    """
    sock = open_socket()
    delay_s = MIN_BACKOFF_S
    try:
        sock.setblocking(False)
        while True:
            try:
                sock.connect(path)
            except BlockingIOError:
                await asyncio.sleep(delay_s)
                delay_s = min(2 * delay_s, MAX_BACKOFF_S)
            else:
                return sock
    except BaseException:
        sock.close()
        raise


async def _exchange(sock: socket.socket, data: bytes, max_bytes: int | None) -> bytes:
    """Send the request and read until the agent closes the connection."""
    loop = asyncio.get_running_loop()
    await loop.sock_sendall(sock, data)
    response = bytearray()
    while chunk := await loop.sock_recv(sock, MAX_RESPONSE_BYTES):
        response += chunk
        if max_bytes is not None and len(response) > max_bytes:
            raise ValueError("the response is too large")
    if not response:
        raise ConnectionResetError
    return bytes(response)


async def _read_greeting(sock: socket.socket, election: str) -> tuple[HandoverGuardGreeting, bytes]:
    loop = asyncio.get_running_loop()
    await loop.sock_sendall(sock, build_guard_request(election, BLOCK_QUERY))
    received = b""
    while not (greeting := parse_greeting(received)):
        chunk = await loop.sock_recv(sock, MAX_GREETING_BYTES)
        if not chunk:
            raise ConnectionResetError("it closed the connection")
        received += chunk
    return greeting
