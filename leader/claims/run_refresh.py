"""Rereading job runs from the Redis servers, which repairs lost Pub/Sub messages and lost data.

Decoding thousands of runs at once would stall the agent and add a quarter to its memory. So it compares
digests first, and fetches only the jobs that have changed, a few at a time.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from itertools import compress, repeat
from typing import TypeVar

from leader.base import clock
from leader.claims.run_cache import RunCache
from leader.claims.run_reports import RedisJobRequestWorker
from leader.claims.runs import JobRunsRedisRequest, ReadRuns
from leader.election.rules.calls import LeaseRecordVersion
from leader.election.rules.events import Instant
from leader.election.rules.quorum import JointQuorum
from leader.model.runs import RunRecord

INTERVAL_NS = clock.MINUTE_NS
FETCH_TIMEOUT_S = 3.0
"""How long one server may delay a refresh. It is independent of the lease because users wait for it."""
JOBS_PER_REQUEST = 10

ReplyT = TypeVar("ReplyT")
RunsByServer = Mapping[str, tuple[RunRecord, ...]]
RecreatedRecords = frozenset[tuple[str, LeaseRecordVersion]]
"""The servers that lost their data, with the version of each recreated lease record."""


class RunCacheRefreshSchedule:
    """The schedule for rereading job runs and replicated records, such as job histories, from Redis.

    They are read once a minute, and at once if a server has lost its data. Such a server is recognized by its
    lease record, which had to be recreated and carries a flag that says so for one lease period.
    """

    def __init__(self, voters: JointQuorum) -> None:
        self._voters = voters
        self._handled: RecreatedRecords = frozenset()
        self._due_at: Instant = 0

    def is_due(self, now: Instant, recreated: RecreatedRecords) -> bool:
        """Return whether to reread the data now. `recreated` identifies the servers that lost theirs."""
        return now >= self._due_at or not recreated <= self._handled

    def on_refreshed(self, now: Instant, replied: Collection[str], recreated: RecreatedRecords) -> None:
        """Schedule the next read; at once unless a majority and all servers in `recreated` replied."""
        self._handled = frozenset(item for item in recreated if item in self._handled or item[0] in replied)
        self._due_at = now + INTERVAL_NS if self._voters.spare_votes(replied) >= 0 else now


class ChangedRunFetcher:
    """Fetch the runs of jobs that have changed on a Redis server or in the cache since the last fetch."""

    def __init__(
        self,
        workers: Mapping[str, RedisJobRequestWorker],
        cache: RunCache,
        merge: Callable[[str, RunsByServer], bool],
    ) -> None:
        """`merge` gets a job's name and stored runs, and returns false if a server needs to be repaired."""
        self._workers = workers
        self._cache = cache
        self._merge = merge
        self._synced_versions: set[int] = set()

    async def fetch_job(self, job: str) -> Collection[str]:
        """Fetch one job's runs, changed or not; return the servers that replied."""
        timeouts = dict.fromkeys(self._workers, FETCH_TIMEOUT_S)
        await self._fetch([job], timeouts)
        return timeouts.keys()

    async def fetch_changed(self) -> Collection[str]:
        """Fetch the runs of all changed jobs; return the servers that replied to every request."""
        timeouts = dict.fromkeys(self._workers, FETCH_TIMEOUT_S)
        versions = await self._read_versions(timeouts)
        self._synced_versions &= versions.keys()
        changed, server_count = list(versions.keys() - self._synced_versions), len(timeouts)
        while changed and timeouts:
            batch, changed = changed[:JOBS_PER_REQUEST], changed[JOBS_PER_REQUEST:]
            is_synced = await self._fetch([versions[version] for version in batch], timeouts)
            if len(timeouts) == server_count:
                self._synced_versions.update(compress(batch, is_synced))
        return timeouts.keys()

    async def _read_versions(self, timeouts: dict[str, float]) -> dict[int, str]:
        """Return all job names by version: a hash of the job's state in the cache and on each server."""
        revisions = self._cache.revisions()  # first, so that a change during the refresh is fetched again
        digests = await self._query(lambda worker: worker.read_digests(), timeouts)
        jobs = set(revisions).union(*digests.values())
        columns = [map(by_job.get, jobs) for by_job in (revisions, *digests.values())]
        return {hash(row): row[0] for row in zip(jobs, repeat(tuple(digests)), *columns)}

    async def _fetch(self, jobs: Sequence[str], timeouts: dict[str, float]) -> list[bool]:
        replies = await self._query(partial(_read_runs, jobs), timeouts)
        return [
            self._merge(job, {server: runs[index] for server, runs in replies.items()})
            for index, job in enumerate(jobs)
        ]

    async def _query(
        self, request: Callable[[RedisJobRequestWorker], Awaitable[ReplyT | None]], timeouts: dict[str, float]
    ) -> dict[str, ReplyT]:
        """Send a request to the servers in `timeouts`, and return their replies.

        Each server's waiting time is deducted from its timeout, and a server that fails is removed.
        """

        async def send(server: str) -> ReplyT | None:
            started_at, reply = clock.now_ns(), None
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeouts[server]):
                    reply = await request(self._workers[server])
            timeouts[server] -= (clock.now_ns() - started_at) / clock.SECOND_NS
            if reply is None:
                del timeouts[server]
            return reply

        replies = zip(list(timeouts), await asyncio.gather(*map(send, timeouts)), strict=True)
        return {server: reply for server, reply in replies if reply is not None}


async def _read_runs(
    jobs: Sequence[str], worker: RedisJobRequestWorker
) -> list[tuple[RunRecord, ...]] | None:
    replies = await asyncio.gather(*(worker.request(JobRunsRedisRequest(job, ReadRuns())) for job in jobs))
    return [reply.result.runs for reply in replies if reply] if all(replies) else None
