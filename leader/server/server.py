"""The agent's API server: HTTP/1.1 with event streams, on a Unix socket and optionally on TCP.

This module connects `routes` and `listener` to an `ApiSource`, and restricts the routes available on TCP.
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Generic, TypeVar

from leader.server.http import READ, Request, Response, deferred, parts_of, refusal
from leader.server.limits import REMOTE, Limits
from leader.server.listener import Listener, Trusted
from leader.server.routes import respond
from leader.server.source import Source

Found = TypeVar("Found")
DEFAULT_LIMITS = Limits()


class Shared(Generic[Found]):
    """Run one call at a time; callers that arrive during a call share the result of the next."""

    def __init__(self) -> None:
        self._turn = asyncio.Lock()
        self._next: asyncio.Task[Found] | None = None

    async def get(self, work: Callable[[], Awaitable[Found]]) -> Found:
        """Return the result of a call started after this request. Cancellation affects no other caller."""
        if self._next is None:
            self._next = asyncio.create_task(self._do(work))
        return await asyncio.shield(self._next)

    async def _do(self, work: Callable[[], Awaitable[Found]]) -> Found:
        async with self._turn:
            self._next = None
            return await work()


class Server:
    """Serve the agent's API on any number of listening sockets, which the caller must close."""

    def __init__(self, source: Source, limits: Limits = DEFAULT_LIMITS) -> None:
        self._source = source
        self._limits = limits
        self._listeners: list[Listener] = []
        self._common: Shared[Response] = Shared()
        self._turn = asyncio.Lock()

    def serve(self, listening: socket.socket) -> None:
        """Serve the full API on a listening Unix socket, from `bind_socket` or inherited across a reload.

        Must be called on the running event loop.
        """
        self._serve(listening, self._respond, self._limits, lambda peer: not self._source.forbids(peer))

    def serve_remotely(self, listening: socket.socket, limits: Limits = REMOTE) -> None:
        """Serve the read-only API on a listening TCP socket.

        It has separate limits, so that remote clients cannot use up the Unix socket's slots.
        """
        self._serve(listening, self._respond_remotely, limits, lambda _peer: True)

    def _serve(
        self,
        listening: socket.socket,
        respond: Callable[[Request], Response],
        limits: Limits,
        trusted: Trusted,
    ) -> None:
        listener = Listener(listening, respond, limits, trusted)
        self._listeners.append(listener)
        listener.start()

    async def see_off(self) -> None:
        """Stop accepting and finish pending requests, leaving event streams open.

        The listening sockets stay open, so that new clients queue for the successor process.
        """
        await asyncio.gather(*(listener.stop() for listener in self._listeners))

    async def close(self) -> None:
        """Finish pending requests, end the event streams and close every connection."""
        await self.see_off()
        for listener in self._listeners:
            listener.cut_off_all()

    def _respond(self, request: Request) -> Response:
        response = respond(self._source, request)
        if response.is_common and response.later is not None:
            return deferred(partial(self._common.get, response.later))
        return response

    def _respond_remotely(self, request: Request) -> Response:
        """Handle a TCP request, processing expensive ones one at a time."""
        parts = parts_of(request.target)
        refused = refuse(request, parts)
        if refused is not None:
            return refused
        if is_cheap(parts) or is_stream(request, parts):
            return self._respond(request)
        return deferred(partial(self._in_turn, request))

    async def _in_turn(self, request: Request) -> Response:
        """Produce at most one expensive response per event loop iteration, to keep renewals on time."""
        async with self._turn:
            await asyncio.sleep(0)
            response = self._respond(request)
            return await response.later() if response.later is not None else response


# TCP clients are unauthenticated, so they can neither change anything nor delay a hand-over. Through DNS
# rebinding, a web page can read the same data as any host on the network. That data is not secret, so
# `Host` is not checked; load balancers omit it or send arbitrary values.


def refuse(request: Request, parts: list[str]) -> Response | None:
    """Return an error response if the request is not allowed over TCP, or else None."""
    if request.method not in READ:
        return refusal(
            405,
            "Unix socket only: changes are not accepted over TCP, which has no authentication",
            (("Allow", ", ".join(READ)),),
        )
    match parts:
        case ["", "v1", "elections", _, "guard"]:
            return refusal(403, "Unix socket only: a hand-over waits for guards, so they are on this machine")
        case _:
            return None


def is_cheap(parts: list[str]) -> bool:
    """Return whether the path is a health probe, which is cheap enough to need no rate limit."""
    return parts[-1] in ("leader", "livez", "readyz")


def is_stream(request: Request, parts: list[str]) -> bool:
    """Return whether the request opens the event stream."""
    return request.method != "HEAD" and parts == ["", "v1", "events"]
