"""How does an agent hear of records the moment they are written? Pub/Sub, on a connection of its own.

A notice only saves time (a lost one costs some), so nothing here is ever an error for the voting: what
fails is tried again, at a bounded pace. Each message is handed over as it arrives, by no task: after a
release every agent hears from every instance at once, so what one message costs is what a hand-over among
many candidates costs.
"""

import asyncio
import contextlib
import json
from collections.abc import Callable, Mapping

from leader import clock
from leader.instances import jobs_wire
from leader.instances.connection import Hearer, Link, Resolver
from leader.instances.endpoint import Endpoint
from leader.instances.problems import Problem, Subject, explain_answer
from leader.instances.resp import (
    LARGEST_MESSAGE,
    NOT_ENOUGH,
    BoundedReader,
    ErrorReply,
    LinkError,
    LostError,
    ProtocolError,
)
from leader.instances.wire import Caller, decode_announcement, decode_notice
from leader.protocol.calls import Announcement, Notice
from leader.protocol.runs import Run

Taker = Callable[[str], None]
"""Takes in what was published; a ValueError says that it is nothing that this version understands."""

_QUIET_S = 15.0
"""After so long without a message the connection is probed; after twice as long it is given up."""

_TURN_NS = 5_000_000
_REST_S = 0.005
"""So long messages are handed over before everything else has its turn, and how long a turn that is: a server
that publishes without end takes half of the agent's time at most, and delays nothing by more than a turn."""


class Subscription(Hearer):
    """A connection that does nothing but listen; `takers` has a function for each channel.

    `begun` is done once the server has taken the subscription, `over` when the connection is good for nothing
    any more; either may raise the LinkError that says why. `malformed` is called for what no taker
    understands.
    """

    def __init__(self, link: Link, takers: Mapping[str, Taker], malformed: Callable[[], None]) -> None:
        """The connection is open, and no longer anybody else's."""
        super().__init__()
        loop = asyncio.get_running_loop()
        self.begun: asyncio.Future[None] = loop.create_future()
        self.over: asyncio.Future[None] = loop.create_future()
        self._takers = takers
        self._malformed = malformed
        self._reader = BoundedReader(LARGEST_MESSAGE)
        self._heard = False
        self._is_probed = False
        self._rest: asyncio.TimerHandle | None = None
        self._transport, self._write = link.hand_over_to(self)
        self._write("SUBSCRIBE", *takers)
        self._timer = loop.call_later(_QUIET_S, self._look)

    def close(self) -> None:
        """Look at it no more; whoever waits for its beginning or end waits no more."""
        self._timer.cancel()
        if self._rest is not None:
            self._rest.cancel()
        self.begun.cancel()
        self.over.cancel()

    def data_received(self, data: bytes) -> None:
        """Hand over the messages that are complete."""
        self._heard = True
        try:
            self._reader.feed(data)
            if self._rest is None:
                self._take_some()
        except ProtocolError as error:
            self._end(error)

    def _take_some(self) -> None:
        """Hand over what is complete for one turn; the rest waits, and the server with it.

        Raises:
            ProtocolError: this is not the Redis protocol.
        """
        until = clock.now_ns() + _TURN_NS
        while (message := self._reader.gets()) is not NOT_ENOUGH:
            self._take(message)
            if clock.now_ns() > until:
                self.rest(_REST_S)
                return

    def rest(self, duration_s: float) -> None:
        """Let what arrives wait for so long; what has arrived is handed over all the same."""
        if self._rest is None:
            self._transport.pause_reading()
            self._rest = asyncio.get_running_loop().call_later(duration_s, self._go_on)

    def _go_on(self) -> None:
        self._rest = None
        self._transport.resume_reading()
        try:
            self._take_some()
        except ProtocolError as error:
            self._end(error)

    def connection_lost(self, error: Exception | None) -> None:
        """The server is gone, or has closed the connection."""
        self._end(LostError(str(error or "closed")))

    def _take(self, message: object) -> None:
        match message:
            case ["message", str(channel), str(payload)] if channel in self._takers:
                try:
                    self._takers[channel](payload)
                except (ValueError, RecursionError):
                    self._malformed()
            case ["subscribe", *_] if not self.begun.done():
                self.begun.set_result(None)
            case ErrorReply() if not self.begun.done():
                self._end(message)

    def _end(self, error: LinkError) -> None:
        if not self.begun.done():
            self.begun.set_exception(error)
        elif not self.over.done():
            self.over.set_exception(error)

    def _look(self) -> None:
        """Probe a connection on which nothing is heard; any answer is a sign of life, a refusal too."""
        if not self._heard and self._is_probed:
            self._end(LostError("silent"))
            return
        self._is_probed = not self._heard
        if self._is_probed:
            self._write("PING")
        self._heard = False
        self._timer = asyncio.get_running_loop().call_later(_QUIET_S, self._look)


_CONNECT_S = 5.0
_FIRST_PAUSE_S = 0.1
_LONGEST_PAUSE_S = 5.0


class NoticeListener:
    """The subscription to one instance's channel; `malformed` counts what arrived there and was no notice."""

    def __init__(self, endpoint: Endpoint, resolver: Resolver, subject: Subject, caller: Caller) -> None:
        self.malformed = 0
        self.problem: Problem | None = None
        self._endpoint = endpoint
        self._resolver = resolver
        self._subject = subject
        self._caller = caller
        self._pause_s = _FIRST_PAUSE_S
        self._subscription: Subscription | None = None

    def rest(self, duration_s: float) -> None:
        """Let what is published wait for so long."""
        if self._subscription is not None:
            self._subscription.rest(duration_s)

    async def listen(
        self,
        heard: Callable[[Notice], None],
        heard_run: Callable[[Run], None],
        heard_announcement: Callable[[Announcement], None],
    ) -> None:
        """Hand over what is published, and reconnect whenever need be; ends only by cancellation."""
        takers: dict[str, Taker] = {
            self._caller.channel: lambda said: heard(decode_notice(json.loads(said))),
            self._caller.jobs_channel: lambda said: heard_run(jobs_wire.decode_run(json.loads(said))),
            self._caller.heirs_channel: lambda said: heard_announcement(
                decode_announcement(json.loads(said))
            ),
        }
        while True:
            try:
                await self._listen_once(takers)
            except (LinkError, TimeoutError) as error:
                self._note(error)
            finally:
                self._subscription = None
            await asyncio.sleep(self._pause_s)
            self._pause_s = min(2 * self._pause_s, _LONGEST_PAUSE_S)

    async def _listen_once(self, takers: Mapping[str, Taker]) -> None:
        """Listen on one connection, until it ends.

        Raises:
            LinkError: what ended it, or what the server refused.
            TimeoutError: there was no connection in time.
        """
        link = Link(self._endpoint, self._resolver, _CONNECT_S / 2)
        with contextlib.ExitStack() as ending:
            ending.callback(link.abort)
            async with asyncio.timeout(_CONNECT_S):
                await link.open()
                subscription = Subscription(link, takers, self._count_malformed)
                ending.callback(subscription.close)
                self._subscription = subscription
                await subscription.begun
            self.problem = None
            self._pause_s = _FIRST_PAUSE_S
            await subscription.over

    def _count_malformed(self) -> None:
        self.malformed += 1

    def _note(self, error: Exception) -> None:
        """Keep what the server refused; that it cannot be reached is told by the calls."""
        if isinstance(error, ErrorReply):
            found = explain_answer(self._subject, str(error))
            self.problem = Problem(found.kind, found.sentence, votes=True)
