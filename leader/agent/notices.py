"""What agents tell each other at once: that a record has changed, and that one is about to hand over.

After a release every agent hears from every instance at once, and again when the successor takes the
records. Only the successor is in a hurry; on a machine that runs many agents, or has little to spare, what
the others make of all that would delay it. So notices that need no action wait and are taken in together,
and a leader says beforehand whom it will hand over to: that one has its next term saved while somebody
still leads, and the others stop listening for a moment. Nothing is decided by that: one that is lost or
untrue costs milliseconds.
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
"""How long a notice may wait for those of other instances: little beside the shortest lease."""
MOST_WAITING = 1000
"""An instance that publishes without end fills no memory."""

Received = tuple[str, Notice]
"""By which instance, and what."""


class RecordNotices:
    """Keeps notices in their order until they are taken in."""

    def __init__(
        self,
        node: str,
        electors: Mapping[str, Elector],
        take_in: Callable[[Sequence[Received]], None],
        passed_on: Callable[[], None],
    ) -> None:
        """`passed_on` is called when the first instance tells of a release to another node."""
        self._node = node
        self._electors = electors
        self._take_in = take_in
        self._passed_on = passed_on
        self._waiting: list[Received] = []
        self._released: dict[str, Holder | None] = {}
        """Whose release to another node was told last, by election."""
        self._soon = Soon(self._empty)

    def put(self, instance: str, notice: Notice) -> None:
        """Take it in, after those that came before, if there is an elector for it.

        What others do waits for a moment; not renewals, which take less than waking up once more for them.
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
        """Whether the node that released one election was last seen to hold another there.

        It may be giving up that one as well, and to this node.
        """
        holder = notice.record.holder
        others = (elector for election, elector in self._electors.items() if election != notice.election)
        return holder is not None and any(
            elector.electorate.witnesses[instance].is_of(holder.node) for elector in others
        )

    def close(self) -> None:
        """Take in nothing more."""
        self._soon.cancel()

    def _is_urgent(self, record: Record) -> bool:
        """Whether it is released, and not to another node: whoever is named goes first anyway."""
        return record.state is State.RELEASED and (not record.successor or record.successor == self._node)

    def _renews(self, instance: str, notice: Notice) -> bool:
        """Whether the instance names the holder that it named."""
        record, elector = notice.record, self._electors[notice.election]
        if record.state is not State.HELD or record.holder is None:
            return False
        return elector.electorate.witnesses[instance].names(record.holder)

    def _empty(self) -> None:
        waiting, self._waiting = self._waiting, []
        self._take_in(waiting)


HEADS_UP_S = 0.004
"""So long before a hand-over it is announced: a message, and a flush of a disk."""

ALL_TELL_NS = 500 * NS_PER_MS
"""What is heard so soon after an announcement is the same one, from another instance."""

NEAR_NS = 3 * NS_PER_MS
"""An instance that takes longer to answer would be busy with the announcement when the release comes."""


class HandOverNotices:
    """Announces what one agent hands over, and hears what others do."""

    def __init__(
        self,
        node: str,
        lanes: Mapping[str, Lane],
        feed: Callable[[Sequence[tuple[str, Event]]], None],
        passed_on: Callable[[], None],
        patience_ns: int,
    ) -> None:
        """`lanes` may be filled later; `passed_on` is called when what is announced is not for this node."""
        self._node = node
        self._lanes = lanes
        self._feed = feed
        self._passed_on = passed_on
        self._patience_ns = patience_ns
        self._telling: set[asyncio.Task[None]] = set()
        self._passed_on_at: Instant | None = None

    async def announce(self, heirs: Mapping[str, str]) -> None:
        """Return a moment after those who are to follow could hear of it; at once if nobody is."""
        near = [lane for lane in self._lanes.values() if _is_near(lane)]
        if not heirs or not near:
            return
        for lane in near:
            task = asyncio.create_task(self._tell(lane, Announcement(self._node, heirs)))
            self._telling.add(task)
            task.add_done_callback(self._telling.discard)
        await asyncio.sleep(HEADS_UP_S)

    def hear(self, elections: Iterable[str], announcement: Announcement) -> None:
        """Prepare to follow in those of these elections that are announced to this node."""
        ours = [election for election in elections if announcement.heirs.get(election) == self._node]
        if ours:
            self._feed([(election, Announced()) for election in ours])
        elif announcement.node != self._node:
            self._pass_on(clock.now_ns())

    def _pass_on(self, now: Instant) -> None:
        """Every instance tells of it, and the last ones are read when the moment is over."""
        if self._passed_on_at is None or now - self._passed_on_at > ALL_TELL_NS:
            self._passed_on_at = now
            self._passed_on()

    async def _tell(self, lane: Lane, announcement: Announcement) -> None:
        with contextlib.suppress(NoAnswer, Ineligible):
            await lane.instance.announce(announcement, self._patience_ns)


def _is_near(lane: Lane) -> bool:
    """Whether it answers at all, and at once."""
    round_trip_ns = lane.round_trips.median_ns
    return lane.problem is None and round_trip_ns is not None and round_trip_ns <= NEAR_NS
