"""Non-blocking requests and guard connections to the local agent, using only the standard library."""

import asyncio
import contextlib
import socket
from typing import Self

from leader.api.guard import LONGEST_HEAD, MUST_END, GuardedBy, joined, joining, not_joined
from leader.api.transport import request, understood, unreachable
from leader.errors import AgentUnreachable, Unanswered
from leader.fastpath import FIRST_PAUSE_S, LONGEST_PAUSE_S, patience_s

LONGEST_ANSWER = 65_536


async def fetch(path: str, target: str, deadline_ns: int, body: bytes | None = None) -> tuple[int, bytes]:
    """Send a GET, or a POST if there is a body, and return the response's status and body.

    Raises:
        AgentUnreachable: no complete response arrived before the deadline.
    """
    answer = await exchange(path, request(target, body), deadline_ns, longest=None)
    try:
        return understood(answer)
    except (OSError, ValueError) as error:
        raise unreachable(path, error) from error


async def exchange(path: str, asked: bytes, deadline_ns: int, longest: int | None = LONGEST_ANSWER) -> bytes:
    """Send an encoded request and read the response until the agent closes the connection.

    Raises:
        AgentUnreachable: the connection failed; Unanswered: no complete response arrived in time.
    """
    problem = AgentUnreachable
    try:
        async with asyncio.timeout(patience_s(deadline_ns)):
            with contextlib.closing(await _connected(path)) as sock:
                problem = Unanswered
                return await _exchange(sock, asked, longest)
    except (OSError, ValueError) as error:
        raise problem(str(unreachable(path, error))) from error


async def stay(path: str, asked: bytes) -> None:
    """Send a request and discard the response until the agent closes the connection.

    Raises:
        OSError: the connection failed or was reset.
    """
    loop = asyncio.get_running_loop()
    with contextlib.closing(await _connected(path)) as sock:
        await loop.sock_sendall(sock, asked)
        while await loop.sock_recv(sock, LONGEST_ANSWER):
            pass


class AsyncGuard:
    """A connection that registers a task's work with the agent; a hand-over waits while it is open."""

    def __init__(self, sock: socket.socket, about: GuardedBy, heard: bytes) -> None:
        self.lease_ms = about.lease_ms
        self._socket = sock
        self._heard = heard

    @classmethod
    async def join(cls, path: str, election: str, deadline_ns: int) -> Self:
        """Open a guard connection for an election.

        Raises:
            AgentUnreachable: the agent did not respond in time, or rejected the guard.
        """
        try:
            async with asyncio.timeout(patience_s(deadline_ns)):
                sock = await _connected(path)
                try:
                    return cls(sock, *await _greeting(sock, election))
                except BaseException:
                    sock.close()
                    raise
        except (OSError, ValueError) as error:
            raise not_joined(path, error) from error

    async def must_end(self) -> None:
        """Wait until the agent requests that the work stop.

        Raises:
            AgentUnreachable: the connection was lost, so the agent no longer tracks the work.
        """
        while MUST_END not in self._heard:
            try:
                more = await asyncio.get_running_loop().sock_recv(self._socket, LONGEST_HEAD)
            except OSError as error:
                raise AgentUnreachable(str(error)) from error
            if not more:
                raise AgentUnreachable("the agent closed the connection: see its log")
            self._heard += more

    def leave(self) -> None:
        """Signal that the work has ended, leaving the descriptor valid for tasks that wait on it."""
        try:
            self._socket.shutdown(socket.SHUT_RDWR)
        except OSError:
            return  # the agent is gone

    def close(self) -> None:
        """Close the socket. No task may still be waiting on it."""
        self._socket.close()


async def _connected(path: str) -> socket.socket:
    """Connect to the agent, retrying with backoff while its backlog is full (EAGAIN).

    The event loop's own connect method mistakes a full backlog for success.
    """
    sock = socket.socket(socket.AF_UNIX)
    pause_s = FIRST_PAUSE_S
    try:
        sock.setblocking(False)
        while True:
            try:
                sock.connect(path)
            except BlockingIOError:
                await asyncio.sleep(pause_s)
                pause_s = min(2 * pause_s, LONGEST_PAUSE_S)
            else:
                return sock
    except BaseException:
        sock.close()
        raise


async def _exchange(sock: socket.socket, asked: bytes, longest: int | None) -> bytes:
    """Send the request and read until the agent closes the connection."""
    loop = asyncio.get_running_loop()
    await loop.sock_sendall(sock, asked)
    answer = bytearray()
    while more := await loop.sock_recv(sock, LONGEST_ANSWER):
        answer += more
        if longest is not None and len(answer) > longest:
            raise ValueError("the response is too large")
    if not answer:
        raise ConnectionResetError
    return bytes(answer)


async def _greeting(sock: socket.socket, election: str) -> tuple[GuardedBy, bytes]:
    loop = asyncio.get_running_loop()
    await loop.sock_sendall(sock, joining(election))
    received = b""
    while not (greeting := joined(received)):
        more = await loop.sock_recv(sock, LONGEST_HEAD)
        if not more:
            raise ConnectionResetError("it closed the connection")
        received += more
    return greeting
