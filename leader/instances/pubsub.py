"""Pub/Sub subscriptions that deliver record changes as soon as they are written.

Notices only save time, so a failure here never affects voting: the subscriber reconnects with exponential
backoff. After a release every agent gets a message from every server at once, so the cost per message
determines the speed of a hand-over in a large cluster.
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
"""A callback for a message payload. It raises ValueError if it cannot decode the payload."""

_QUIET_S = 15.0
"""Idle time before a keepalive PING. After twice this time the connection is closed."""

_TURN_NS = 5_000_000
_REST_S = 0.005
"""After dispatching for one time slice, pause this long. A flooding server then takes at most half of the
agent's time, and delays other work by at most one slice.
"""


class Subscription:
    """A subscribed connection that dispatches messages to one handler per channel."""

    def __init__(self, link: Link, takers: Mapping[str, Taker], malformed: Callable[[], None]) -> None:
        """Wrap a subscribed connection. `on_malformed` is called for each undecodable payload."""
        self._link = link
        self._takers = takers
        self._malformed = malformed
        self._heard = True
        self._rest: asyncio.TimerHandle | None = None

    async def run(self) -> None:
        """Dispatch messages, pausing after each time slice because buffered reads never yield.

        Raises:
            RedisError: the connection ended.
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
        """Stop reading from the socket for `duration_s`. Buffered messages are still dispatched."""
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
        """Ping an idle connection, and close it if no reply arrives. An error reply counts as alive."""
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
    """A reconnecting subscriber for one Redis server. `malformed` counts undecodable messages."""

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
        """Pause message delivery for `duration_s`."""
        if self._subscription is not None:
            self._subscription.rest(duration_s)

    async def listen(
        self,
        heard: Callable[[Notice], None],
        heard_run: Callable[[Run], None],
        heard_announcement: Callable[[Announcement], None],
    ) -> None:
        """Pass messages to the callbacks until cancelled, reconnecting with backoff."""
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
        """Subscribe, and dispatch messages until the connection ends.

        Raises:
            RedisError: connecting or subscribing failed.
            TimeoutError: connecting or subscribing took too long.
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
        """Record a refusal by the server. Network failures are already reported by heartbeats."""
        if isinstance(error, ResponseError):
            found = explain_answer(self._subject, str(error))
            self.problem = Problem(found.kind, found.sentence, votes=True)
