"""The client for one Redis server of the quorum.

It sends requests and explains failures, but does not count votes. A request without a reply raises
`RedisNoReplyError` and never counts as refused (rule R8). A hung server delays only its own callers, and only
until their timeout.
"""

import asyncio
import hashlib
import json
from collections.abc import Awaitable, Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, TypeVar

from redis.exceptions import RedisError, ResponseError

from leader.base import clock
from leader.base.sanitize import printable
from leader.claims import wire as jobs_wire
from leader.claims.runs import JobRunsRedisRequest, JobsLuaScriptReply, RunRecord
from leader.election.rules.calls import (
    HandoverAnnouncement,
    HeartbeatReply,
    LeaseRequest,
    PublishedLeaseRecord,
    QuorumCompatibilityKey,
    RawNodeRegistryEntry,
)
from leader.election.wire import (
    AcceptedRedisHeartbeatReply,
    ClusterRedisKeyspace,
    RefusedRedisHeartbeatReply,
    decode,
    encode,
    encode_announcement,
    require_list,
    require_strings,
)
from leader.node.registry_reader import (
    NodeRegistryPayloadCache,
    index_commands,
    mark_as_left,
    other_clusters,
    read_registry,
    registry_from_cache,
)
from leader.records.model import SharedRecord, SharedRecordRequest
from leader.redis_client.connection import RedisConnection
from leader.redis_client.endpoint import RedisCredentials, RedisEndpoint
from leader.redis_client.problems import (
    RedisErrorContext,
    RedisNoReplyError,
    RedisProblem,
    RedisRefusalError,
    explain_eligibility,
    explain_error_reply,
    explain_failure,
    explain_timeout,
)
from leader.redis_client.pubsub import PubSubListener
from leader.redis_client.resolver import CachingDnsResolver

_SCRIPTS: dict[str, str] = {}
"""Lua source by SHA-1 digest, as used by EVALSHA."""


def _load_script(name: str) -> str:
    """Read and cache the Lua script `name`, and return the SHA-1 digest that identifies it in Redis.

    The shared helpers in common.lua are prepended to the script.
    """
    package = Path(__file__).parents[1]
    parts = ("redis_client/common.lua", name)
    script = "".join(package.joinpath(part).read_text(encoding="utf-8") for part in parts)
    sha = hashlib.sha1(script.encode(), usedforsecurity=False).hexdigest()
    _SCRIPTS[sha] = script
    return sha


_HEARTBEAT_SHA, _JOBS_SHA = _load_script("election/beat.lua"), _load_script("claims/jobs.lua")
_RECORDS_SHA, _RUN_DIGESTS_SHA = _load_script("records/records.lua"), _load_script("claims/run_digests.lua")

_Outcome = TypeVar("_Outcome")

_MAX_INFO_CHARS, _MAX_VERSION_CHARS = 16_384, 40
_STEP_TIMEOUT_DIVISOR = 4
"""A DNS lookup with a cached result, or one of several addresses, gets the timeout divided by this."""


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
        configuration: QuorumCompatibilityKey,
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
        self._caller = ClusterRedisKeyspace(cluster, node, endpoint.address.db, configuration)
        self._error_context = RedisErrorContext(
            name, endpoint.location, cluster, endpoint.credentials.username or "default", tls=endpoint.tls
        )
        self.registration_cache = NodeRegistryPayloadCache()
        """Cache of node registrations, which an agent's clients may share."""
        self._resolver = CachingDnsResolver(endpoint.address.host, endpoint.address.port)
        self._lock = asyncio.Lock()
        self._connection: RedisConnection | None = None
        self._problem: RedisProblem | None = None
        self._sent_at_ns = 0
        """When the latest script call was sent, in monotonic nanoseconds."""
        self._prefetched: list[Any] = []
        """Replies for the registry index that were pipelined with the last script call, if any."""
        self._clock: tuple[int, int] | None = None
        """The server's wall clock (ms) in a timely reply, and when that request was sent (ns)."""
        self._listener = PubSubListener(endpoint, self._resolver, self._error_context, self._caller)

    @property
    def problem(self) -> RedisProblem | None:
        """The error from the latest heartbeat, a later request or the Pub/Sub subscription, if any."""
        return self._problem or self._listener.problem

    @property
    def malformed_notices(self) -> int:
        """The number of Pub/Sub messages that could not be decoded."""
        return self._listener.malformed

    async def call(
        self,
        calls: Sequence[LeaseRequest],
        *,
        registration: str,
        timeout_ns: int,
        prefetch_registry: bool = False,
    ) -> HeartbeatReply:
        """Send one heartbeat with the lease requests in `calls`, and return the reply. It is never retried.

        `registration` is the status that this node publishes to the other nodes. Pass "" to keep the stored
        status, or "-" to remove it. `prefetch_registry` also fetches the list of nodes, which saves the next
        `read_registry` a round trip.

        Raises:
            RedisNoReplyError: no reply within `timeout_ns`; the requests may have run, or may still run.
            RedisRefusalError: the server replied that it cannot vote.
        """
        keys, arguments = encode(self._caller, calls, registration)
        command = ("EVALSHA", _HEARTBEAT_SHA, str(len(keys)), *keys, *arguments)

        def read(reply: object) -> AcceptedRedisHeartbeatReply | RefusedRedisHeartbeatReply:
            outcome = decode(reply, calls)
            if (
                isinstance(outcome, AcceptedRedisHeartbeatReply)
                and clock.now_ns() - self._sent_at_ns < timeout_ns
            ):
                self._clock = outcome.reply.wall_ms, self._sent_at_ns
            return outcome

        extra_commands = index_commands(self._caller) if prefetch_registry else ()
        outcome = await self._run_with_timeout(
            self._script_exchange(command, read, *extra_commands), timeout_ns
        )
        if isinstance(outcome, RefusedRedisHeartbeatReply):
            raise RedisRefusalError(
                self._record_problem(explain_eligibility(self._error_context, outcome.eligibility))
            )
        self._problem = self._publish_problem(outcome)
        return outcome.reply

    def wall_ms(self) -> int:
        """Estimate the Redis server's current Unix time in milliseconds, or return 0 if it is unknown.

        The estimate is the time in the last heartbeat reply plus the time elapsed since. It is accurate to
        one request timeout unless the server's clock was changed. Late replies are not used, nor are those
        older than the lease duration, because clocks drift.
        """
        if self._clock is None:
            return 0
        wall_ms, at = self._clock
        since_ms = (clock.now_ns() - at) // clock.MILLISECOND_NS
        return wall_ms + since_ms if since_ms <= self._caller.configuration.lease_ms else 0

    async def call_jobs(self, calls: Sequence[JobRunsRedisRequest], *, timeout_ns: int) -> JobsLuaScriptReply:
        """Send a batch of job requests, such as claiming a run or reporting its result, without retrying.

        Raises:
            RedisNoReplyError: no reply within `timeout_ns`; the requests may have run, or may still run.
            RedisRefusalError: the server refused.
        """
        keys, arguments = jobs_wire.encode(self._caller, calls, self.wall_ms())
        command = ("EVALSHA", _JOBS_SHA, str(len(keys)), *keys, *arguments)
        return await self._run_with_timeout(
            self._script_exchange(command, lambda reply: jobs_wire.decode(reply, calls)), timeout_ns
        )

    async def read_run_digests(self, timeout_ns: int) -> dict[str, str]:
        """Return a digest of each job's stored runs, by job name.

        Raises:
            RedisNoReplyError: no reply within `timeout_ns`.
            RedisRefusalError: the server refused.
        """
        command = ("EVALSHA", _RUN_DIGESTS_SHA, "1", self._caller.jobs_key)
        return await self._run_with_timeout(
            self._script_exchange(command, jobs_wire.decode_digests), timeout_ns
        )

    async def call_records(
        self, requests: Sequence[SharedRecordRequest], timeout_ns: int
    ) -> list[SharedRecord]:
        """Read, write or delete replicated records, such as job histories, and return them as stored.

        Raises:
            RedisNoReplyError: no reply within `timeout_ns`; the requests may have run, or may still run.
            RedisRefusalError: the server refused.
        """
        keys, channel = self._caller.shared_record_keys, self._caller.shared_record_channel
        arguments = (part for operation, record in requests for part in (operation, *record))
        command = ("EVALSHA", _RECORDS_SHA, str(len(keys)), *keys, channel, *arguments)

        def read(reply: object) -> list[SharedRecord]:
            pairs = zip(requests, map(require_strings, require_list(reply)), strict=True)
            return [SharedRecord(request.record.path, stamp, text) for request, (stamp, text) in pairs]

        return await self._run_with_timeout(self._script_exchange(command, read), timeout_ns)

    async def read_record_stamps(self, timeout_ns: int) -> dict[str, str]:
        """Return the version stamp of each replicated record on this server, keyed by record path.

        Raises:
            RedisNoReplyError: no reply within `timeout_ns`.
            RedisRefusalError: the server refused.
        """

        async def read(connection: RedisConnection) -> dict[str, str]:
            fields = require_strings(await connection.execute("HGETALL", self._caller.shared_record_keys[0]))
            return dict(zip(fields[::2], fields[1::2], strict=True))

        return await self._run_with_timeout(read, timeout_ns)

    async def read_registry(self, *, timeout_ns: int) -> tuple[RawNodeRegistryEntry, ...]:
        """Return the node registrations, sorted by name. A node that has left has an empty payload.

        Raises:
            RedisNoReplyError: no reply within `timeout_ns`.
            RedisRefusalError: the server refused.
        """
        prefetched, self._prefetched = self._prefetched, []
        return registry_from_cache(self.registration_cache, prefetched) or await self._run_with_timeout(
            lambda connection: read_registry(connection, self._caller, self.registration_cache, prefetched),
            timeout_ns,
        )

    async def other_clusters(self, timeout_ns: int) -> tuple[str, ...] | None:
        """List other clusters with live nodes on this server, or return None if the ACL forbids it.

        Raises:
            RedisNoReplyError: no reply in time.
            RedisRefusalError: the server rejected the connection.
        """
        return await self._run_with_timeout(
            lambda connection: other_clusters(connection, self._caller.cluster), timeout_ns
        )

    async def run_advisory(
        self, exchange: Callable[[RedisConnection], Awaitable[_Outcome]], timeout_ns: int
    ) -> _Outcome:
        """Run a custom Redis request with a timeout, and return its result.

        `exchange` receives the open connection and sends the commands. This method is meant for data that
        elections do not depend on, such as lists of cron jobs.

        Raises:
            RedisNoReplyError: no reply within `timeout_ns`.
            RedisRefusalError: the server refused.
        """
        return await self._run_with_timeout(exchange, timeout_ns)

    async def purge(self, elections: Iterable[str], timeout_ns: int) -> int:
        """Delete the cluster's data from this Redis server, and return the number of keys deleted.

        Leases are deleted only for the given `elections`. Running agents treat the deletion as data loss, so
        the server cannot vote for one lease duration.

        Raises:
            RedisNoReplyError: no reply in time; the keys may still have been deleted.
            RedisRefusalError: the server refused.
        """
        command = ("DEL", *self._caller.all_keys(elections))
        return int(
            str(await self._run_with_timeout(lambda connection: connection.execute(*command), timeout_ns))
        )

    async def forget(self, node: str, timeout_ns: int, age_ms: int = 0) -> bool:
        """Mark `node` as having left the cluster `age_ms` ago, and return whether it was registered.

        Raises:
            RedisNoReplyError: no reply in time; the node may still have been marked.
            RedisRefusalError: the server refused.
        """
        return await self._run_with_timeout(
            lambda connection: mark_as_left(connection, self._caller, node, age_ms), timeout_ns
        )

    async def announce(self, announcement: HandoverAnnouncement, timeout_ns: int) -> None:
        """Publish this leader's planned successors to the other agents over Pub/Sub.

        Raises:
            RedisNoReplyError: no reply in time; the message may still have been published.
            RedisRefusalError: the server refused.
        """
        text = json.dumps(encode_announcement(announcement), separators=(",", ":"))
        await self._run_with_timeout(
            lambda connection: connection.execute("PUBLISH", self._caller.successors_channel, text),
            timeout_ns,
        )

    async def listen(
        self,
        on_notice: Callable[[PublishedLeaseRecord], None],
        on_run: Callable[[RunRecord], None] = lambda _run: None,
        on_announcement: Callable[[HandoverAnnouncement], None] = lambda _announcement: None,
        on_shared_record: Callable[[str], None] = lambda _message: None,
    ) -> None:
        """Pass Pub/Sub messages to the callbacks until cancelled, using a separate connection."""
        await self._listener.listen(on_notice, on_run, on_announcement, on_shared_record)

    def pause_notices(self, duration_s: float) -> None:
        """Pause Pub/Sub delivery for `duration_s`, so that it does not delay urgent work."""
        self._listener.pause(duration_s)

    async def close(self) -> None:
        """Close the connection. A request in progress fails, and the next one reconnects."""
        self._disconnect()

    async def _run_with_timeout(
        self, exchange: Callable[[RedisConnection], Awaitable[_Outcome]], timeout_ns: int
    ) -> _Outcome:
        try:
            async with asyncio.timeout(timeout_ns / clock.SECOND_NS):
                return await self._run_locked(exchange, timeout_ns / clock.SECOND_NS / _STEP_TIMEOUT_DIVISOR)
        except TimeoutError as error:
            phase = self._connection.phase if self._connection else "connecting"
            problem = explain_timeout(self._error_context, phase, timeout_ns // clock.MILLISECOND_NS)
            raise RedisNoReplyError(self._record_problem(problem)) from error
        except ResponseError as error:
            raise RedisRefusalError(
                self._record_problem(explain_error_reply(self._error_context, str(error)))
            ) from error
        except RedisError as error:
            raise RedisNoReplyError(
                self._record_problem(explain_failure(self._error_context, error))
            ) from error
        except ValueError as error:
            raise RedisNoReplyError(
                self._record_problem(explain_error_reply(self._error_context, f"unreadable: {error}"))
            ) from error

    async def _run_locked(
        self, exchange: Callable[[RedisConnection], Awaitable[_Outcome]], step_timeout_s: float
    ) -> _Outcome:
        """Call `exchange` with exclusive use of the Redis connection, connecting first if necessary.

        Disconnect after an error or a refused heartbeat, so that the next request resolves the host name
        again and may reach a replacement server.
        """
        async with self._lock:
            keep_connection = False
            try:
                connection = await self._ensure_connected(step_timeout_s)
                outcome = await exchange(connection)
                keep_connection = not isinstance(outcome, RefusedRedisHeartbeatReply)
                return outcome
            finally:
                if not keep_connection:
                    self._disconnect()

    def _script_exchange(
        self, command: tuple[str, ...], read: Callable[[object], _Outcome], *extra_commands: tuple[str, ...]
    ) -> Callable[[RedisConnection], Awaitable[_Outcome]]:
        """Build a coroutine function that sends the Lua script `command` and decodes its reply with `read`.

        `extra_commands` prefetch the list of nodes in the same round trip. Their replies are saved for the
        next `read_registry` call.
        """

        async def exchange(connection: RedisConnection) -> _Outcome:
            reply = await self._execute_timed(connection, command, *extra_commands)
            if isinstance(reply, ResponseError) and str(reply).startswith("NOSCRIPT"):
                # After a restart or SCRIPT FLUSH. Nothing was executed, so resending is safe.
                await connection.execute("SCRIPT", "LOAD", _SCRIPTS[command[1]])
                reply = await self._execute_timed(connection, command, *extra_commands)
            if isinstance(reply, ResponseError):
                raise reply
            return read(reply)

        return exchange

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
            ("CLIENT", "SETNAME", f"leader-{self._caller.node}"), ("INFO", "server")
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

    def _publish_problem(self, outcome: AcceptedRedisHeartbeatReply) -> RedisProblem | None:
        if not outcome.publish_error:
            return None
        found = explain_error_reply(self._error_context, f"LEADERCOMMAND PUBLISH {outcome.publish_error}")
        return RedisProblem(found.kind, found.message, votes=True)


def _server_name(info: str) -> str:
    """Extract a name such as `Valkey 9.1.2` from INFO, ignoring Valkey's Redis compatibility version."""
    fields = dict(line.split(":", 1) for line in info[:_MAX_INFO_CHARS].splitlines() if ":" in line)
    name, version = "Valkey", fields.get("valkey_version")
    if version is None:
        name, version = "Redis", fields.get("redis_version", "")
    return f"{name} {printable(version, _MAX_VERSION_CHARS)}".rstrip()
