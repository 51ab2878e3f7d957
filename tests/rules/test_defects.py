"""Defects that caused two leaders, or a stale one, in other projects do not occur here.

Each docstring names the source of the report. Other cases are in the tests of the rules and, if they need
processes and real servers, in the integration tests.
"""

from leader.election.leadership_status import leadership
from leader.election.rules.calls import LeaseVerdict, ReleaseLease, RenewLease, TakeLease
from leader.election.rules.events import (
    EligibilityChanged,
    LeaderJobsEnded,
    LeadershipEnded,
    LeadershipGained,
    TimerFired,
)
from tests.rules.driver import HEARTBEAT_MS, LEASE_MS, OTHER, Disk, Driver, held, released


def test_refusal_timeout_or_disk_failure_during_claim_gives_no_leadership() -> None:
    """None of these is mistaken for a grant.

    Source: redbeat#208.
    """
    refused = Driver()
    refused.claim()
    for name in ("x", "y"):
        refused.answer(name, held(9), LeaseVerdict.CHANGED)
    unanswered = Driver()
    unanswered.claim()
    for name in ("x", "y"):
        unanswered.miss(name)
    unsaved = Driver()
    unsaved.term_disk = Disk.FAILS
    unsaved.answer_all(released())
    for node in (refused, unanswered, unsaved):
        node.wait(LEASE_MS / 4)
        assert not node.leads()
        assert not node.did(LeadershipGained)
    assert not unsaved.calls(TakeLease)


def test_follower_stops_reporting_leader_whose_lease_expired() -> None:
    """A record that was not renewed for a lease has no holder.

    Source: kubernetes contrib#2930.
    """
    node = Driver()
    node.handle(EligibilityChanged(allowed=False, reason="paused"))
    node.answer_all(held())
    assert leadership(node.elector, node.now_ns).holder == OTHER.node
    node.wait(LEASE_MS + 1)
    assert leadership(node.elector, node.now_ns).holder == ""


def test_release_names_only_its_own_term() -> None:
    """A late release therefore cannot end the same agent's next lease.

    Source: redisson#7272, RedLock.net#64.
    """
    node = Driver()
    first = node.lead()
    node.handle(EligibilityChanged(allowed=False, reason="paused"))
    node.handle(EligibilityChanged(allowed=True, reason=""))
    for name in ("x", "y"):
        node.answer(node.calls(ReleaseLease, name)[0], released(8, first), LeaseVerdict.GRANTED)
    node.wait(LEASE_MS / 10)
    second = node.operations(TakeLease)[-1].holder
    assert second.term > first.term
    assert {release.holder for release in node.operations(ReleaseLease)} == {first}


def test_renewal_reply_during_or_after_release_does_not_restore_leadership() -> None:
    """The node also sends no further renewal.

    Source: redisson#7272, RedLock.net#64.
    """
    node = Driver()
    holder = node.lead()
    node.wait(HEARTBEAT_MS + 1)
    late = [node.calls(RenewLease, name)[-1] for name in ("x", "y")]
    node.jobs_end_at_once = False
    node.handle(EligibilityChanged(allowed=False, reason="paused"))
    node.grant(late[0])
    assert node.elector.tenure is not None
    assert node.elector.tenure.deadline is None, "a vote for a lease that is being released must not count"
    node.handle(LeaderJobsEnded(holder.term))
    node.grant(late[1])
    assert not node.leads()
    node.wait(LEASE_MS)
    assert [asked for asked in node.calls(RenewLease) if asked not in late] == []


def test_stalled_leader_steps_down_without_renewing() -> None:
    """After a stall of one lease, the node first notices that its leadership has ended.

    Source: keepalived#2066, solid_queue#763; Patroni#3453.
    """
    node = Driver()
    holder = node.lead()
    renewals = len(node.calls(RenewLease))
    node.pause(LEASE_MS)
    assert isinstance(node.handle(TimerFired())[0], LeadershipEnded)
    assert [lost.holder for lost in node.did(LeadershipEnded)] == [holder]
    assert len(node.calls(RenewLease)) == renewals
    assert {release.holder for release in node.operations(ReleaseLease)} == {holder}
