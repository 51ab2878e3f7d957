"""Rule R3, deadline: the Q-th newest send time of a granted request + 0.9 lease, renewed per instance."""

from leader.election.leadership_status import leadership
from leader.election.rules.calls import LeaseVerdict, ObserveLease, RenewLease
from leader.election.rules.events import LeadershipEnded
from tests.rules.driver import LEASE_MS, VALIDITY_MS, Driver, fresh


def test_lease_is_valid_for_nine_tenths_from_send_time() -> None:
    """Grants that took 300 ms to arrive leave 300 ms less.

    Source: node-redlock#166, Patroni, redlock-py.
    """
    node = Driver()
    node.claim()
    node.wait(300)
    node.grant("x")
    node.grant("y")
    assert node.remaining_ms == VALIDITY_MS - 300


def test_deadline_follows_qth_newest_send_time() -> None:
    """With three instances, renewals on one do not extend the lease, but renewals on two do."""
    node = Driver()
    node.lead()
    node.wait(LEASE_MS // 3 + 1)
    node.renew("x")
    assert node.remaining_ms == VALIDITY_MS - node.now_ms
    node.renew("y")
    assert node.remaining_ms == VALIDITY_MS - (node.now_ms - node.calls(RenewLease, "y")[-1].sent_ms)


def test_late_grant_counts_from_send_time_of_its_own_request() -> None:
    """A reply to an older renewal is not attributed to a newer one that was sent meanwhile."""
    node = Driver()
    node.lead()
    node.wait(LEASE_MS // 3 + LEASE_MS // 5)
    first = [node.calls(RenewLease, name)[0] for name in ("x", "y")]
    assert node.calls(RenewLease, "x")[-1].sent_ms > first[0].sent_ms
    for asked in first:
        node.grant(asked)
    assert node.remaining_ms == VALIDITY_MS - (node.now_ms - first[0].sent_ms)


def test_older_grant_does_not_shorten_deadline_of_newer_grant() -> None:
    """If replies arrive out of order, the newest send time still counts."""
    node = Driver()
    node.lead()
    node.wait(LEASE_MS // 3 + LEASE_MS // 5)
    for name in ("x", "y"):
        first, *_, last = node.calls(RenewLease, name)
        node.grant(last)
        node.grant(first)
    sent = node.calls(RenewLease, "x")[-1].sent_ms
    assert node.remaining_ms == VALIDITY_MS - (node.now_ms - sent)


def test_leadership_ends_exactly_at_deadline() -> None:
    """The node leads until the last nanosecond before the deadline, with or without an event.

    Source: client-go `IsLeader`, tooz `acquired`, RedLock.net#93.
    """
    node = Driver()
    node.lead()
    node.pause(VALIDITY_MS - 0.000001)
    assert node.leads()
    assert node.remaining_ms == 0.000001
    node.pause(0.000001)
    assert not node.leads()
    assert not leadership(node.elector, node.now_ns).leader


def test_deadline_timer_ends_leadership_without_any_reply() -> None:
    """A leader that gets no reply wakes up at its deadline and reports the loss."""
    node = Driver()
    node.lead()
    node.wait(VALIDITY_MS)
    assert len(node.did(LeadershipEnded)) == 1


def test_unanswered_renewal_is_retried_after_a_tenth_of_the_lease() -> None:
    """The timeout is shorter than the heartbeat, so a lost message costs little."""
    node = Driver()
    node.lead()
    node.wait(LEASE_MS // 3 + 1)
    [first] = node.calls(RenewLease, "x")
    node.wait(LEASE_MS // 10)
    assert [asked.sent_ms - first.sent_ms for asked in node.calls(RenewLease, "x")] == [0, LEASE_MS // 10]


def test_hung_server_does_not_delay_renewals_on_others() -> None:
    """The others are renewed at every heartbeat, and the leadership continues."""
    node = Driver()
    node.answer_all(fresh())
    node.wait(LEASE_MS)
    for name in ("x", "y", "z"):
        node.grant(name)
    for beat in range(30):
        node.wait(LEASE_MS / 3)
        node.renew("x", "y")
        assert node.leads(), f"beat {beat}"
        assert node.now_ms - node.calls(RenewLease, "x")[-1].sent_ms < LEASE_MS / 10


def test_refused_renewal_leaves_earlier_grant_valid() -> None:
    """If an instance has lost the holder, its earlier grant still counts until it expires."""
    node = Driver()
    node.lead()
    node.wait(LEASE_MS // 3 + 1)
    node.answer(node.calls(RenewLease, "x")[0], fresh(9), LeaseVerdict.NOT_HOLDER)
    assert node.leads()
    assert node.remaining_ms == VALIDITY_MS - node.now_ms
    node.wait(LEASE_MS // 10)
    assert isinstance(node.newest("x").call.operation, ObserveLease), "it is not renewed any more"
