"""The leader claims a run only after a majority of the Redis servers has shown it as the holder."""

from dataclasses import replace

import pytest

from leader.jobs.claims.runs import ClaimScheduledRun, ConfirmHolder, RunOperationResult, RunOperationVerdict
from leader.jobs.claims.tick_claim import JobClaimDecision, PerServerRunOperation
from leader.model.gap import LATE_NONCE_PREFIX
from leader.model.runs import RunState
from tests.unit.jobs.claims.claim_driver import HOLDER, LEASE_MS, NAMES, ClaimDriver, claim_request, other_run

CONFIRMED, REFUSED = RunOperationVerdict.HOLDER, RunOperationVerdict.NOT_HOLDER
RETRY_DELAY_MS = LEASE_MS // 30 + 1
TIMEOUT_MS = LEASE_MS // 10
LATE_REQUEST = replace(claim_request(), nonce=f"{LATE_NONCE_PREFIX}120-mine", checked_term=HOLDER.term)


def claimed_at(requests: list[PerServerRunOperation]) -> str:
    """Return the names of the servers that are sent a claim."""
    return "".join(one.instance for one in requests if isinstance(one.operation, ClaimScheduledRun))


@pytest.mark.parametrize(
    "asked",
    [claim_request(), claim_request(overlaps=False), claim_request(reruns=True), LATE_REQUEST],
    ids=["scheduled", "no-overlap", "rerun", "late"],
)
def test_leader_claims_only_after_a_majority_confirms_it(asked) -> None:
    """Until then nothing is in flight, so a hand-over need not wait."""
    driver = ClaimDriver(asked, leads=True)
    assert [request.operation for request in driver.step()] == [ConfirmHolder("default", HOLDER)] * 3
    assert driver.answer("1", CONFIRMED) == []
    assert driver.answer("2", REFUSED) == []
    assert not driver.claimer.is_in_flight
    assert claimed_at(driver.answer("3", CONFIRMED)) == "123"
    assert driver.claimer.is_in_flight


def test_slow_server_gets_the_claim_after_the_deadline_of_a_call_without_a_wait() -> None:
    """The claim needs its vote, because one of the fast servers has failed since."""
    driver = ClaimDriver(claim_request(wait_ms=0), leads=True)
    driver.step()
    assert claimed_at(driver.answer("12", CONFIRMED)) == "12"
    driver.answer("1", RunOperationVerdict.GRANTED)
    driver.time_out("2")
    assert claimed_at(driver.answer("3", CONFIRMED)) == "3"
    driver.answer("3", RunOperationVerdict.GRANTED)
    assert driver.claimer.decision is JobClaimDecision.YOURS


def test_hung_server_delays_the_start_by_only_one_timeout() -> None:
    """Its read has timed out, so the call does not wait for a claim there too."""
    driver = ClaimDriver(claim_request(), leads=True)
    driver.step()
    driver.answer("12", CONFIRMED)
    driver.answer("12", RunOperationVerdict.GRANTED)
    driver.pass_ms(TIMEOUT_MS)
    driver.time_out("3")
    assert driver.claimer.decision is JobClaimDecision.YOURS


def test_one_server_under_two_names_confirms_only_once() -> None:
    """Its claim could not win either (rule R7)."""
    driver = ClaimDriver(claim_request(), leads=True)
    driver.step()
    for name in "12":
        driver.claimer.on_reply(name, "same", RunOperationResult(CONFIRMED, ()), driver.now)
    assert driver.step() == []


@pytest.mark.parametrize(("first", "last"), [("124", "5"), ("145", "2")])
def test_joint_quorum_needs_confirmations_from_both_lists(first: str, last: str) -> None:
    """A majority of either list alone is not enough."""
    driver = ClaimDriver(claim_request(), leads=True, lists=(NAMES, ("4", "5", "6")))
    driver.step()
    assert driver.answer(first, CONFIRMED) == []
    assert claimed_at(driver.answer(last, CONFIRMED)) == "1245"


@pytest.mark.parametrize("is_reachable", [True, False], ids=["refusal", "timeout"])
def test_confirmation_ends_when_its_server_fails(*, is_reachable: bool) -> None:
    """Server 1 fails before server 2 returns, so there never is a majority."""
    driver = ClaimDriver(claim_request(), leads=True)
    driver.step()
    driver.answer("1", CONFIRMED)
    driver.time_out("23")
    driver.pass_ms(RETRY_DELAY_MS)
    if is_reachable:
        driver.answer("1", REFUSED)
    else:
        driver.time_out("1")
    assert driver.answer("2", CONFIRMED) == []


def test_confirmations_of_an_earlier_term_do_not_count() -> None:
    """That includes those that arrive in the new term."""
    driver = ClaimDriver(claim_request(), leads=True)
    driver.step()
    driver.answer("1", CONFIRMED)
    driver.holder = replace(HOLDER, term=HOLDER.term + 1)
    driver.step()
    assert driver.answer("23", CONFIRMED) == []
    assert driver.answer("1", CONFIRMED) == []


def test_new_term_is_confirmed_before_its_first_claim() -> None:
    """The earlier term had already begun to claim."""
    driver = ClaimDriver(claim_request(), leads=True)
    driver.confirm()
    driver.answer(NAMES, REFUSED)
    driver.holder = replace(HOLDER, term=HOLDER.term + 1)
    assert [request.operation for request in driver.step()] == [ConfirmHolder("default", driver.holder)] * 3


def test_rerun_is_not_claimed_if_the_majority_was_lost_during_its_wait() -> None:
    """The confirmations from the beginning of the call are outdated when the other run is interrupted."""
    driver = ClaimDriver(claim_request(reruns=True), leads=True)
    driver.step()
    assert driver.answer(NAMES, CONFIRMED, other_run()) == []
    driver.pass_ms(RETRY_DELAY_MS)
    driver.time_out("23")
    assert driver.answer("1", CONFIRMED, other_run(RunState.INTERRUPTED)) == []
    driver.pass_ms(RETRY_DELAY_MS)
    assert claimed_at(driver.answer("2", CONFIRMED, other_run(RunState.INTERRUPTED))) == "2"


@pytest.mark.parametrize("overlaps", [True, False])
def test_unconfirmed_call_is_missed_at_its_deadline(*, overlaps: bool) -> None:
    """Two servers answer heartbeats, but refuse the job script at once."""
    driver = ClaimDriver(claim_request(wait_ms=2_000, overlaps=overlaps), leads=True)
    for _ in range(2_000 // RETRY_DELAY_MS + 1):
        assert not driver.is_decided()
        assert claimed_at(driver.step() + driver.answer("1", CONFIRMED) + driver.time_out("23")) == ""
        driver.pass_ms(RETRY_DELAY_MS)
    assert driver.claimer.decision is JobClaimDecision.MISSED
    assert driver.claimer.report(driver.now).run.state is RunState.MISSED


def test_call_ends_although_requests_to_two_servers_time_out_in_turn() -> None:
    """After the deadline there is no retry, which would keep one of the requests pending at all times."""
    driver = ClaimDriver(claim_request(wait_ms=500), leads=True)
    driver.step()
    driver.answer("1", CONFIRMED)
    assert driver.pass_ms(TIMEOUT_MS) == []
    assert driver.time_out("2") == []
    assert driver.claimer.wake_at > driver.now
    driver.time_out("3")
    assert driver.claimer.decision is JobClaimDecision.MISSED


def test_unconfirmed_late_call_leaves_the_run_missed() -> None:
    """It reports nothing, so the miss and its alert remain."""
    driver = ClaimDriver(replace(LATE_REQUEST, wait_ms=0), leads=True)
    driver.step()
    driver.answer("1", CONFIRMED)
    driver.answer("23", REFUSED)
    assert (driver.claimer.decision, driver.claimer.report(driver.now)) == (JobClaimDecision.MISSED, None)
