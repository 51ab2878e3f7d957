"""The calls of `jobs.lua` and `run_digests.lua` on one Redis server."""

from collections.abc import AsyncIterator, Sequence
from pathlib import Path

from leader.jobs.claims import wire
from leader.jobs.claims.runs import (
    CLAIM_TABLE_LIMIT,
    JobRunsRedisRequest,
    JobsLuaScriptReply,
    ReadRuns,
)
from leader.model.runs import RunRecord
from leader.redis_client.client import REQUEST_TIMEOUT_NS, RedisServerClient
from leader.redis_client.connection import RedisConnection
from leader.redis_client.script import LuaScript

JOBS_SCRIPT = LuaScript.from_file(Path(__file__).with_name("jobs.lua"))
RUN_DIGESTS_SCRIPT = LuaScript.from_file(Path(__file__).with_name("run_digests.lua"))
JOBS_PER_REQUEST = 10


async def call_jobs(
    instance: RedisServerClient, calls: Sequence[JobRunsRedisRequest], *, timeout_ns: int
) -> JobsLuaScriptReply:
    """Send a batch of job requests, such as claiming a run or reporting its result, without retrying.

    Raises:
        RedisNoReplyError: no reply within `timeout_ns`; the requests may have run, or may still run.
        RedisRefusalError: the server refused.
    """
    keys, arguments = wire.encode(instance.keyspace, calls, instance.wall_ms(), CLAIM_TABLE_LIMIT)
    return await instance.call_script(
        JOBS_SCRIPT, keys, arguments, lambda reply: wire.decode(reply, calls), timeout_ns=timeout_ns
    )


async def call_jobs_in_bulk(
    instance: RedisServerClient, calls: Sequence[JobRunsRedisRequest]
) -> JobsLuaScriptReply:
    """Like `call_jobs`, but on the connection for bulk data, where it delays no heartbeat or claim."""
    keys, arguments = wire.encode(instance.keyspace, calls, instance.wall_ms(), CLAIM_TABLE_LIMIT)

    async def call(connection: RedisConnection) -> JobsLuaScriptReply:
        [reply] = await JOBS_SCRIPT.execute(connection, keys, arguments)
        return wire.decode(reply, calls)

    return await instance.exchange_bulk(call)


async def read_run_digests(instance: RedisServerClient) -> dict[str, str]:
    """Return a digest of each job's stored runs, by job name.

    Raises:
        RedisNoReplyError: no reply in time.
        RedisRefusalError: the server refused.
    """

    async def read(connection: RedisConnection) -> dict[str, str]:
        [reply] = await RUN_DIGESTS_SCRIPT.execute(connection, [instance.keyspace.jobs_key], ())
        return wire.decode_digests(reply)

    return await instance.exchange_bulk(read)


async def read_all_runs(instance: RedisServerClient) -> AsyncIterator[tuple[RunRecord, ...]]:
    """Yield the stored runs of each job. It raises the errors of `call_jobs`."""
    jobs = list(await read_run_digests(instance))
    # One reply with all jobs would exceed the size limit, and would block the server.
    for first in range(0, len(jobs), JOBS_PER_REQUEST):
        calls = [JobRunsRedisRequest(job, ReadRuns()) for job in jobs[first : first + JOBS_PER_REQUEST]]
        reply = await call_jobs(instance, calls, timeout_ns=REQUEST_TIMEOUT_NS)
        for result in reply.results:
            yield result.runs
