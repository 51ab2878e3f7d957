"""The client for one Redis server of the quorum.

It sends requests and explains failures, but does not count votes. A request without a reply raises
`RedisNoReplyError` and never counts as refused (rule R8). A hung server delays only its own callers, and only
until their timeout.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, TypeVar

from redis.exceptions import RedisError, ResponseError

from leader.base import clock
from leader.base.immutable import immutable
from leader.base.sanitize import printable
from leader.redis_client.connection import RedisConnection
from leader.redis_client.endpoint import RedisCredentials, RedisEndpoint
from leader.redis_client.keyspace import ClusterRedisKeyspace
from leader.redis_client.problems import (
    RedisErrorContext,
    RedisNoReplyError,
    RedisProblem,
    RedisRefusalError,
    explain_error_reply,
    explain_failure,
    explain_timeout,
)
from leader.redis_client.pubsub import MessageHandler, PubSubListener
from leader.redis_client.resolver import CachingDnsResolver
from leader.redis_client.script import LuaScript

_Outcome = TypeVar("_Outcome")

_MAX_INFO_CHARS, _MAX_VERSION_CHARS = 16_384, 40
_STEP_TIMEOUT_DIVISOR = 4
"""A DNS lookup with a cached result, or one of several addresses, gets the timeout divided by this."""


@immutable
class _ServerClockSample:
    """A server's wall clock in one reply, when that request was sent, and how long the sample may be used."""

    wall_ms: int
    sent_at_ns: int
    max_age_ms: int


class RedisServerClient:
    """A client for one Redis server that sends one request at a time over one connection.

    `server` is the product name and version, empty until connected. `round_trip_ns` is the latency of the
    last script call that got a reply, or None.
    """

    def __init__(
        self,
        name: str,
        url: str,
        *,
        cluster: str,
        node: str,
        credentials: RedisCredentials | None = None,
    ) -> None:
        """Create the client. It connects on the first request.

        Raises:
            ConfigurationError: `url` is invalid.
        """
        endpoint = RedisEndpoint.from_url(url, credentials or RedisCredentials())
        self.name = name
        self.url = endpoint.url
        self.server = ""
        self.round_trip_ns: int | None = None
        self._endpoint = endpoint
        self.keyspace = ClusterRedisKeyspace(cluster, node, endpoint.address.db)
        self.error_context = RedisErrorContext(
            name, endpoint.location, cluster, endpoint.credentials.username or "default", tls=endpoint.tls
        )
        self._resolver = CachingDnsResolver(endpoint.address.host, endpoint.address.port)
        self._lock = asyncio.Lock()
        self._connection: RedisConnection | None = None
        self._problem: RedisProblem | None = None
        self._sent_at_ns = 0
        """When the latest script call was sent, in monotonic nanoseconds."""
        self._prefetched: list[Any] = []
        """Replies to the commands that were pipelined with the last script call, if any."""
        self._clock: _ServerClockSample | None = None
        self._listener = PubSubListener(endpoint, self._resolver, self.error_context)

    @property
    def problem(self) -> RedisProblem | None:
        """The error from the latest heartbeat, a later request or the Pub/Sub subscription, if any."""
        return self._problem or self._listener.problem

    @property
    def malformed_notices(self) -> int:
        """The number of Pub/Sub messages that could not be decoded."""
        return self._listener.malformed

    def set_problem(self, problem: RedisProblem | None) -> None:
        """Replace the recorded request error. Failed requests set it, and only this method clears it."""
        self._problem = problem

    async def exchange(
        self, exchange: Callable[[RedisConnection], Awaitable[_Outcome]], timeout_ns: int
    ) -> _Outcome:
        """Call `exchange` with the open connection, and return its result. It is never retried.

        The timeout includes waiting for earlier requests, and connecting.

        Raises:
            RedisNoReplyError: no valid reply within `timeout_ns`; the commands may have run, or still may.
            RedisRefusalError: the server refused.
        """
        try:
            async with asyncio.timeout(timeout_ns / clock.SECOND_NS):
                return await self._run_locked(exchange, timeout_ns / clock.SECOND_NS / _STEP_TIMEOUT_DIVISOR)
        except TimeoutError as error:
            phase = self._connection.phase if self._connection else "connecting"
            problem = explain_timeout(self.error_context, phase, timeout_ns // clock.MILLISECOND_NS)
            raise RedisNoReplyError(self._record_problem(problem)) from error
        except RedisRefusalError as error:
            self._record_problem(error.problem)
            raise
        except ResponseError as error:
            raise RedisRefusalError(
                self._record_problem(explain_error_reply(self.error_context, str(error)))
            ) from error
        except RedisError as error:
            raise RedisNoReplyError(
                self._record_problem(explain_failure(self.error_context, error))
            ) from error
        except ValueError as error:
            raise RedisNoReplyError(
                self._record_problem(explain_error_reply(self.error_context, f"unreadable: {error}"))
            ) from error

    async def call_script(
        self,
        script: LuaScript,
        keys: Sequence[str],
        arguments: Sequence[str],
        decode: Callable[[object], _Outcome],
        *,
        timeout_ns: int,
        prefetch: Sequence[tuple[str, ...]] = (),
    ) -> _Outcome:
        """Run a Lua script and return its decoded reply. The script is never executed twice.

        `decode` raises ValueError for a malformed reply, and `RedisRefusalError` for a refusal. The commands
        in `prefetch` are sent in the same round trip, and `take_prefetched` returns their replies.

        Raises:
            RedisNoReplyError: no valid reply within `timeout_ns`; the script may have run, or may still run.
            RedisRefusalError: the server refused.
        """
        command = ("EVALSHA", script.sha, str(len(keys)), *keys, *arguments)

        async def run(connection: RedisConnection) -> _Outcome:
            reply = await self._execute_timed(connection, command, *prefetch)
            if isinstance(reply, ResponseError) and str(reply).startswith("NOSCRIPT"):
                # After a restart or SCRIPT FLUSH. The script was not executed, so resending is safe (R8).
                await connection.execute("SCRIPT", "LOAD", script.source)
                reply = await self._execute_timed(connection, command, *prefetch)
            if isinstance(reply, ResponseError):
                raise reply
            return decode(reply)

        return await self.exchange(run, timeout_ns)

    def take_prefetched(self) -> list[Any]:
        """Return the replies to the `prefetch` commands of the latest script call, only once.

        The result is empty if there were none, or if the connection has been closed since.
        """
        prefetched, self._prefetched = self._prefetched, []
        return prefetched

    def record_wall_clock(self, wall_ms: int, *, timeout_ns: int, max_age_ms: int) -> None:
        """Record the server's time from a script's reply. Call this only from the script's `decode`."""
        # A reply that was read late, as after a process freeze, does not show when the server read its clock.
        if clock.now_ns() - self._sent_at_ns < timeout_ns:
            self._clock = _ServerClockSample(wall_ms, self._sent_at_ns, max_age_ms)

    def wall_ms(self) -> int:
        """Estimate the Redis server's current Unix time in milliseconds, or return 0 if it is unknown.

        The estimate is the last recorded time plus the time elapsed since. It is accurate to one request
        timeout unless the server's clock was changed. An old sample is not used, because clocks drift.
        """
        sample = self._clock
        if sample is None:
            return 0
        age_ms = (clock.now_ns() - sample.sent_at_ns) // clock.MILLISECOND_NS
        return sample.wall_ms + age_ms if age_ms <= sample.max_age_ms else 0

    async def subscribe(
        self, handlers: Mapping[str, MessageHandler], on_subscribed: Callable[[], None] = lambda: None
    ) -> None:
        """Pass Pub/Sub messages to their channel's handler until cancelled, using a separate connection.

        `on_subscribed` is called after each connect, since messages may have been missed before it.
        """
        await self._listener.listen(handlers, on_subscribed)

    def pause_notices(self, duration_s: float) -> None:
        """Pause Pub/Sub delivery for `duration_s`, so that it does not delay urgent work."""
        self._listener.pause(duration_s)

    async def close(self) -> None:
        """Close the connection. A request in progress fails, and the next one reconnects."""
        self._disconnect()

    async def _run_locked(
        self, exchange: Callable[[RedisConnection], Awaitable[_Outcome]], step_timeout_s: float
    ) -> _Outcome:
        """Call `exchange` with exclusive use of the Redis connection, connecting first if necessary.

        The lock keeps one request's reply from being read as that of another.
        """
        async with self._lock:
            try:
                return await exchange(await self._ensure_connected(step_timeout_s))
            except BaseException:
                # After a timeout or cancellation, the next request would read this one's late reply (R8).
                # After a refusal, the next request must resolve the host name again to find a replacement.
                self._disconnect()
                raise

    async def _execute_timed(self, connection: RedisConnection, *commands: tuple[str, ...]) -> object:
        self._sent_at_ns = clock.now_ns()
        reply, *self._prefetched = await connection.execute_pipeline(*commands)
        self.round_trip_ns = clock.now_ns() - self._sent_at_ns
        return reply

    async def _ensure_connected(self, step_timeout_s: float) -> RedisConnection:
        connection = self._connection
        if connection is not None and await connection.is_reusable():
            return connection
        self._disconnect()
        self._connection = connection = RedisConnection(self._endpoint, self._resolver, step_timeout_s)
        await connection.open()
        await self._handshake(connection)
        return connection

    async def _handshake(self, connection: RedisConnection) -> None:
        """Name a new connection with CLIENT SETNAME, and record the Redis server's version.

        An error reply to CLIENT SETNAME is ignored.
        """
        _, info = await connection.execute_pipeline(
            ("CLIENT", "SETNAME", f"leader-{self.keyspace.node}"), ("INFO", "server")
        )
        if isinstance(info, ResponseError):
            raise info
        self.server = _server_name(str(info))

    def _disconnect(self) -> None:
        self._prefetched = []
        if self._connection is not None:
            self._connection.abort()

    def _record_problem(self, problem: RedisProblem) -> RedisProblem:
        self._problem = problem
        return problem


def _server_name(info: str) -> str:
    """Extract a name such as `Valkey 9.1.2` from INFO, ignoring Valkey's Redis compatibility version."""
    fields = dict(line.split(":", 1) for line in info[:_MAX_INFO_CHARS].splitlines() if ":" in line)
    name, version = "Valkey", fields.get("valkey_version")
    if version is None:
        name, version = "Redis", fields.get("redis_version", "")
    return f"{name} {printable(version, _MAX_VERSION_CHARS)}".rstrip()
