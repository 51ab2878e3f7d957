"""The agent's API: HTTP/1.1 on a Unix socket, and on TCP if wanted; streams for all who follow the changes.

What is answered is in `routes`, how a connection behaves in `connection`, who may stay in `listener`; this
file joins them to a `Source`, and says what of it is answered on TCP.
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
    """One piece of work: at most one is under way, and whoever asks meanwhile shares the next."""

    def __init__(self) -> None:
        self._turn = asyncio.Lock()
        self._next: asyncio.Task[Found] | None = None

    async def get(self, work: Callable[[], Awaitable[Found]]) -> Found:
        """What the work finds, begun after this was asked; whoever gives up stops nobody else's."""
        if self._next is None:
            self._next = asyncio.create_task(self._do(work))
        return await asyncio.shield(self._next)

    async def _do(self, work: Callable[[], Awaitable[Found]]) -> Found:
        async with self._turn:
            self._next = None
            return await work()


class Server:
    """Answers for a source on any number of listening sockets, which stay their owner's to close."""

    def __init__(self, source: Source, limits: Limits = DEFAULT_LIMITS) -> None:
        self._source = source
        self._limits = limits
        self._listeners: list[Listener] = []
        self._common: Shared[Response] = Shared()
        self._turn = asyncio.Lock()

    def serve(self, listening: socket.socket) -> None:
        """Answer on a socket that listens, opened by `bind_socket` or inherited from the process before.

        Must be called on the running event loop.
        """
        self._serve(listening, self._respond, self._limits, lambda peer: not self._source.forbids(peer))

    def serve_remotely(self, listening: socket.socket, limits: Limits = REMOTE) -> None:
        """Answer on a TCP socket whoever asks to read, as `serve` does.

        Its streams and its limits are its own: what is full here is not full on the Unix socket.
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
        """Let nobody in any more, and answer what clients came to ask; who follows the changes stays.

        The listening sockets stay open: clients wait there for a process that takes over.
        """
        await asyncio.gather(*(listener.stop() for listener in self._listeners))

    async def close(self) -> None:
        """See off whoever was not yet, tell those who follow the changes, and end every connection."""
        await self.see_off()
        for listener in self._listeners:
            listener.cut_off_all()

    def _respond(self, request: Request) -> Response:
        response = respond(self._source, request)
        if response.is_common and response.later is not None:
            return deferred(partial(self._common.get, response.later))
        return response

    def _respond_remotely(self, request: Request) -> Response:
        """What a stranger is answered; what costs much comes one after the other (see `_in_turn`)."""
        parts = parts_of(request.target)
        refused = refuse(request, parts)
        if refused is not None:
            return refused
        if is_cheap(parts) or is_stream(request, parts):
            return self._respond(request)
        return deferred(partial(self._in_turn, request))

    async def _in_turn(self, request: Request) -> Response:
        """A costly answer, one in each round of the event loop: no number of them delays a renewal."""
        async with self._turn:
            await asyncio.sleep(0)
            response = self._respond(request)
            return await response.later() if response.later is not None else response


# Over the network nobody can tell who asks, so nothing is changed there, and nothing waits for who asks. A
# program in a browser may read what anybody on the network may (DNS rebinding): it is not secret, so no
# `Host` is checked, which load balancers leave out or fill with what they like.


def refuse(request: Request, parts: list[str]) -> Response | None:
    """Why that is not answered here; None if it is."""
    if request.method not in READ:
        return refusal(
            405,
            "Unix socket only: nothing is changed over the network, where nobody can tell who asks",
            (("Allow", ", ".join(READ)),),
        )
    match parts:
        case ["", "v1", "elections", _, "guard"]:
            return refusal(403, "Unix socket only: a hand-over waits for guards, so they are on this machine")
        case _:
            return None


def is_cheap(parts: list[str]) -> bool:
    """Whether any number of these may be answered at once: the probes of load balancers and supervisors."""
    return parts[-1] in ("leader", "livez", "readyz")


def is_stream(request: Request, parts: list[str]) -> bool:
    """Whether the answer goes on."""
    return request.method != "HEAD" and parts == ["", "v1", "events"]
