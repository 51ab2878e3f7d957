"""Which notices are taken in at once, and which wait for others."""

from collections.abc import Sequence

from leader.agent.notices import MAX_PENDING, LeaseNotificationBatcher, ReceivedNotification
from leader.protocol.calls import (
    LeaseHolder,
    LeaseRecord,
    LeaseRecordVersion,
    LeaseState,
    PublishedLeaseRecord,
)
from tests.rules.driver import Driver, held, released
from tests.support.polling import eventually


class Taken:
    """What was taken in, each time, by its sequence, and after which notices it was told as passed on."""

    def __init__(self, *others: str) -> None:
        self.times: list[list[int]] = []
        self.passed_on: list[int] = []
        self.nodes = {election: Driver() for election in ("default", *others)}
        electors = {election: driver.elector for election, driver in self.nodes.items()}
        self.notices = LeaseNotificationBatcher(
            "b", electors, self._take, lambda: self.passed_on.append(self._sequence)
        )
        self._sequence = 0

    def _take(self, received: Sequence[ReceivedNotification]) -> None:
        self.times.append([notice.record.version.sequence for _, notice in received])

    def put(
        self,
        sequence: int,
        state: LeaseState,
        successor: str | None = None,
        *,
        term: int = 7,
        instance: str = "x",
        election: str = "default",
    ) -> None:
        """One that node a, the holder, has caused."""
        self._sequence = sequence
        version, holder = LeaseRecordVersion(sequence, "n"), LeaseHolder("a", "1", term)
        record = LeaseRecord("p", version, state, 7, holder, successor=successor)
        self.notices.put(instance, PublishedLeaseRecord(election, record))


async def test_a_release_that_concerns_this_node_is_taken_in_at_once() -> None:
    """It is named as successor, or nobody is."""
    taken = Taken()
    taken.put(1, LeaseState.RELEASED, "b")
    taken.put(2, LeaseState.RELEASED)
    assert taken.times == [[1], [2]]


async def test_what_others_do_waits_and_is_taken_in_together() -> None:
    """A renewal by another, a release to another, and its take-over."""
    taken = Taken()
    taken.put(1, LeaseState.HELD)
    taken.put(2, LeaseState.RELEASED, "c")
    taken.put(3, LeaseState.HELD)
    assert taken.times == []
    await eventually(lambda: bool(taken.times))
    assert taken.times == [[1, 2, 3]]
    taken.put(4, LeaseState.HELD)
    await eventually(lambda: len(taken.times) > 1)


async def test_what_waited_is_taken_in_before_what_is_urgent() -> None:
    """An instance publishes its changes in their order, and so they are taken in."""
    taken = Taken()
    taken.put(1, LeaseState.HELD)
    taken.put(2, LeaseState.RELEASED, "b")
    assert taken.times == [[1, 2]]


async def test_an_instance_that_publishes_without_end_fills_no_memory() -> None:
    """So many wait at most."""
    taken = Taken()
    for sequence in range(MAX_PENDING):
        taken.put(sequence, LeaseState.HELD)
    assert [len(time) for time in taken.times] == [MAX_PENDING]
    taken.notices.close()


async def test_only_a_release_to_another_node_is_told_as_passed_on() -> None:
    """What follows it is no business of this node; other instances tell of the same one."""
    taken = Taken()
    taken.put(1, LeaseState.HELD)
    taken.put(2, LeaseState.RELEASED)
    taken.put(3, LeaseState.RELEASED, "b")
    taken.put(4, LeaseState.RELEASED, "c")
    taken.put(5, LeaseState.RELEASED, "c")
    taken.put(6, LeaseState.RELEASED, "c", term=8)
    assert taken.passed_on == [4, 6]
    taken.notices.close()


async def test_who_releases_one_election_may_be_giving_up_another() -> None:
    """A node that holds several at an instance names a successor for each, and not the same one."""
    taken = Taken("other")
    other = taken.nodes["other"]
    other.answer("x", held(1, LeaseHolder("a", "1", 8)))
    taken.put(1, LeaseState.RELEASED, "c", term=1)
    assert taken.passed_on == []
    taken.put(2, LeaseState.RELEASED, "c", term=2, instance="y")
    assert taken.passed_on == [2]
    other.notice("x", released(2, LeaseHolder("a", "1", 8)))
    taken.put(3, LeaseState.RELEASED, "c", term=3)
    other.notice("x", held(3, LeaseHolder("c", "1", 9)))
    taken.put(4, LeaseState.RELEASED, "c", term=4)
    assert taken.passed_on == [2, 3, 4]
    taken.notices.close()


async def test_what_is_published_of_an_unknown_election_leaves_nothing_behind() -> None:
    """Anybody who has the password may publish under any name, without end."""
    taken = Taken()
    for sequence in range(MAX_PENDING):
        taken.put(sequence, LeaseState.RELEASED, "c", election=f"unknown-{sequence}")
    taken.put(1, LeaseState.RELEASED)
    assert taken.times == [[1]]
    assert taken.passed_on == []


async def test_another_nodes_renewal_is_delivered_at_once_and_an_own_one_not_at_all():
    """A follower counts the lease from the renewal. The leader gets the same record in its reply."""
    follower, leader = Taken(), Taken()
    follower.nodes["default"].answer("x", held(1, LeaseHolder("a", "1", 7)))
    follower.put(2, LeaseState.HELD)
    assert follower.times == [[2]]
    holder = leader.nodes["default"].lead()
    leader.notices.put("x", PublishedLeaseRecord("default", held(50, holder)))
    leader.notices.put("x", PublishedLeaseRecord("default", released(51, holder)))
    assert leader.times == [[51]]
