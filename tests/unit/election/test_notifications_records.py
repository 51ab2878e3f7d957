"""Which lease notifications are delivered immediately, and which are batched."""

from collections.abc import Sequence
from dataclasses import replace

from leader.election.notifications import (
    BATCH_DELAY_S,
    MAX_PENDING,
    LeaseNotificationBatcher,
    ReceivedNotification,
)
from leader.election.rules.calls import (
    LeaseHolder,
    LeaseRecord,
    LeaseRecordVersion,
    LeaseState,
    PublishedLeaseRecord,
)
from tests.rules.driver import Driver, held, released
from tests.unit.election.virtual_time import in_virtual_time, settle, sleep_ms

BATCH_DELAY_MS = BATCH_DELAY_S * 1000


class BatcherHarness:
    """Records the sequence numbers of each delivered batch, and of each hand-over to another node."""

    def __init__(self, *others: str) -> None:
        self.batches: list[list[int]] = []
        self.handovers: list[int] = []
        self.nodes = {election: Driver() for election in ("default", *others)}
        electors = {election: driver.elector for election, driver in self.nodes.items()}
        self.batcher = LeaseNotificationBatcher(
            "b", electors, self._deliver, lambda: self.handovers.append(self._sequence)
        )
        self._sequence = 0

    def _deliver(self, received: Sequence[ReceivedNotification]) -> None:
        self.batches.append([notice.record.version.sequence for _, notice in received])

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
        """Publish a record that node a, the holder, has written."""
        self._sequence = sequence
        version, holder = LeaseRecordVersion(sequence, "n"), LeaseHolder("a", "1", term)
        record = LeaseRecord("p", version, state, 7, holder, successor=successor)
        self.batcher.put(instance, PublishedLeaseRecord(election, record))


@in_virtual_time
async def test_release_to_this_node_or_to_nobody_is_delivered_immediately() -> None:
    """In both cases this node may be the next leader."""
    harness = BatcherHarness()
    harness.put(1, LeaseState.RELEASED, "b")
    harness.put(2, LeaseState.RELEASED)
    assert harness.batches == [[1], [2]]


@in_virtual_time
async def test_notifications_about_other_nodes_are_batched() -> None:
    """Another node renews and releases to a third node, which takes over."""
    harness = BatcherHarness()
    harness.put(1, LeaseState.HELD)
    harness.put(2, LeaseState.RELEASED, "c")
    harness.put(3, LeaseState.HELD)
    await sleep_ms(BATCH_DELAY_MS - 1)
    assert harness.batches == []
    await sleep_ms(2)
    harness.put(4, LeaseState.HELD)
    await sleep_ms(BATCH_DELAY_MS + 1)
    assert harness.batches == [[1, 2, 3], [4]]


@in_virtual_time
async def test_urgent_notification_flushes_pending_batch_in_order() -> None:
    """A server publishes its changes in order, and they are delivered in that order."""
    harness = BatcherHarness()
    harness.put(1, LeaseState.HELD)
    harness.put(2, LeaseState.RELEASED, "b")
    assert harness.batches == [[1, 2]]


@in_virtual_time
async def test_pending_notifications_are_bounded() -> None:
    """A server that publishes endlessly cannot fill the memory."""
    harness = BatcherHarness()
    for sequence in range(MAX_PENDING):
        harness.put(sequence, LeaseState.HELD)
    assert [len(batch) for batch in harness.batches] == [MAX_PENDING]
    harness.batcher.close()


@in_virtual_time
async def test_only_release_to_another_node_is_reported_as_handover() -> None:
    """The changes that follow do not concern this node. The same release from other servers counts once."""
    harness = BatcherHarness()
    harness.put(1, LeaseState.HELD)
    harness.put(2, LeaseState.RELEASED)
    harness.put(3, LeaseState.RELEASED, "b")
    harness.put(4, LeaseState.RELEASED, "c")
    harness.put(5, LeaseState.RELEASED, "c")
    harness.put(6, LeaseState.RELEASED, "c", term=8)
    assert harness.handovers == [4, 6]
    harness.batcher.close()


@in_virtual_time
async def test_handover_is_not_reported_while_releasing_node_holds_another_election() -> None:
    """A node that holds several elections on a server may name a different successor for each."""
    harness = BatcherHarness("other")
    other = harness.nodes["other"]
    other.answer("x", held(1, LeaseHolder("a", "1", 8)))
    harness.put(1, LeaseState.RELEASED, "c", term=1)
    assert harness.handovers == []
    harness.put(2, LeaseState.RELEASED, "c", term=2, instance="y")
    assert harness.handovers == [2]
    other.notice("x", released(2, LeaseHolder("a", "1", 8)))
    harness.put(3, LeaseState.RELEASED, "c", term=3)
    other.notice("x", held(3, LeaseHolder("c", "1", 9)))
    harness.put(4, LeaseState.RELEASED, "c", term=4)
    assert harness.handovers == [2, 3, 4]
    harness.batcher.close()


@in_virtual_time
async def test_notifications_for_unknown_elections_are_dropped() -> None:
    """Anyone with the password can publish endlessly, under any name."""
    harness = BatcherHarness()
    for sequence in range(MAX_PENDING):
        harness.put(sequence, LeaseState.RELEASED, "c", election=f"unknown-{sequence}")
    harness.put(1, LeaseState.RELEASED)
    assert harness.batches == [[1]]
    assert harness.handovers == []


@in_virtual_time
async def test_other_nodes_renewal_is_delivered_immediately_and_own_renewal_dropped():
    """A follower counts the lease from the renewal. The leader gets the same record in its reply."""
    follower, leader = BatcherHarness(), BatcherHarness()
    follower.nodes["default"].answer("x", held(1, LeaseHolder("a", "1", 7)))
    follower.put(2, LeaseState.HELD)
    assert follower.batches == [[2]]
    holder = leader.nodes["default"].lead()
    leader.batcher.put("x", PublishedLeaseRecord("default", held(50, holder)))
    leader.batcher.put("x", PublishedLeaseRecord("default", released(51, holder)))
    assert leader.batches == [[51]]


@in_virtual_time
async def test_renewals_of_several_elections_share_a_batch_without_a_delay() -> None:
    """One heartbeat renews them all. If some are missing, the rest follows the pending I/O."""
    harness = BatcherHarness("other")
    for node in harness.nodes.values():
        node.answer("x", held(1, LeaseHolder("a", "1", 7)))
    harness.put(2, LeaseState.HELD)
    harness.put(3, LeaseState.HELD, election="other")
    harness.put(4, LeaseState.HELD)
    assert harness.batches == [[2, 3]]
    await settle()
    assert harness.batches == [[2, 3], [4]]


@in_virtual_time
async def test_leader_drops_only_its_own_renewals() -> None:
    """Its first grant on server z is news, and so is another holder's renewal there."""
    harness = BatcherHarness()
    leader = harness.nodes["default"]
    holder = leader.lead()
    leader.answer("z", held(1))
    harness.batcher.put("z", PublishedLeaseRecord("default", held(2)))
    harness.batcher.put("z", PublishedLeaseRecord("default", held(3, holder)))
    await sleep_ms(BATCH_DELAY_MS + 1)
    assert harness.batches == [[2], [3]]


@in_virtual_time
async def test_only_other_elections_of_the_releasing_node_hold_back_the_handover_report() -> None:
    """The released lease itself still shows as held. One other lease among several elections is enough."""
    harness = BatcherHarness("other", "third")
    harness.nodes["default"].answer("x", held(1, LeaseHolder("a", "1", 7)))
    harness.put(2, LeaseState.RELEASED, "c")
    harness.nodes["other"].answer("x", held(1, LeaseHolder("a", "1", 8)))
    harness.put(3, LeaseState.RELEASED, "c", term=9)
    assert harness.handovers == [2]


@in_virtual_time
async def test_closed_batcher_delivers_nothing() -> None:
    """The agent is shutting down."""
    harness = BatcherHarness()
    harness.put(1, LeaseState.HELD)
    harness.batcher.close()
    await sleep_ms(BATCH_DELAY_MS + 1)
    assert harness.batches == []


@in_virtual_time
async def test_release_without_a_holder_counts_as_a_handover() -> None:
    """No agent writes one, but anybody may publish it."""
    harness = BatcherHarness("other")
    harness.put(1, LeaseState.RELEASED, "c")
    harness.batcher.put("x", PublishedLeaseRecord("default", replace(released(successor="c"), holder=None)))
    assert len(harness.handovers) == 2
