"""Rule R1, watch: a record is taken only if it is released, or was seen unchanged for a whole lease."""

from dataclasses import replace

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.election.leadership_status import sees_majority
from leader.election.rules.calls import LeaseRecord, LeaseRecordVersion, LeaseVerdict, TakeLease
from tests.rules.driver import LEASE_MS, Driver, fresh, held, released


@pytest.mark.parametrize("record", [fresh(), held()], ids=["fresh", "held"])
def test_record_is_taken_only_after_being_unchanged_for_a_lease(record: LeaseRecord) -> None:
    """Neither a fresh record nor that of an unresponsive holder is taken early.

    Source: every Redlock client that was read counts the vote of a server that lost its data.
    """
    node = Driver()
    node.answer_all(record)
    node.wait(LEASE_MS - 1)
    assert not node.calls(TakeLease)
    node.wait(1)
    assert {asked.instance for asked in node.calls(TakeLease)} == {"x", "y", "z"}


def test_watch_starts_when_reply_is_received() -> None:
    """For a slow reply, the time of the request does not count."""
    node = Driver()
    node.pause(3000)
    node.answer_all(fresh())
    node.wait_until(3000 + LEASE_MS - 1)
    assert not node.calls(TakeLease)
    node.wait(1)
    assert node.calls(TakeLease)


def test_watch_starts_at_first_reply_with_that_version() -> None:
    """Seeing the same version again does not restart the watch."""
    node = Driver()
    node.answer_all(held())
    node.wait(LEASE_MS - 100)
    node.answer_all(held())
    node.wait(100)
    assert node.calls(TakeLease)


def test_renewal_restarts_the_watch() -> None:
    """A renewal cannot be overlooked, because it changes the version even if all else is equal."""
    node = Driver()
    node.answer_all(held(1))
    node.wait(LEASE_MS - 1)
    node.answer_all(held(2))
    node.wait(LEASE_MS - 1)
    assert not node.calls(TakeLease)


def test_published_renewal_restarts_the_watch() -> None:
    """A notification counts as an observation at the time of its arrival."""
    node = Driver()
    node.answer_all(held(1))
    node.wait(LEASE_MS - 1)
    for name in ("x", "y"):
        node.notice(name, held(2))
    node.wait(LEASE_MS - 1)
    assert not node.calls(TakeLease)


def test_same_sequence_with_different_nonce_restarts_the_watch() -> None:
    """A flushed instance counts from 1 again, so the same number from another request is a new version."""
    node = Driver()
    node.answer_all(held(1))
    node.wait(LEASE_MS - 1)
    node.answer_all(replace(held(1), version=LeaseRecordVersion(1, "another call")))
    node.wait(LEASE_MS - 1)
    assert not node.calls(TakeLease)


def test_server_restart_restarts_the_watch() -> None:
    """The same version from another process is another record, because the server may have lost data."""
    node = Driver()
    node.answer_all(held(1))
    node.wait(LEASE_MS - 1)
    for name in ("x", "y"):
        node.answer(name, held(1, process=f"restarted {name}"))
    node.wait(LEASE_MS - 1)
    assert not node.calls(TakeLease)


def test_watch_lasts_for_records_lease_if_it_is_longer() -> None:
    """The holder's lease is longer than the candidate's."""
    node = Driver()
    node.answer_all(held(lease_ms=3 * LEASE_MS))
    node.wait(3 * LEASE_MS - 1)
    assert not node.calls(TakeLease)
    node.wait(1)
    assert node.calls(TakeLease)


def test_watch_lasts_for_own_lease_if_records_lease_is_shorter() -> None:
    """The longer of the two leases applies."""
    node = Driver()
    node.answer_all(held(lease_ms=LEASE_MS // 10))
    node.wait(LEASE_MS - 1)
    assert not node.calls(TakeLease)


def test_released_record_is_taken_immediately() -> None:
    """No watch is needed after a clean release, and the take states that it relies on the release.

    Source: client-go#448.
    """
    node = Driver()
    node.answer_all(released(), "x", "y")
    takes = node.operations(TakeLease)
    assert len(takes) == 2
    assert all(take.released for take in takes)


def test_take_request_expects_the_watched_version() -> None:
    """The instance compares against the version that stayed unchanged, not one that was seen by chance."""
    node = Driver()
    node.answer_all(held(5))
    node.wait(LEASE_MS)
    assert {take.expected for take in node.operations(TakeLease)} == {held(5).version}


def test_stale_notification_does_not_replace_newer_record() -> None:
    """A notification is dropped unless its sequence number is higher than the newest one seen."""
    node = Driver()
    node.answer_all(held(5))
    for name in ("x", "y"):
        node.notice(name, released(5))
        node.notice(name, released(4))
    assert not node.calls(TakeLease)


def test_notification_from_another_server_process_is_ignored() -> None:
    """Sequence numbers of two processes are not comparable, so only the next reply can open the election."""
    node = Driver()
    node.answer_all(held(5))
    for name in ("x", "y"):
        node.notice(name, released(9, process="another"))
    assert not node.calls(TakeLease)


def test_late_reply_does_not_restore_older_record() -> None:
    """The later of two requests shows the newer state, whichever reply arrives first."""
    node = Driver()
    early = [node.newest(name) for name in ("x", "y")]
    node.wait(LEASE_MS // 3 + 100)
    node.answer_all(held(2), "x", "y")
    for asked in early:
        node.answer(asked, released(1), LeaseVerdict.OBSERVED)
    assert not node.calls(TakeLease)


def test_reply_overtaken_by_notification_does_not_restore_older_record() -> None:
    """A reply to a request sent before a newer version was seen cannot end that version's watch."""
    node = Driver()
    node.answer_all(held(1))
    node.wait(LEASE_MS // 3 + 100)
    for name in ("x", "y"):
        node.notice(name, held(3))
        node.answer(name, released(2))
    assert not node.calls(TakeLease)


def test_reply_overtaken_by_notification_still_shows_that_the_server_is_reachable() -> None:
    """This happens whenever a follower's heartbeat coincides with the leader's renewal."""
    node = Driver()
    node.answer_all(held(1))
    node.wait(LEASE_MS // 3 + 100)
    for name in ("x", "y"):
        node.notice(name, held(2))
        node.answer(name, held(1))
    node.wait(LEASE_MS // 4)
    assert sees_majority(node.elector, int(node.now_ms * MILLISECOND_NS))
