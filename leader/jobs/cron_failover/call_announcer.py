"""Publish this node's calls of `leader once`. `waiting_calls.py` says which ones, and why."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from operator import methodcaller

from leader.base import clock
from leader.election.worker import RedisElectionWorker, responding_workers
from leader.jobs.cron_failover.waiting_calls import CallAnnouncement
from leader.jobs.cron_failover.wire import encode_calls
from leader.redis_client.failures import RedisNoReplyError, RedisRefusalError

BATCH_INTERVAL_S = 1.0


class CallAnnouncer:
    """Publishes announcements in batches. It is idle while no call is pending."""

    def __init__(self, workers: Mapping[str, RedisElectionWorker], timeout_ns: int) -> None:
        self._workers = workers
        self._timeout_ns = timeout_ns
        self._has_calls = asyncio.Event()

    def wake(self) -> None:
        """Request another batch."""
        self._has_calls.set()

    async def run(self, take_announcements: Callable[[], Sequence[CallAnnouncement]]) -> None:
        """Publish a batch shortly after each `wake`, until cancelled."""
        while True:
            await self._has_calls.wait()
            await asyncio.sleep(BATCH_INTERVAL_S)
            self._has_calls.clear()
            if messages := [encode_calls(announcement) for announcement in take_announcements()]:
                # The leader may be cut off from some servers, so all of them carry the messages.
                workers = responding_workers(self._workers, clock.now_ns())
                await asyncio.gather(*(self._publish(worker, messages) for worker in workers))

    async def _publish(self, worker: RedisElectionWorker, messages: Sequence[str]) -> None:
        channel = worker.instance.keyspace.calls_channel
        with contextlib.suppress(RedisNoReplyError, RedisRefusalError):
            for text in messages:
                await worker.instance.exchange(
                    methodcaller("execute", "PUBLISH", channel, text), self._timeout_ns
                )
