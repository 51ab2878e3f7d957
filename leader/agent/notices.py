"""Pub/Sub notifications between agents about changed lease records and upcoming handovers.

After a release, every server notifies every agent, and again when the successor takes over. On a busy
machine, the other agents' work would delay the successor. Non-urgent notifications are therefore batched,
and a leader announces its successor in advance: the successor saves its next term early, and the others
briefly pause their subscriptions. No decision depends on this; a lost or false notification costs
milliseconds.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Mapping, Sequence

from leader import clock
from leader.agent.instance_worker import Lane
from leader.agent.scheduling import Soon
from leader.instances.problems import Ineligible, NoAnswer
from leader.protocol.calls import Announcement, Holder, Notice, Record, State
from leader.protocol.elector import Elector
from leader.protocol.events import NS_PER_MS, Announced, Event, Instant

TOGETHER_S = 0.02
"""How long a notification may wait to be batched; small compared with the shortest lease."""
MOST_WAITING = 1000
"""Bounds memory use if a server publishes without end."""

Received = tuple[str, Notice]
"""A Redis server's name and the notification that it published."""


class RecordNotices:
    """Batch notifications about lease records and deliver them in order."""

    def __init__(
        self,
        node: str,
        electors: Mapping[str, Elector],
        take_in: Callable[[Sequence[Received]], None],
        passed_on: Callable[[], None],
    ) -> None:
        """Set up the batch. `on_other_successor` is called at the first sign of a release to another node."""
        self._node = node
        self._electors = electors
        self._take_in = take_in
        self._passed_on = passed_on
        self._waiting: list[Received] = []
        self._released: dict[str, Holder | None] = {}
        """The last holder seen releasing to another node, by election."""
        self._soon = Soon(self._empty)

    def put(self, instance: str, notice: Notice) -> None:
        """Queue a notification, unless this node is not in its election.

        Other nodes' changes are delayed briefly. Renewals are not: they cost less than an extra wakeup.
        """
        if notice.election not in self._electors:
            return
        self._waiting.append((instance, notice))
        if self._is_urgent(notice.record) or len(self._waiting) >= MOST_WAITING:
            self._soon.now()
        elif self._renews(instance, notice):
            self._soon.ask(0)
        else:
            self._soon.ask(TOGETHER_S)
            self._look_for_release(instance, notice)

    def _look_for_release(self, instance: str, notice: Notice) -> None:
        record = notice.record
        if record.state is State.RELEASED and self._released.get(notice.election) != record.holder:
            self._released[notice.election] = record.holder
            if not self._gives_up_more(instance, notice):
                self._passed_on()

    def _gives_up_more(self, instance: str, notice: Notice) -> bool:
        """Return whether the releasing node also holds another election on that server.

        It may be about to hand that one over to this node.
        """
        holder = notice.record.holder
        others = (elector for election, elector in self._electors.items() if election != notice.election)
        return holder is not None and any(
            elector.electorate.witnesses[instance].is_of(holder.node) for elector in others
        )

    def close(self) -> None:
        """Cancel the pending delivery."""
        self._soon.cancel()

    def _is_urgent(self, record: Record) -> bool:
        """Return whether the record was released to this node or to no node in particular."""
        return record.state is State.RELEASED and (not record.successor or record.successor == self._node)

    def _renews(self, instance: str, notice: Notice) -> bool:
        """Return whether the notification names the same holder as the server's previous record."""
        record, elector = notice.record, self._electors[notice.election]
        if record.state is not State.HELD or record.holder is None:
            return False
        return elector.electorate.witnesses[instance].names(record.holder)

    def _empty(self) -> None:
        waiting, self._waiting = self._waiting, []
        self._take_in(waiting)


HEADS_UP_S = 0.004
"""How early a handover is announced: enough for one message and one disk flush."""

ALL_TELL_NS = 500 * NS_PER_MS
"""Announcements within this window are duplicates from other servers."""

NEAR_NS = 3 * NS_PER_MS
"""A slower server would still be busy with the announcement when the release arrives."""


class HandOverNotices:
    """Announce this node's upcoming handovers and react to those of other nodes."""

    def __init__(
        self,
        node: str,
        lanes: Mapping[str, Lane],
        feed: Callable[[Sequence[tuple[str, Event]]], None],
        passed_on: Callable[[], None],
        patience_ns: int,
    ) -> None:
        """Set up; `workers` may be filled later. Handovers to other nodes call `on_other_successor`."""
        self._node = node
        self._lanes = lanes
        self._feed = feed
        self._passed_on = passed_on
        self._patience_ns = patience_ns
        self._telling: set[asyncio.Task[None]] = set()
        self._passed_on_at: Instant | None = None

    async def announce(self, heirs: Mapping[str, str]) -> None:
        """Notify the successors, given by election, and wait briefly so that they can prepare."""
        near = [lane for lane in self._lanes.values() if _is_near(lane)]
        if not heirs or not near:
            return
        for lane in near:
            task = asyncio.create_task(self._tell(lane, Announcement(self._node, heirs)))
            self._telling.add(task)
            task.add_done_callback(self._telling.discard)
        await asyncio.sleep(HEADS_UP_S)

    def hear(self, elections: Iterable[str], announcement: Announcement) -> None:
        """Prepare to take over the elections in which the announcement names this node as successor."""
        ours = [election for election in elections if announcement.heirs.get(election) == self._node]
        if ours:
            self._feed([(election, Announced()) for election in ours])
        elif announcement.node != self._node:
            self._pass_on(clock.now_ns())

    def _pass_on(self, now: Instant) -> None:
        """Call `on_other_successor` once per announcement, although every server delivers a copy."""
        if self._passed_on_at is None or now - self._passed_on_at > ALL_TELL_NS:
            self._passed_on_at = now
            self._passed_on()

    async def _tell(self, lane: Lane, announcement: Announcement) -> None:
        with contextlib.suppress(NoAnswer, Ineligible):
            await lane.instance.announce(announcement, self._patience_ns)


def _is_near(lane: Lane) -> bool:
    """Return whether the server is healthy and has low latency."""
    round_trip_ns = lane.round_trips.median_ns
    return lane.problem is None and round_trip_ns is not None and round_trip_ns <= NEAR_NS
