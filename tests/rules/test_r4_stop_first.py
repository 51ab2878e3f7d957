"""Rule R4, stop first: stop leading, erase the holder from the file, discard the grants, then release."""

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import LeaseVerdict, ReleaseLease, RenewLease, TakeLease
from leader.election.rules.events import (
    CandidateNode,
    EligibilityChanged,
    LeaderJobsEnded,
    LeadershipEnded,
    LeadershipGained,
    NodeRegistryRead,
    SaveLeaseHolder,
    SendLeaseRequest,
    StepDownRequested,
    StopLeaderJobs,
)
from tests.rules.driver import LEASE_MS, VALIDITY_MS, Disk, Driver, fresh, held, released


def effects_since_leadership_end(node: Driver) -> list[str]:
    """Return the effect names from `LeadershipEnded` on. Requests are named after their operation."""
    names = [
        type(effect.call.operation).__name__
        if isinstance(effect, SendLeaseRequest)
        else type(effect).__name__
        for effect in node.effects
    ]
    return names[names.index("LeadershipEnded") :]


def test_handover_stops_leading_stops_jobs_erases_holder_then_releases() -> None:
    """The order of effects is the rule: nothing is released before all else is done."""
    node = Driver()
    node.lead()
    node.handle(StepDownRequested("asked"))
    assert effects_since_leadership_end(node)[:5] == [
        "LeadershipEnded",
        "StopLeaderJobs",
        "SaveLeaseHolder",
        "ReleaseLease",
        "ReleaseLease",
    ]
    assert node.did(SaveLeaseHolder)[-1].holders == ()


def test_handover_names_requested_or_best_ranked_successor() -> None:
    """The release names the successor, so that only that node claims immediately."""
    for asked_for, expected in ((None, "strong"), ("weak", "weak")):
        node = Driver()
        node.lead()
        seen_at = round(node.now_ms * 1_000_000)
        rivals = [CandidateNode(name, p, True, True, seen_at) for name, p in (("weak", 50), ("strong", 100))]
        node.handle(NodeRegistryRead(tuple(rivals)))
        node.handle(StepDownRequested("asked", asked_for))
        assert {release.successor for release in node.operations(ReleaseLease)} == {expected}


def test_expired_leadership_erases_holder_before_release() -> None:
    """As in a hand-over, the file is rewritten before the first release."""
    node = Driver()
    node.lead()
    node.wait(VALIDITY_MS)
    assert effects_since_leadership_end(node)[:4] == [
        "LeadershipEnded",
        "SaveLeaseHolder",
        "ReleaseLease",
        "ReleaseLease",
    ]


def test_failed_claim_is_released_without_writing_holder_file() -> None:
    """Its holder never led, so it was never saved and need not be erased."""
    node = Driver()
    node.holder_disk = Disk.FAILS
    holder = node.claim()
    node.wait(LEASE_MS // 4)
    assert not node.did(SaveLeaseHolder)
    assert {release.holder for release in node.operations(ReleaseLease)} == {holder}


def test_unsaved_holder_is_released_despite_unwritable_holder_file() -> None:
    """The file could not be written when the node won, so the holder cannot be resumed."""
    node = Driver()
    node.holder_disk = Disk.FAILS
    holder = node.lead()
    node.handle(StepDownRequested("asked"))
    assert {release.holder for release in node.operations(ReleaseLease)} == {holder}


def publishable_remaining_ms(node: Driver) -> float | None:
    """Return the time until the deadline that may be published to readers who cannot ask again."""
    tenure, now = node.elector.tenure, round(node.now_ms * MILLISECOND_NS)
    until = tenure.publishable_deadline(now) if tenure is not None else None
    return None if until is None else (until - now) / MILLISECOND_NS


def test_deadline_is_publishable_only_while_leading() -> None:
    """A lease file may be read later, so it may only name a holder that is erased before its release."""
    node = Driver()
    node.jobs_end_at_once = False
    assert publishable_remaining_ms(node) is None
    node.lead()
    assert publishable_remaining_ms(node) == node.remaining_ms == VALIDITY_MS
    node.pause(VALIDITY_MS)
    assert publishable_remaining_ms(node) is None
    for end in (StepDownRequested("asked"), EligibilityChanged(allowed=False, reason="paused")):
        node = Driver()
        node.jobs_end_at_once = False
        node.lead()
        node.handle(end)
        assert publishable_remaining_ms(node) is None


def test_deadline_of_unsaved_holder_is_not_publishable() -> None:
    """That holder is released without being erased first, so a published deadline could not be withdrawn."""
    node = Driver()
    node.holder_disk = Disk.FAILS
    node.lead()
    assert node.leads()
    assert publishable_remaining_ms(node) is None


def test_release_waits_until_holder_file_is_rewritten() -> None:
    """While the write is pending, the records stay unchanged."""
    node = Driver()
    node.lead()
    node.holder_disk = Disk.HANGS
    node.handle(StepDownRequested("asked"))
    node.wait(3 * LEASE_MS)
    assert not node.leads()
    assert not node.calls(ReleaseLease)


def test_nothing_is_released_if_holder_file_cannot_be_rewritten() -> None:
    """A file that may still name the holder could resume it, so its lease must expire at the instances."""
    node = Driver()
    holder = node.lead()
    node.holder_disk = Disk.FAILS
    node.handle(StepDownRequested("asked"))
    node.wait(LEASE_MS // 3 + 1)
    node.answer_all(held(2, holder))
    assert not node.calls(ReleaseLease)


def test_unerased_holder_stays_unreleased_across_later_claims() -> None:
    """A later claim that fails and is released does not make the elector forget that holder."""
    node = Driver()
    first = node.lead()
    node.holder_disk = Disk.FAILS
    node.handle(StepDownRequested("asked"))
    node.answer("z", held(3, first))
    node.wait(2 * LEASE_MS)
    assert {take.holder for take in node.operations(TakeLease)} != {first}, "it claimed again"
    node.wait(LEASE_MS // 2)
    node.wait(LEASE_MS // 3)
    node.answer("z", held(3, first))
    assert first not in [release.holder for release in node.operations(ReleaseLease)]
    assert node.calls(ReleaseLease), "the failed claim was released"


def test_unerased_holder_is_released_once_holder_file_is_rewritten() -> None:
    """A record that still names the old holder is then released."""
    node = Driver()
    first = node.lead()
    node.holder_disk = Disk.FAILS
    node.handle(StepDownRequested("asked"))
    node.holder_disk = Disk.WORKS
    node.answer_all(released(9), "x", "y")
    node.wait(LEASE_MS)
    node.answer_all(released(10), "x", "y")
    for name in ("x", "y"):
        node.grant(name)
    assert node.leads()
    node.answer("z", held(3, first))
    assert first in [release.holder for release in node.operations(ReleaseLease, "z")]


def test_handover_ends_the_leadership_at_once_and_releases_after_the_jobs() -> None:
    """While this term's jobs are stopping, the node neither answers yes nor renews its valid lease."""
    node = Driver()
    node.jobs_end_at_once = False
    holder = node.lead()
    node.handle(StepDownRequested("asked"))
    assert not node.leads()
    assert node.remaining_ms == 0
    assert len(node.did(LeadershipEnded)) == 1
    assert node.did(StopLeaderJobs) == [StopLeaderJobs(holder.term)]
    node.wait(LEASE_MS // 2)
    assert not node.calls(ReleaseLease)
    assert not node.calls(RenewLease)
    node.handle(LeaderJobsEnded(holder.term))
    assert {release.holder for release in node.operations(ReleaseLease)} == {holder}


def test_release_waits_for_running_jobs_only_until_deadline() -> None:
    """At the deadline the jobs are gone in any case, so the release goes out then."""
    node = Driver()
    node.jobs_end_at_once = False
    node.lead()
    node.handle(StepDownRequested("asked"))
    node.wait(VALIDITY_MS - 1)
    assert not node.calls(ReleaseLease)
    node.wait(1)
    assert len(node.calls(ReleaseLease)) == 2


def test_end_of_another_terms_jobs_does_not_trigger_release() -> None:
    """A late confirmation for an earlier leadership does not apply to this one."""
    node = Driver()
    node.jobs_end_at_once = False
    holder = node.lead()
    node.handle(StepDownRequested("asked"))
    node.handle(LeaderJobsEnded(holder.term - 1))
    assert not node.calls(ReleaseLease)


def test_late_grant_does_not_revive_a_released_holder() -> None:
    """A renewal's answer that arrives after the release is an observation only."""
    node = Driver()
    node.lead()
    node.wait(LEASE_MS // 3 + 1)
    late = [node.calls(RenewLease, name)[0] for name in ("x", "y")]
    node.handle(StepDownRequested("asked"))
    for asked in late:
        node.grant(asked)
    assert not node.leads()
    assert len(node.did(LeadershipGained)) == 1


def test_late_grant_does_not_revive_expired_holder() -> None:
    """Replies that arrive together after a stall are too late, even those to the newest requests."""
    node = Driver()
    node.lead()
    node.wait(VALIDITY_MS - 1)
    late = [node.calls(RenewLease, name)[-1] for name in ("x", "y")]
    node.pause(1)
    for asked in late:
        node.grant(asked)
        assert not node.leads()
    assert len(node.did(LeadershipEnded)) == 1


def test_lost_release_is_resent_if_record_is_still_held() -> None:
    """A record that still names an erased holder of this incarnation is released again, once per reply."""
    node = Driver()
    holder = node.lead()
    node.handle(StepDownRequested("asked"))
    for asked in node.calls(ReleaseLease):
        node.miss(asked)
    assert node.settled()
    node.wait(LEASE_MS // 3 + 1)
    node.answer("x", held(2, holder))
    assert [release.holder for release in node.operations(ReleaseLease, "x")] == [holder, holder]
    assert not node.settled()
    node.answer("x", released(3, holder), LeaseVerdict.GRANTED)
    assert node.settled()


def test_another_incarnations_record_is_not_released() -> None:
    """A holder that never belonged to this process is only resumed from the holder file, or watched."""
    node = Driver()
    holder = node.claim()
    for name in ("x", "y"):
        node.answer(node.calls(TakeLease, name)[0], released(5), LeaseVerdict.CHANGED)
    releases = len(node.calls(ReleaseLease))
    earlier_incarnation = type(holder)(holder.node, "an earlier start", holder.term)
    node.answer("z", held(9, earlier_incarnation))
    assert len(node.calls(ReleaseLease)) == releases


def test_leader_that_becomes_ineligible_hands_over() -> None:
    """A paused, unfit or stopping leader gives up in the same order, and does not claim again."""
    node = Driver()
    node.lead()
    node.handle(EligibilityChanged(allowed=False, reason="paused"))
    assert effects_since_leadership_end(node)[:4] == [
        "LeadershipEnded",
        "StopLeaderJobs",
        "SaveLeaseHolder",
        "ReleaseLease",
    ]
    node.answer_all(released(9))
    node.wait(2 * LEASE_MS)
    assert len(node.calls(TakeLease)) == 2


def test_candidate_that_becomes_ineligible_abandons_its_claim() -> None:
    """The requested records are released, and late grants do not make it the leader."""
    node = Driver()
    node.claim()
    node.handle(EligibilityChanged(allowed=False, reason="paused"))
    assert len(node.calls(ReleaseLease)) == 2
    node.grant("x")
    node.grant("y")
    assert not node.leads()


def test_release_is_sent_to_every_server_that_got_a_take() -> None:
    """This includes an instance that the leader took later, whatever it replied."""
    node = Driver()
    holder = node.lead()
    node.prompt = {"x", "y"}
    node.answer("z", fresh())
    node.wait(LEASE_MS)
    assert node.calls(TakeLease, "z")
    node.handle(StepDownRequested("asked"))
    assert [(r.instance, r.call.operation) for r in node.calls(ReleaseLease)] == [
        (name, ReleaseLease(holder)) for name in ("x", "y", "z")
    ]
