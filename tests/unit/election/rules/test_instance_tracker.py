"""One elector's view of one Redis server."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import (
    LeaseHolder,
    LeaseOperationResult,
    LeaseRecord,
    LeaseRecordVersion,
    LeaseState,
    LeaseVerdict,
    ObserveLease,
    QuorumCompatibilityKey,
    ReleaseLease,
)
from leader.election.rules.events import LeaseReplyReceived
from leader.election.rules.instance_tracker import MAX_PENDING_CALLS, ServerLeaseTracker

LEASE_MS = 1000
LEASE_NS = LEASE_MS * MILLISECOND_NS
HOLDER = LeaseHolder("n1", "i1", 7)
HELD = LeaseRecord("p", LeaseRecordVersion(5, "a"), LeaseState.HELD, 7, HOLDER, LEASE_MS)


def observe_reply(nonce: str, record: LeaseRecord) -> LeaseReplyReceived:
    """Build the reply to an observe request."""
    return LeaseReplyReceived(
        "x", nonce, record.process, 1, 1, None, "", LeaseOperationResult(LeaseVerdict.OBSERVED, record)
    )


def observe(tracker: ServerLeaseTracker, record: LeaseRecord, sent_at: int, now: int) -> None:
    """Send an observe request and deliver its reply."""
    tracker.on_send(f"at {sent_at}", ObserveLease(), sent_at)
    assert tracker.on_reply(observe_reply(f"at {sent_at}", record), now) is not None


def test_record_is_not_takeable_before_first_reply() -> None:
    """The watch starts only when a record has been seen."""
    assert ServerLeaseTracker("x", 0).takeable_at(LEASE_MS) is None


def test_implausible_record_is_never_takeable() -> None:
    """A server with an implausible term does not vote, even with a released record."""
    tracker = ServerLeaseTracker("x", 0)
    observe(tracker, replace(HELD, state=LeaseState.RELEASED), 0, 1)
    tracker.plausible = False
    assert tracker.takeable_at(LEASE_MS) is None


@given(st.lists(st.tuples(st.integers(0, 50), st.integers(0, 10), st.booleans()), max_size=30))
def test_record_is_not_takeable_within_a_lease_of_first_seeing_its_version(
    steps: list[tuple[int, int, bool]],
) -> None:
    """No sequence of replies shortens the watch, however slow they are and whichever versions they show."""
    tracker, now, sequence = ServerLeaseTracker("x", 0), 0, 1
    first_seen: dict[LeaseRecordVersion, int] = {}
    for pause, delay, written in steps:
        sent_at = now = now + pause * LEASE_NS // 20
        sequence += written
        now += delay * LEASE_NS // 20
        record = replace(HELD, version=LeaseRecordVersion(sequence, "a"))
        observe(tracker, record, sent_at, now)
        first_seen.setdefault(record.version, now)
        assert tracker.record is not None
        moment = tracker.takeable_at(LEASE_MS)
        assert moment is not None
        assert moment >= first_seen[tracker.record.version] + LEASE_NS


def test_server_is_unresponsive_only_if_its_newest_request_timed_out() -> None:
    """The newest request decides, not the newest event."""
    tracker = ServerLeaseTracker("x", 0)
    tracker.on_send("1", ObserveLease(), 0)
    tracker.on_send("2", ObserveLease(), 10)
    assert tracker.on_reply(observe_reply("2", HELD), 20) is not None
    tracker.on_timeout("1")
    assert not tracker.unresponsive
    tracker.on_send("3", ObserveLease(), 30)
    tracker.on_timeout("3")
    assert tracker.unresponsive


def test_reply_after_timeout_is_still_matched_to_its_request() -> None:
    """A timeout means unknown, so a late reply still counts."""
    tracker = ServerLeaseTracker("x", 0)
    tracker.on_send("1", ObserveLease(), 0)
    tracker.on_timeout("1")
    pending = tracker.on_reply(observe_reply("1", HELD), 10)
    assert pending is not None
    assert pending.sent_at == 0
    assert not tracker.unresponsive


def test_unsolicited_or_duplicate_reply_is_ignored() -> None:
    """Neither an unknown nonce nor a repeated reply changes the record."""
    tracker = ServerLeaseTracker("x", 0)
    observe(tracker, HELD, 0, 1)
    released = replace(HELD, state=LeaseState.RELEASED, version=LeaseRecordVersion(6, "b"))
    assert tracker.on_reply(observe_reply("never asked", released), 2) is None
    assert tracker.on_reply(observe_reply("at 0", released), 2) is None
    assert tracker.record == HELD


def test_pending_requests_are_bounded() -> None:
    """A hung instance does not fill the memory."""
    tracker = ServerLeaseTracker("x", 0)
    for number in range(MAX_PENDING_CALLS + 10):
        tracker.on_send(str(number), ObserveLease(), number)
    assert len(tracker.pending) == MAX_PENDING_CALLS
    assert tracker.on_reply(observe_reply("0", HELD), 100) is None
    assert tracker.on_reply(observe_reply(str(MAX_PENDING_CALLS), HELD), 100) is not None


def test_release_is_pending_until_reply_or_timeout() -> None:
    """Only then may another release be sent."""
    tracker = ServerLeaseTracker("x", 0)
    tracker.on_send("1", ReleaseLease(HOLDER), 0)
    assert tracker.awaits_release()
    tracker.on_timeout("1")
    assert not tracker.awaits_release()
    tracker.on_send("2", ReleaseLease(HOLDER), 1)
    tracker.on_reply(observe_reply("2", HELD), 2)
    assert not tracker.awaits_release()


def test_flushed_server_record_is_accepted_despite_lower_sequence_number() -> None:
    """A reply to a later request shows the current state, even if its sequence number is lower."""
    tracker = ServerLeaseTracker("x", 0)
    observe(tracker, HELD, 0, 1)
    fresh = LeaseRecord("p", LeaseRecordVersion(1, "z"), LeaseState.FRESH)
    observe(tracker, fresh, 10, 11)
    assert tracker.record == fresh
    assert tracker.unchanged_since == 11


def test_published_record_is_accepted_only_with_higher_sequence_number() -> None:
    """It must come from the same server process. Another process is unknown until the next reply."""
    tracker = ServerLeaseTracker("x", 0)
    newer = replace(HELD, version=LeaseRecordVersion(6, "b"))
    assert not tracker.on_published(newer, 0), "before any answer"
    observe(tracker, HELD, 0, 1)
    assert not tracker.on_published(HELD, 2)
    assert not tracker.on_published(replace(newer, process="q"), 2)
    assert tracker.on_published(newer, 2)
    assert tracker.unchanged_since == 2


def test_lease_counts_as_held_for_its_own_duration_from_the_reply() -> None:
    """The round trip is measured too."""
    tracker = ServerLeaseTracker("x", 0)
    observe(tracker, HELD, 70, 100)
    assert (tracker.is_held(100 + LEASE_NS), tracker.is_held(101 + LEASE_NS)) == (True, False)
    assert tracker.round_trip_ns == 30


@pytest.mark.parametrize(
    ("record", "is_new", "is_held"),
    [
        (None, False, False),
        (HELD, False, True),
        (replace(HELD, state=LeaseState.RELEASED), False, False),
        (replace(HELD, state=LeaseState.FRESH, holder=None), True, False),
    ],
    ids=["no reply", "held", "released", "fresh"],
)
def test_only_a_fresh_record_is_new_and_only_a_held_one_has_a_holder(record, is_new, is_held) -> None:
    """A record is no longer new once it may be taken."""
    tracker = ServerLeaseTracker("x", 0)
    if record:
        observe(tracker, record, 0, 1)
    assert (tracker.is_new(LEASE_MS, LEASE_NS), tracker.is_new(LEASE_MS, LEASE_NS + 1)) == (is_new, False)
    assert [tracker.is_held(1), tracker.is_held_by(HOLDER), tracker.is_held_by_node("n1")] == [is_held] * 3
    assert not tracker.is_held_by_node("n2")


def test_longest_lease_of_a_stored_configuration_prolongs_the_watch_for_good() -> None:
    """A holder may still rely on it after the server has lost its data (R1)."""
    tracker, own = ServerLeaseTracker("x", 0), QuorumCompatibilityKey(1, "list", LEASE_MS)
    observe(tracker, HELD, 0, 1)
    for stored in (QuorumCompatibilityKey(2, "list", LEASE_MS, "list", 3 * LEASE_MS), None, own):
        tracker.record_configuration(stored, own)
        assert tracker.takeable_at(LEASE_MS) == 1 + 3 * LEASE_NS


@pytest.mark.parametrize(
    ("process", "sequence", "sent_at", "is_stored"),
    [("p", 5, 19, False), ("p", 5, 20, True), ("q", 5, 19, True), ("p", 6, 19, True)],
    ids=["overtaken", "sent after the notification", "another process", "as new as the notification"],
)
def test_reply_is_outdated_only_if_a_later_notification_of_its_process_is_newer(
    process: str, sequence: int, sent_at: int, *, is_stored: bool
) -> None:
    """The notification had sequence number 6, and arrived at 20."""
    tracker = ServerLeaseTracker("x", 0)
    observe(tracker, HELD, 0, 1)
    tracker.on_published(replace(HELD, version=LeaseRecordVersion(6, "b")), 20)
    record = replace(HELD, process=process, version=LeaseRecordVersion(sequence, "c"))
    observe(tracker, record, sent_at, 30)
    assert (tracker.record == record) is is_stored


def test_timeout_of_an_unknown_request_is_ignored() -> None:
    """It may have been dropped from the pending requests."""
    tracker = ServerLeaseTracker("x", 0)
    observe(tracker, HELD, 0, 1)
    assert (tracker.on_timeout("forgotten"), tracker.unresponsive) == (None, False)


def test_timeout_counts_although_a_request_of_the_same_moment_was_answered() -> None:
    """Only the reply to a newer request would show that the server has recovered."""
    tracker = ServerLeaseTracker("x", 0)
    tracker.on_send("lost", ObserveLease(), 10)
    observe(tracker, HELD, 10, 11)
    tracker.on_timeout("lost")
    assert tracker.unresponsive
