"""Pub/Sub notifications between agents about changed lease records and upcoming handovers.

After a release, every server notifies every agent, and again when the successor takes over. On a busy
machine, the other agents' work would delay the successor. Non-urgent notifications are therefore batched,
and a leader announces its successor in advance: the successor saves its next term early, and the others
briefly pause their subscriptions. No decision depends on this; a lost or false notification costs
milliseconds.
"""

import asyncio
import contextlib
import json
from collections.abc import Callable, Iterable, Mapping, Sequence

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.base.scheduling import CoalescingTimer
from leader.election.rules.calls import (
    HandoverAnnouncement,
    LeaseHolder,
    LeaseRecord,
    LeaseState,
    PublishedLeaseRecord,
)
from leader.election.rules.elector import Elector
from leader.election.rules.events import ElectorEvent, HandoverAnnounced
from leader.election.wire import encode_announcement
from leader.election.worker import RedisElectionWorker, responding_workers
from leader.redis_client.client import RedisServerClient
from leader.redis_client.failures import RedisNoReplyError, RedisRefusalError

BATCH_DELAY_S = 0.02
"""How long a notification may wait to be batched; small compared with the shortest lease."""
MAX_PENDING = 1000
"""Bounds memory use if a server publishes without end."""

type ReceivedNotification = tuple[str, PublishedLeaseRecord]
"""A Redis server's name and the notification that it published."""


class LeaseNotificationBatcher:
    """Batch notifications about lease records and deliver them in order."""

    def __init__(
        self,
        node: str,
        electors: Mapping[str, Elector],
        deliver: Callable[[Sequence[ReceivedNotification]], None],
        on_other_successor: Callable[[], None],
    ) -> None:
        """Set up the batching of lease change notifications. `deliver` is called with each batch.

        `on_other_successor` is called when a leader is first seen handing over to another node.
        """
        self._node = node
        self._electors = electors
        self._deliver = deliver
        self._on_other_successor = on_other_successor
        self._pending: list[ReceivedNotification] = []
        self._released: dict[str, LeaseHolder | None] = {}
        """The last holder seen releasing to another node, by election."""
        self._timer = CoalescingTimer(self._flush)

    def put(self, instance: str, notification: PublishedLeaseRecord) -> None:
        """Queue a Pub/Sub message about a lease change from the Redis server `instance`.

        Most messages are delivered in batches. One that lets this node take over a released lease is
        delivered at once. Lease renewals also skip the delay, because handling them is cheaper than waking
        up for a timer. Unknown elections are ignored, and so are this node's own renewals: the replies to its
        requests contain the same records.
        """
        elector, record = self._electors.get(notification.election), notification.record
        if elector is None:
            return
        holder = record.holder if record.state is LeaseState.HELD else None
        is_renewal = holder is not None and elector.election_state.trackers[instance].is_held_by(holder)
        if is_renewal and elector.tenure is not None and elector.tenure.holder == holder:
            return
        self._pending.append((instance, notification))
        batch_size = len(self._electors) if is_renewal else MAX_PENDING
        if len(self._pending) >= batch_size or self._is_urgent(record):
            self._timer.flush()
        elif is_renewal:
            self._timer.schedule(0)
        else:
            self._timer.schedule(BATCH_DELAY_S)
            self._check_release(instance, notification)

    def _check_release(self, instance: str, notification: PublishedLeaseRecord) -> None:
        record = notification.record
        if record.state is LeaseState.RELEASED and self._released.get(notification.election) != record.holder:
            self._released[notification.election] = record.holder
            if not self._holds_other_election(instance, notification):
                self._on_other_successor()

    def _holds_other_election(self, instance: str, notification: PublishedLeaseRecord) -> bool:
        """Return whether the node that released a lease holds another election's lease on server `instance`.

        If so, that node may release the other lease next, and this node may be its successor.
        """
        holder = notification.record.holder
        others = (
            elector for election, elector in self._electors.items() if election != notification.election
        )
        return holder is not None and any(
            elector.election_state.trackers[instance].is_held_by_node(holder.node) for elector in others
        )

    def close(self) -> None:
        """Cancel the pending delivery."""
        self._timer.cancel()

    def _is_urgent(self, record: LeaseRecord) -> bool:
        """Return whether the record shows a released lease that this node may take over.

        That is the case if the record names this node as the successor, or names no successor.
        """
        return record.state is LeaseState.RELEASED and (
            not record.successor or record.successor == self._node
        )

    def _flush(self) -> None:
        pending, self._pending = self._pending, []
        self._deliver(pending)


async def publish_announcement(
    instance: RedisServerClient, announcement: HandoverAnnouncement, timeout_ns: int
) -> None:
    """Publish this leader's planned successors to the other agents over Pub/Sub.

    Raises:
        RedisNoReplyError: no reply in time; the message may still have been published.
        RedisRefusalError: the server refused.
    """
    text = json.dumps(encode_announcement(announcement), separators=(",", ":"))
    channel = instance.keyspace.successors_channel
    await instance.exchange(lambda connection: connection.execute("PUBLISH", channel, text), timeout_ns)


async def announce_operator_choice(
    workers: Mapping[str, RedisElectionWorker], election: str, successor: str, timeout_ns: int
) -> None:
    """Tell a new leader that an operator chose it, so that it keeps leading despite a known fault.

    The message has the form of a handover from that node to itself, which no real handover has.
    """
    announcement = HandoverAnnouncement(successor, {election: successor})

    async def send(worker: RedisElectionWorker) -> None:
        with contextlib.suppress(RedisNoReplyError, RedisRefusalError):
            await publish_announcement(worker.instance, announcement, timeout_ns)

    await asyncio.gather(*map(send, responding_workers(workers, clock.now_ns())))


MAX_ROUND_TRIP_NS = 3 * MILLISECOND_NS
"""A slower server would still be busy with the announcement when the release arrives."""


class HandoverAnnouncer:
    """Announce this node's upcoming handovers and react to those of other nodes."""

    def __init__(
        self,
        node: str,
        workers: Mapping[str, RedisElectionWorker],
        feed: Callable[[Sequence[tuple[str, ElectorEvent]]], None],
        on_other_successor: Callable[[], None],
        timeout_ns: int,
    ) -> None:
        """Set up the announcer. `feed` passes events to the election state machines.

        `workers` contains one worker per Redis server; the caller may add them after this call.
        `on_other_successor` is called when a handover to another node is announced, even by this node.
        """
        self._node = node
        self._workers = workers
        self._feed = feed
        self._on_other_successor = on_other_successor
        self._timeout_ns = timeout_ns
        self._tasks: set[asyncio.Task[None]] = set()

    def announce(self, successors: Mapping[str, str]) -> None:
        """Notify the next leaders of a coming handover, so that they can prepare.

        `successors` maps election names to node names. One low-latency Redis server carries the message, so
        the others are free for the release. This method does not wait for the delivery.
        """
        worker = next(filter(_has_low_latency, self._workers.values()), None)
        if not successors or worker is None:
            return
        # The eager start sends the announcement now, and so before the release.
        announcement = HandoverAnnouncement(self._node, successors)
        task = asyncio.create_task(self._send(worker, announcement), eager_start=True)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def on_announcement(self, elections: Iterable[str], announcement: HandoverAnnouncement) -> None:
        """Handle a leader's advance notice that it will hand over its leadership.

        If this node is the successor, notify the affected electors so that they save their next term early.
        """
        ours = [election for election in elections if announcement.successors.get(election) == self._node]
        if ours:
            self._feed([(election, HandoverAnnounced()) for election in ours])
        else:
            self._on_other_successor()

    async def _send(self, worker: RedisElectionWorker, announcement: HandoverAnnouncement) -> None:
        with contextlib.suppress(RedisNoReplyError, RedisRefusalError):
            await publish_announcement(worker.instance, announcement, self._timeout_ns)


def _has_low_latency(worker: RedisElectionWorker) -> bool:
    """Return whether the server is healthy and has low latency."""
    round_trip_ns = worker.round_trips.median_ns
    return worker.failure is None and round_trip_ns is not None and round_trip_ns <= MAX_ROUND_TRIP_NS
