"""The operations of an agent that involve all Redis servers at once."""

import asyncio
import contextlib

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.base.logs import log
from leader.config.model import Config
from leader.election.notifications import BATCH_DELAY_S
from leader.election.rules.calls import run_id_of
from leader.election.worker import RedisElectionWorker, responding_workers
from leader.errors import ConfigurationError


class RedisWorkerGroup:
    """The agent's request workers, one for each Redis server. The owner adds them to `workers`."""

    def __init__(self, config: Config) -> None:
        self.workers: dict[str, RedisElectionWorker] = {}
        self.is_reloaded = False
        """Whether this process replaced a running agent."""
        self._config_source = config.source
        self._lease_ns = config.quorum.held_lease_ms * MILLISECOND_NS
        self._duplicate_check_deadline = clock.now_ns() + self._lease_ns

    def responding(self) -> frozenset[str]:
        """Return the names of the Redis servers that are currently responding."""
        return frozenset(worker.name for worker in responding_workers(self.workers, clock.now_ns()))

    async def deregister(self, *, was_leader: bool) -> None:
        """Remove this node from the node registry on every Redis server.

        If this node was a leader (`was_leader`), also warn about unresponsive servers, where its lease
        remains until it expires.
        """
        for worker in self.workers.values():
            worker.deregister()
        await self.wait_for_replies()
        unresponsive = [
            worker.name for worker in self.workers.values() if worker.failure or not worker.is_idle
        ]
        if was_leader and unresponsive:
            log.warning(
                "%s did not respond during shutdown: this agent's lease there expires within one lease",
                ", ".join(unresponsive),
            )

    async def wait_for_replies(self) -> None:
        """Wait until no Redis request is pending, for a quarter of a lease at most."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._lease_ns / 1e9 / 4):
                while pending := [worker for worker in self.workers.values() if not worker.is_idle]:
                    await pending[0].wait_idle()

    def pause_subscriptions(self) -> None:
        """Pause Redis notifications briefly, so that handling them does not slow another node's takeover."""
        for worker in self.workers.values():
            worker.instance.pause_notices(BATCH_DELAY_S)

    def check_distinct(self, worker: RedisElectionWorker) -> None:
        """Raise ConfigurationError if the worker's Redis server is also configured under another name.

        Each server has only one vote (rule R7 in DESIGN.md). The check applies during the first lease period
        after startup. After a reload it only warns, so that a misbehaving server cannot stop a running agent.
        """
        if clock.now_ns() >= self._duplicate_check_deadline:
            return
        server = run_id_of(worker.process)
        duplicates = [
            other.name
            for other in self.workers.values()
            if other is not worker and run_id_of(other.process) == server
        ]
        if not duplicates:
            return
        message = (
            f"{self._config_source}: [quorum] lists one server twice, as {duplicates[0]} and as {worker.name}"
        )
        if not self.is_reloaded:
            raise ConfigurationError(f"{message}: list each server once")
        self._duplicate_check_deadline = 0
        log.warning("%s: they have one vote together, so list each server once", message)
