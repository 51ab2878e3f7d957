"""Rule R2, claim: Q takeable records, a term above all that were seen, and a quarter of a lease to win."""

from dataclasses import replace

import pytest

from leader.election.rules.calls import LeaseVerdict, ReleaseLease, TakeLease
from leader.election.rules.events import LeadershipGained, LeaseClaimFailed
from leader.election.rules.quorum import JointQuorum
from tests.rules.driver import IDENTITY, LEASE_MS, OTHER, WALL_MS, Driver, fresh, held, released

TEN_YEARS_MS = 10 * 366 * 24 * 3600 * 1000


def test_no_claim_without_majority_of_takeable_records() -> None:
    """One released record out of three does not open the election."""
    node = Driver()
    node.answer("x", released())
    node.answer_all(held(), "y", "z")
    node.wait(LEASE_MS // 2)
    assert not node.calls(TakeLease)


def test_unresponsive_server_does_not_count_toward_takeable_majority() -> None:
    """Its record does not open an election, even if it was unchanged for a lease."""
    node = Driver()
    node.answer_all(fresh(), "x", "y")
    node.wait(LEASE_MS // 2)
    node.miss("y")
    node.wait(LEASE_MS)
    assert not node.calls(TakeLease)


def test_half_of_the_grants_is_not_a_majority() -> None:
    """Two grants of four do not make a leader, three do."""
    names = ("x", "y", "z", "w")
    node = Driver(replace(IDENTITY, quorum=JointQuorum((names,))))
    node.answer_all(released(), "x", "y", "z")
    node.grant("x")
    node.grant("y")
    assert not node.leads()
    node.grant("z")
    assert node.leads()


def test_claim_term_exceeds_every_seen_term() -> None:
    """The highest term of any record counts, even from an instance that is not claimed."""
    seen = WALL_MS + 500
    node = Driver()
    node.answer("z", held(term=seen))
    assert node.claim().term == seen + 1


def test_claim_term_is_lower_median_of_server_clocks() -> None:
    """The second lowest of four clocks is used, so two fast clocks do not inflate the term."""
    names = ("x", "y", "z", "w")
    node = Driver(replace(IDENTITY, quorum=JointQuorum((names,))))
    for name, wall_ms in zip(names, (WALL_MS + 9000, WALL_MS, WALL_MS + 5000, WALL_MS + 1000), strict=True):
        node.answer(name, fresh(), wall_ms=wall_ms)
    node.wait(LEASE_MS)
    assert node.operations(TakeLease)[0].holder.term == WALL_MS + 1000


def test_candidate_leads_as_soon_as_majority_grants() -> None:
    """The first Q grants of one claim make the leader; the others are not waited for."""
    node = Driver()
    node.answer_all(fresh())
    node.wait(LEASE_MS)
    node.grant("z")
    assert not node.leads()
    node.grant("x")
    assert node.leads()
    assert len(node.did(LeadershipGained)) == 1


def test_grants_of_two_claims_do_not_add_up() -> None:
    """A late grant of an earlier claim has another term, so it is no vote for the current claim."""
    node = Driver()
    node.claim()
    early = node.calls(TakeLease, "x")[0]
    node.miss("x")
    node.answer_all(released(9), "x", "y")
    node.wait(LEASE_MS)
    assert len(node.calls(TakeLease, "y")) > 1, "it claimed again"
    node.grant("y")
    node.grant(early)
    assert not node.leads()


def test_timed_out_claim_is_released_on_every_server() -> None:
    """After a quarter of a lease, every instance that got the claim gets a release, whatever its outcome."""
    node = Driver()
    node.answer_all(fresh())
    node.wait(LEASE_MS)
    node.grant("x")
    node.wait(LEASE_MS // 4)
    assert [asked.instance for asked in node.calls(ReleaseLease)] == ["x", "y", "z"]
    assert node.did(LeaseClaimFailed)[0].granted == 1


def test_majority_after_claim_timeout_does_not_win() -> None:
    """A claim is over after a quarter of a lease, even if the missing grant arrives just then."""
    node = Driver()
    node.claim()
    node.grant("x")
    node.pause(LEASE_MS // 4)
    node.grant("y")
    assert not node.leads()
    assert node.calls(ReleaseLease, "y")


def test_claim_that_cannot_win_is_released_immediately() -> None:
    """Once refusals put a majority out of reach, the claim ends so that another node can win."""
    node = Driver()
    node.claim()
    node.answer(node.calls(TakeLease, "x")[0], held(9), LeaseVerdict.CHANGED)
    assert node.did(LeaseClaimFailed)
    assert [asked.instance for asked in node.calls(ReleaseLease)] == ["x", "y"]


def test_server_released_during_claim_is_included_in_the_claim() -> None:
    """A majority was enough to start. A server that is released later may vote in place of a slow one."""
    node = Driver()
    node.answer_all(held(1))
    for name in ("x", "y", "z"):
        node.notice(name, released(2, successor="a"))
    takes = node.calls(TakeLease)
    assert [asked.instance for asked in takes] == ["x", "y", "z"]
    assert len({take.holder for take in node.operations(TakeLease)}) == 1
    node.notice("z", released(3, successor="a"))
    assert len(node.calls(TakeLease)) == 3
    node.grant(takes[0])
    node.grant(takes[2])
    assert node.leads()


def test_server_released_with_term_not_below_claim_gets_no_take() -> None:
    """It would refuse. Its term counts for the next claim."""
    node = Driver()
    node.answer_all(held(1))
    node.notice("x", released(2, successor="a"))
    node.notice("y", released(2, successor="a"))
    (term,) = {take.holder.term for take in node.operations(TakeLease)}
    node.notice("z", released(2, replace(OTHER, term=term), successor="a"))
    assert not node.calls(TakeLease, "z")


def test_unresponsive_server_gets_no_take_after_publishing_release() -> None:
    """It publishes notifications but does not reply to requests."""
    node = Driver()
    node.answer_all(held(1))
    node.wait(LEASE_MS // 3)
    node.miss("z")
    for name in ("x", "y", "z"):
        node.notice(name, released(2, successor="a"))
    assert [asked.instance for asked in node.calls(TakeLease)] == ["x", "y"]


@pytest.mark.parametrize("first", [True, False], ids=["answers first", "answers last"])
def test_term_more_than_ten_years_ahead_is_rejected(*, first: bool) -> None:
    """One faulty server cannot raise the term out of reach, whatever its clock and whenever it replies."""
    far = WALL_MS + 2 * TEN_YEARS_MS
    node = Driver()
    honest = ("x", "y")
    if not first:
        node.answer_all(fresh(), *honest)
    node.answer("z", held(term=far), wall_ms=far)
    if first:
        node.answer_all(fresh(), *honest)
    node.wait(LEASE_MS)
    takes = node.calls(TakeLease)
    assert {asked.instance for asked in takes} == {"x", "y"}, "the liar does not vote"
    assert all(take.holder.term < WALL_MS + TEN_YEARS_MS for take in node.operations(TakeLease))
    assert all(asked.call.known_term < far for asked in node.asked)
