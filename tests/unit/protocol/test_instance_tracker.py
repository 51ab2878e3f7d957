"""One instance as one elector sees it."""

from dataclasses import replace

from hypothesis import given
from hypothesis import strategies as st

from leader.protocol.calls import (
    LeaseHolder,
    LeaseOperationResult,
    LeaseRecord,
    LeaseRecordVersion,
    LeaseState,
    LeaseVerdict,
    ObserveLease,
    ReleaseLease,
)
from leader.protocol.events import NS_PER_MS, LeaseReplyReceived
from leader.protocol.instance_tracker import MAX_PENDING_CALLS, ServerLeaseTracker

LEASE_MS = 1000
LEASE_NS = LEASE_MS * NS_PER_MS
HOLDER = LeaseHolder("n1", "i1", 7)
HELD = LeaseRecord("p", LeaseRecordVersion(5, "a"), LeaseState.HELD, 7, HOLDER, LEASE_MS)


def replied(nonce: str, record: LeaseRecord) -> LeaseReplyReceived:
    """An observation's answer."""
    return LeaseReplyReceived(
        "x", nonce, record.process, 1, 1, None, "", LeaseOperationResult(LeaseVerdict.OBSERVED, record)
    )


def show(witness: ServerLeaseTracker, record: LeaseRecord, sent_at: int, now: int) -> None:
    """Send an observation, and let it be answered."""
    witness.on_send(f"at {sent_at}", ObserveLease(), sent_at)
    assert witness.on_reply(replied(f"at {sent_at}", record), now) is not None


def test_nothing_is_takeable_before_an_answer() -> None:
    """What was never seen was never watched."""
    assert ServerLeaseTracker("x", 0).takeable_at(LEASE_MS) is None


def test_a_record_that_is_not_believed_is_never_takeable() -> None:
    """A liar does not vote, not even with a released record."""
    witness = ServerLeaseTracker("x", 0)
    show(witness, replace(HELD, state=LeaseState.RELEASED), 0, 1)
    witness.plausible = False
    assert witness.takeable_at(LEASE_MS) is None


@given(st.lists(st.tuples(st.integers(0, 50), st.integers(0, 10), st.booleans()), max_size=30))
def test_nothing_is_takeable_within_a_lease_of_the_first_sight_of_its_version(
    steps: list[tuple[int, int, bool]],
) -> None:
    """Over any run of answers, however slow, that show old or new versions: the watch is never cut short."""
    witness, now, sequence = ServerLeaseTracker("x", 0), 0, 1
    first_seen: dict[LeaseRecordVersion, int] = {}
    for pause, delay, written in steps:
        sent_at = now = now + pause * LEASE_NS // 20
        sequence += written
        now += delay * LEASE_NS // 20
        record = replace(HELD, version=LeaseRecordVersion(sequence, "a"))
        show(witness, record, sent_at, now)
        first_seen.setdefault(record.version, now)
        assert witness.record is not None
        moment = witness.takeable_at(LEASE_MS)
        assert moment is not None
        assert moment >= first_seen[witness.record.version] + LEASE_NS


def test_an_unanswered_call_makes_the_instance_silent_until_a_later_one_is_answered() -> None:
    """The newest call decides, not the newest event."""
    witness = ServerLeaseTracker("x", 0)
    witness.on_send("1", ObserveLease(), 0)
    witness.on_send("2", ObserveLease(), 10)
    assert witness.on_reply(replied("2", HELD), 20) is not None
    witness.on_timeout("1")
    assert not witness.unresponsive
    witness.on_send("3", ObserveLease(), 30)
    witness.on_timeout("3")
    assert witness.unresponsive


def test_a_call_that_was_given_up_is_still_known_when_its_answer_comes() -> None:
    """Silence is unknown: a late answer is an answer."""
    witness = ServerLeaseTracker("x", 0)
    witness.on_send("1", ObserveLease(), 0)
    witness.on_timeout("1")
    pending = witness.on_reply(replied("1", HELD), 10)
    assert pending is not None
    assert pending.sent_at == 0
    assert not witness.unresponsive


def test_an_answer_to_no_call_changes_nothing() -> None:
    """Neither a stranger's nonce nor the same answer twice."""
    witness = ServerLeaseTracker("x", 0)
    show(witness, HELD, 0, 1)
    released = replace(HELD, state=LeaseState.RELEASED, version=LeaseRecordVersion(6, "b"))
    assert witness.on_reply(replied("never asked", released), 2) is None
    assert witness.on_reply(replied("at 0", released), 2) is None
    assert witness.record == HELD


def test_so_many_calls_are_remembered_and_no_more() -> None:
    """A hung instance does not fill the memory."""
    witness = ServerLeaseTracker("x", 0)
    for number in range(MAX_PENDING_CALLS + 10):
        witness.on_send(str(number), ObserveLease(), number)
    assert len(witness.pending) == MAX_PENDING_CALLS
    assert witness.on_reply(replied("0", HELD), 100) is None
    assert witness.on_reply(replied(str(MAX_PENDING_CALLS), HELD), 100) is not None


def test_a_release_is_awaited_until_its_answer_or_its_time_out() -> None:
    """Both end the waiting; only then may another be sent."""
    witness = ServerLeaseTracker("x", 0)
    witness.on_send("1", ReleaseLease(HOLDER), 0)
    assert witness.awaits_release()
    witness.on_timeout("1")
    assert not witness.awaits_release()
    witness.on_send("2", ReleaseLease(HOLDER), 1)
    witness.on_reply(replied("2", HELD), 2)
    assert not witness.awaits_release()


def test_a_flushed_instance_is_believed_although_it_counts_from_one_again() -> None:
    """A lower sequence number in an answer to a later call is the present, not the past."""
    witness = ServerLeaseTracker("x", 0)
    show(witness, HELD, 0, 1)
    fresh = LeaseRecord("p", LeaseRecordVersion(1, "z"), LeaseState.FRESH)
    show(witness, fresh, 10, 11)
    assert witness.record == fresh
    assert witness.unchanged_since == 11


def test_a_notice_is_news_only_if_its_number_is_higher() -> None:
    """Of the same process; of another one nothing can be said before the next answer."""
    witness = ServerLeaseTracker("x", 0)
    newer = replace(HELD, version=LeaseRecordVersion(6, "b"))
    assert not witness.on_published(newer, 0), "before any answer"
    show(witness, HELD, 0, 1)
    assert not witness.on_published(HELD, 2)
    assert not witness.on_published(replace(newer, process="q"), 2)
    assert witness.on_published(newer, 2)
    assert witness.unchanged_since == 2
