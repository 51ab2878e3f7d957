"""Notice other agents with this node's name, as on machines from one image, and learn which runs are theirs.

Neither agent may exit, or a clone could lock out the original. Elections and claims are safe anyway, since
they name the incarnation. But a run names only its node, and an agent takes a run of its own name that it
does not know for interrupted. The registry cannot help, because both agents overwrite the same entry.

So the agents of one name share a Pub/Sub channel. Each announces itself there whenever it subscribes. One
that hears another then announces its runs every second. An agent without a namesake sends nothing further.
"""

import asyncio
import json
import zlib
from collections.abc import Callable, Collection, Mapping
from itertools import islice
from operator import methodcaller
from typing import NamedTuple

from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.logs import log
from leader.base.scheduling import wait_for_event
from leader.election.rules.events import Instant
from leader.election.worker import RedisElectionWorker
from leader.redis_client.failures import RedisNoReplyError, RedisRefusalError

INTERVAL_S = 1.0
"""Well below the time after which a run without a process counts as interrupted."""
IDLE_INTERVAL_S = 20.0
"""For a namesake that has gone silent. After a partition, it may return without subscribing again."""
MAX_NAMESAKES = 100


class Namesake(NamedTuple):
    """Another agent's last announcement."""

    heard_at: Instant
    is_exiting: bool
    run_digests: frozenset[int]


def _digest(nonce: str) -> int:
    """Shorten a run's ID, so that all runs fit into one message."""
    return zlib.crc32(nonce.encode())


class NamesakeTracker:
    """Announces this agent to its namesakes, and keeps their announcements."""

    def __init__(self, incarnation: str, workers: Mapping[str, RedisElectionWorker], timeout_ns: int) -> None:
        """`timeout_ns` is how long a silent namesake may still be running its jobs."""
        self._incarnation = incarnation
        self._workers = workers
        self._timeout_ns = timeout_ns
        self._namesakes: dict[str, Namesake] = {}
        self._has_ever_heard = self._is_exiting = False
        self._is_due = asyncio.Event()

    @property
    def has_namesake(self) -> bool:
        """Whether another agent has this name. A replica that replaces a stopping one may share its name."""
        return not self._is_exiting and any(not each.is_exiting for each in self._namesakes.values())

    def has_run(self, nonce: str) -> bool:
        """Return whether a namesake has the run with this ID."""
        return any(_digest(nonce) in each.run_digests for each in self._namesakes.values())

    def on_subscribed(self) -> None:
        """Announce this agent, which can hear the replies now."""
        self._is_due.set()

    def on_message(self, text: str) -> None:
        """Record an announcement. Raise ValueError if it is not JSON."""
        match json.loads(text):
            case {"incarnation": str(sender), "is_exiting": bool(is_exiting), "runs": list(runs)}:
                is_new = sender not in self._namesakes
                if sender == self._incarnation or (is_new and len(self._namesakes) >= MAX_NAMESAKES):
                    return
                if not self._namesakes:
                    log.warning("another agent runs under this node's name")
                digests = frozenset(run for run in runs if isinstance(run, int))
                self._namesakes[sender] = Namesake(clock.now_ns(), is_exiting, digests)
                self._has_ever_heard = True
                if is_new:
                    self._is_due.set()

    async def run(self, local_nonces: Callable[[], Collection[str]], is_exiting: Callable[[], bool]) -> None:
        """Send the announcements, until cancelled."""
        await self._is_due.wait()
        while True:
            self._is_due.clear()
            self._is_exiting = is_exiting()
            runs = list(map(_digest, islice(local_nonces(), MAX_JOBS)))
            message = {"incarnation": self._incarnation, "is_exiting": self._is_exiting, "runs": runs}
            text = json.dumps(message, separators=(",", ":"))
            is_sent = any(
                await asyncio.gather(*(self._publish(each, text) for each in self._workers.values()))
            )
            self._expire(is_connected=is_sent)
            idle_s = IDLE_INTERVAL_S if self._has_ever_heard else None
            await wait_for_event(self._is_due, INTERVAL_S if self._namesakes or not is_sent else idle_s)

    async def _publish(self, worker: RedisElectionWorker, text: str) -> bool:
        """Return False if another attempt might succeed."""
        if worker.failure is not None:
            return False
        command = methodcaller("execute", "PUBLISH", worker.instance.keyspace.namesake_channel, text)
        try:
            await worker.instance.exchange(command, worker.instance.timeout_ns)
        except RedisNoReplyError:
            return False
        except RedisRefusalError:  # `leader doctor` reports a missing permission
            pass
        return True

    def _expire(self, *, is_connected: bool) -> None:
        now = clock.now_ns()
        for sender, namesake in tuple(self._namesakes.items()):
            if not is_connected:  # its silence counts only while this agent could hear it
                self._namesakes[sender] = namesake._replace(heard_at=now)
            elif now - namesake.heard_at > self._timeout_ns:
                del self._namesakes[sender]
