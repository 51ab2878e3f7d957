"""Rule R5, resume: a term continues after a restart if the file's scope matches and Q instances name it."""

from dataclasses import asdict, replace

import pytest

from leader.election.rules.calls import (
    LeaseHolder,
    LeaseVerdict,
    ObserveLease,
    ReleaseLease,
    RenewLease,
    ResumeLease,
    TakeLease,
)
from leader.election.rules.events import (
    EligibilityChanged,
    LeadershipEndCause,
    LeadershipEnded,
    LeadershipGained,
    LeaseClaimFailed,
    SaveLeaseHolder,
    SendLeaseRequest,
    StepDownRequested,
)
from leader.election.rules.resume import LeaseResumeScope, encode_holder_file, resumable_holders
from tests.rules.driver import CONFIGURATION, IDENTITY, LEASE_MS, OTHER, Disk, Driver, fresh, held

OLD = LeaseHolder("a", "a-0", 42)
NEW = LeaseHolder("a", "a-1", 42)
HERE = LeaseResumeScope("this boot", "this machine", "8:1234", "prod", "a", CONFIGURATION)


def restarted(*, holder_disk: Disk = Disk.WORKS) -> Driver:
    """Return an agent that found its previous incarnation's holder in the file."""
    return Driver(resumable=(OLD,), highest_term=42, holder_disk=holder_disk)


def test_holder_file_from_same_scope_is_resumed() -> None:
    """The holders are read back unchanged."""
    assert resumable_holders(encode_holder_file(HERE, {"default": (OLD,)}), HERE) == {"default": (OLD,)}


@pytest.mark.parametrize(
    "there",
    [
        replace(HERE, boot="another boot"),
        replace(HERE, machine="another machine"),
        replace(HERE, directory="8:9999"),
        replace(HERE, cluster="test"),
        replace(HERE, node="b"),
        replace(HERE, configuration=replace(CONFIGURATION, fingerprint="another list")),
        replace(HERE, configuration=replace(CONFIGURATION, lease_ms=1)),
        replace(HERE, configuration=replace(CONFIGURATION, generation=2)),
        replace(HERE, configuration=replace(CONFIGURATION, previous="the list before")),
    ],
    ids=lambda there: next(name for name, value in asdict(HERE).items() if asdict(there)[name] != value),
)
def test_holder_file_from_another_scope_is_not_resumed(there: LeaseResumeScope) -> None:
    """The scope covers boot, machine, directory, cluster, node and configuration."""
    assert resumable_holders(encode_holder_file(there, {"default": (OLD,)}), HERE) == {}


def test_both_incarnations_are_saved_before_first_resume_request() -> None:
    """While the file is being written, the records are only observed."""
    node = restarted(holder_disk=Disk.HANGS)
    assert node.did(SaveLeaseHolder) == [SaveLeaseHolder((OLD, NEW))]
    node.answer_all(held(5, OLD))
    node.wait(LEASE_MS)
    assert not node.calls(ResumeLease)
    assert not node.calls(TakeLease)


def test_resume_granted_by_majority_keeps_the_term_under_the_new_incarnation() -> None:
    """If a majority still names the old holder, no other node can have led since."""
    node = restarted()
    node.answer_all(held(5, OLD))
    assert node.operations(ResumeLease)[0] == ResumeLease(OLD, "a-1", LEASE_MS)
    node.grant("x")
    assert not node.leads()
    node.grant("y")
    assert node.leads()
    assert node.did(LeadershipGained) == [LeadershipGained(NEW, resumed=True)]
    assert node.did(SaveLeaseHolder)[-1].holders == (NEW,)
    node.wait(LEASE_MS // 3)
    assert {renew.holder for renew in node.operations(RenewLease, "x")} == {NEW}


def test_server_that_replies_after_the_majority_is_resumed_at_once() -> None:
    """Its vote keeps the leadership when one of the first two servers restarts."""
    node = restarted()
    node.answer_all(held(5, OLD), "x", "y")
    node.grant("x")
    node.grant("y")
    node.answer("z", held(5, OLD))
    assert node.operations(ResumeLease, "z") == [ResumeLease(OLD, "a-1", LEASE_MS)]
    node.grant("z")
    for _ in range(4):
        node.wait(LEASE_MS // 3 + 1)
        node.renew("y", "z")
    assert node.leads()


def test_late_server_is_not_resumed_after_a_step_down() -> None:
    """A holder that was given up is never used again (R4)."""
    node = restarted()
    node.answer_all(held(5, OLD), "x", "y")
    node.grant("x")
    node.grant("y")
    node.holder_disk = Disk.HANGS
    node.handle(StepDownRequested("asked"))
    node.answer("z", held(5, OLD))
    node.wait(LEASE_MS // 2)
    assert not node.calls(ResumeLease, "z")


def test_leadership_is_resumed_even_if_its_deadline_passed_meanwhile() -> None:
    """The length of the downtime does not matter, as long as no other node took the records."""
    node = restarted()
    node.pause(0.9 * LEASE_MS)
    node.answer_all(held(5, OLD))
    for name in ("x", "y"):
        node.grant(name)
    assert node.leads()


def test_resumed_lease_counts_from_send_time_of_resume_request() -> None:
    """The old grants are no longer known, so only the new ones count."""
    node = restarted()
    node.answer_all(held(5, OLD))
    sent_ms = node.now_ms
    node.wait(100)
    node.grant("x")
    node.grant("y")
    assert node.remaining_ms == sent_ms + 0.9 * LEASE_MS - 100


def test_holder_that_lost_the_majority_is_not_resumed() -> None:
    """With two records held by another node, the resume cannot win and ends without leadership."""
    node = restarted()
    node.answer("x", held(5, OLD))
    node.answer_all(held(8, OTHER), "y", "z")
    node.grant("x")
    assert not node.leads()
    assert node.did(LeaseClaimFailed)


def test_fresh_record_is_not_a_vote_for_resume() -> None:
    """An instance that lost the old holder is not taken again without a watch."""
    node = restarted()
    node.answer("x", held(5, OLD))
    node.answer_all(fresh(), "y", "z")
    assert not node.calls(ResumeLease, "y")
    assert not node.calls(TakeLease)


def test_resume_with_lost_reply_succeeds_through_renewal() -> None:
    """The retry is refused because the record already names the new incarnation. A renewal then wins."""
    node = restarted()
    node.answer_all(held(5, OLD))
    node.wait(LEASE_MS // 10)
    for name in ("x", "y"):
        assert len(node.calls(ResumeLease, name)) == 2
        node.answer(node.calls(ResumeLease, name)[-1], held(6, NEW), LeaseVerdict.NOT_HOLDER)
    assert not node.did(LeaseClaimFailed)
    node.renew("x", "y")
    assert node.leads()


def test_second_restart_resumes_both_earlier_incarnations() -> None:
    """A record may name either earlier incarnation, and both are transferred to the newest."""
    first, second = LeaseHolder("a", "a-0", 42), LeaseHolder("a", "a-1", 42)
    node = Driver(replace(IDENTITY, incarnation="a-2"), resumable=(first, second))
    assert node.did(SaveLeaseHolder)[0].holders == (first, second, LeaseHolder("a", "a-2", 42))
    node.answer("x", held(5, first))
    node.answer("y", held(6, second))
    assert [resume.holder for resume in node.operations(ResumeLease)] == [first, second]
    node.grant("x")
    node.grant("y")
    assert node.leads()


def test_nothing_is_resumed_if_holder_file_cannot_be_rewritten() -> None:
    """Without both incarnations on disk, the lease is left to expire."""
    node = restarted(holder_disk=Disk.FAILS)
    node.answer_all(held(5, OLD))
    node.wait(LEASE_MS - 1)
    assert not node.calls(ResumeLease)
    assert {type(asked.call.operation) for asked in node.asked} == {ObserveLease}


def test_resumed_holder_must_be_erased_before_release_after_failed_save() -> None:
    """The file still names both incarnations, and a third one could resume either."""
    node = restarted()
    node.answer_all(held(5, OLD))
    node.holder_disk = Disk.FAILS
    node.grant("x")
    node.grant("y")
    assert node.leads()
    node.handle(StepDownRequested("asked"))
    assert node.did(SaveLeaseHolder)[-1] == SaveLeaseHolder(())
    assert not node.calls(ReleaseLease)


def test_observer_resumes_only_to_hand_over() -> None:
    """A node whose priority was set to 0 answers no after its restart, and nobody waits for its lease."""
    node = Driver(replace(IDENTITY, priority=0), resumable=(OLD,))
    node.answer_all(held(5, OLD))
    for name in ("x", "y"):
        node.grant(node.calls(ResumeLease, name)[0])
        assert not node.leads()
    assert {release.holder for release in node.operations(ReleaseLease)} == {NEW}
    assert node.did(SaveLeaseHolder)[-1].holders == ()


def test_failed_resume_releases_nothing_before_old_deadline() -> None:
    """Jobs of the earlier incarnation run until its deadline, which is at most 0.9 lease after its death."""
    node = restarted()
    node.answer("x", held(5, OLD))
    node.grant("x")
    node.answer_all(fresh(), "y", "z")
    assert node.did(LeaseClaimFailed)
    node.wait(0.9 * LEASE_MS - 1)
    assert not node.calls(ReleaseLease)
    assert not node.calls(TakeLease)
    node.wait(0.1 * LEASE_MS + 1)
    assert {release.holder for release in node.operations(ReleaseLease)} == {NEW}


def test_node_that_becomes_ineligible_during_resume_hands_over_afterwards() -> None:
    """Until the resume ends, the holder is unknown. Giving up earlier would leave the lease to expire."""
    node = restarted()
    node.answer_all(held(5, OLD))
    node.handle(EligibilityChanged(allowed=False, reason="disk full", cause=LeadershipEndCause.UNFIT))
    assert not node.did(LeaseClaimFailed)
    node.grant("x")
    node.grant("y")
    [lost] = node.did(LeadershipEnded)
    assert (lost.reason, lost.cause) == ("disk full", LeadershipEndCause.UNFIT)
    assert {release.holder for release in node.operations(ReleaseLease)} == {NEW}


def test_failed_resume_erases_holder_before_release() -> None:
    """Rule R4 also applies to a resumed holder."""
    node = restarted()
    node.answer("x", held(5, OLD))
    node.answer_all(held(8, OTHER), "y", "z")
    node.wait(LEASE_MS)
    erase_position = node.effects.index(SaveLeaseHolder(()))
    releases = [
        position
        for position, effect in enumerate(node.effects)
        if isinstance(effect, SendLeaseRequest) and isinstance(effect.call.operation, ReleaseLease)
    ]
    assert releases
    assert erase_position < min(releases)
