"""Rule R8, silence is unknown: an unanswered request may have been executed, or may still be."""

from leader.election.rules.calls import LeaseVerdict, ObserveLease, ReleaseLease, RenewLease, TakeLease
from leader.election.rules.events import LeaseClaimFailed
from tests.rules.driver import LEASE_MS, Driver, fresh, held, released


def test_unanswered_take_is_not_a_grant() -> None:
    """A take without a reply does not make a leader."""
    node = Driver()
    node.claim()
    node.grant("x")
    node.miss(node.calls(TakeLease, "y")[0])
    assert not node.leads()


def test_unanswered_take_is_not_a_refusal() -> None:
    """When the claim fails, the instance that did not reply still gets a release."""
    node = Driver()
    node.claim()
    node.miss(node.calls(TakeLease, "x")[0])
    assert node.did(LeaseClaimFailed)[0].unknown == 1
    assert node.calls(ReleaseLease, "x")


def test_late_grant_counts_while_claim_is_in_progress() -> None:
    """A vote that timed out still counts, from its send time, if the reply arrives before the claim ends."""
    node = Driver()
    node.answer_all(fresh())
    node.wait(LEASE_MS)
    takes = {name: node.calls(TakeLease, name)[0] for name in ("x", "y", "z")}
    node.miss(takes["x"])
    node.wait(LEASE_MS // 10)
    node.grant(takes["x"])
    node.grant(takes["y"])
    assert node.leads()


def test_late_renewal_grant_counts_from_its_send_time() -> None:
    """A renewal that timed out still extends the lease when its reply arrives."""
    node = Driver()
    node.lead()
    node.wait(LEASE_MS // 3)
    late = [node.calls(RenewLease, name)[0] for name in ("x", "y")]
    for asked in late:
        node.miss(asked)
    node.wait(LEASE_MS // 3)
    for asked in late:
        node.grant(asked)
    assert node.remaining_ms == late[0].sent_ms + LEASE_MS * 9 // 10 - node.now_ms


def test_every_request_has_a_unique_nonce() -> None:
    """This includes retries."""
    node = Driver()
    node.lead()
    node.wait(3 * LEASE_MS)
    nonces = [asked.call.nonce for asked in node.asked]
    assert len(nonces) > 20
    assert len(set(nonces)) == len(nonces)


def test_duplicate_reply_counts_once() -> None:
    """The second reply matches no pending request."""
    node = Driver()
    node.claim()
    take = node.calls(TakeLease, "x")[0]
    node.grant(take)
    node.grant(take)
    assert not node.leads()


def test_claimed_record_with_lost_grant_is_renewed_once() -> None:
    """If an observation shows the claim's own holder, one renewal makes it a vote."""
    node = Driver()
    node.wait(LEASE_MS // 3 - 100)
    holder = node.claim()
    node.grant("y")
    node.wait(100)
    node.answer(node.calls(ObserveLease, "x")[-1], held(2, holder))
    [renewal] = node.calls(RenewLease, "x")
    node.grant(renewal)
    assert node.leads()


def test_every_write_names_its_expected_version_or_holder() -> None:
    """A write that is executed late can then change nothing else."""
    node = Driver()
    holder = node.lead()
    assert all(take.expected == released().version for take in node.operations(TakeLease))
    node.wait(0.9 * LEASE_MS)
    assert {renew.holder for renew in node.operations(RenewLease)} == {holder}
    assert {release.holder for release in node.operations(ReleaseLease)} == {holder}


def test_refused_take_restarts_watch_on_returned_record() -> None:
    """Every refusal is also an observation."""
    node = Driver()
    node.answer_all(held(1))
    node.wait(LEASE_MS)
    for name in ("x", "y"):
        node.answer(node.calls(TakeLease, name)[0], held(2), LeaseVerdict.CHANGED)
    takes = len(node.calls(TakeLease))
    node.wait(LEASE_MS - 1)
    assert len(node.calls(TakeLease)) == takes
