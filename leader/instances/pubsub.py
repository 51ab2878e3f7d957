"""How does an agent hear of records the moment they are written? Pub/Sub, on a connection of its own.

A notice only saves time (a lost one costs some), so nothing here is ever an error for the voting: what
fails is tried again, at a bounded pace. Each message is handed over as it arrives: after a
release every agent hears from every instance at once, so what one message costs is what a hand-over among
many candidates costs.
"""

import asyncio
import contextlib
import json
from collections.abc import Callable, Mapping

from redis.exceptions import InvalidResponse, RedisError, ResponseError

from leader import clock
from leader.instances import jobs_wire
from leader.instances.connection import MAX_MESSAGE_BYTES, Link
from leader.instances.endpoint import Endpoint
from leader.instances.problems import Problem, Subject, explain_answer
from leader.instances.resolver import Resolver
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


class Subscription:
    """A connection that does nothing but listen; `takers` has a function for each channel.

    `malformed` is called for what no taker understands.
    """

    def __init__(self, link: Link, takers: Mapping[str, Taker], malformed: Callable[[], None]) -> None:
        """The connection is open, and has subscribed."""
        self._link = link
        self._takers = takers
        self._malformed = malformed
        self._heard = True
        self._rest: asyncio.TimerHandle | None = None

    async def run(self) -> None:
        """Hand over messages; what is buffered is read without a pause, so the time spent is counted.

        Raises:
            RedisError: what ended the connection.
        """
        probing, busy_ns = asyncio.create_task(self._probe()), 0
        try:
            while True:
                is_buffered, since = await self._link.can_read(), clock.now_ns()
                message = await self._link.read_reply()
                self._heard = True
                self._take(message)
                busy_ns = busy_ns + clock.now_ns() - since if is_buffered else 0
                if busy_ns > _TURN_NS:
                    busy_ns = 0
                    await asyncio.sleep(_REST_S)
        finally:
            probing.cancel()
            if self._rest is not None:
                self._rest.cancel()

    def rest(self, duration_s: float) -> None:
        """Let what arrives wait for so long; what has arrived is handed over all the same."""
        if self._rest is None and (transport := self._link.transport) and transport.is_reading():
            transport.pause_reading()
            self._rest = asyncio.get_running_loop().call_later(duration_s, self._go_on, transport)

    def _go_on(self, transport: asyncio.Transport) -> None:
        self._rest = None
        transport.resume_reading()

    def _take(self, message: object) -> None:
        match message:
            case ["message", str(channel), str(payload)] if channel in self._takers:
                try:
                    self._takers[channel](payload)
                except (ValueError, RecursionError):
                    self._malformed()

    async def _probe(self) -> None:
        """Probe a connection on which nothing is heard; any answer is a sign of life, a refusal too."""
        is_probed = False
        with contextlib.suppress(RedisError):
            while self._heard or not is_probed:
                is_probed, self._heard = not self._heard, False
                if is_probed:
                    await self._link.send_command("PING")
                await asyncio.sleep(_QUIET_S)
        self._link.abort()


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
            except (RedisError, TimeoutError) as error:
                self._note(error)
            finally:
                self._subscription = None
            await asyncio.sleep(self._pause_s)
            self._pause_s = min(2 * self._pause_s, _LONGEST_PAUSE_S)

    async def _listen_once(self, takers: Mapping[str, Taker]) -> None:
        """Listen on one connection, until it ends.

        Raises:
            RedisError: what ended it, or what the server refused.
            TimeoutError: there was no connection in time.
        """
        link = Link(self._endpoint, self._resolver, _CONNECT_S / 2, MAX_MESSAGE_BYTES)
        try:
            async with asyncio.timeout(_CONNECT_S):
                await link.open()
                match await link.ask("SUBSCRIBE", *takers):
                    case ["subscribe", *_]:
                        self._subscription = Subscription(link, takers, self._count_malformed)
                    case _:
                        raise InvalidResponse("no subscription")
            self.problem = None
            self._pause_s = _FIRST_PAUSE_S
            with contextlib.suppress(RedisError):  # only a refusal to subscribe is reported
                await self._subscription.run()
        finally:
            link.abort()

    def _count_malformed(self) -> None:
        self.malformed += 1

    def _note(self, error: Exception) -> None:
        """Keep what the server refused; that it cannot be reached is told by the calls."""
        if isinstance(error, ResponseError):
            found = explain_answer(self._subject, str(error))
            self.problem = Problem(found.kind, found.sentence, votes=True)
