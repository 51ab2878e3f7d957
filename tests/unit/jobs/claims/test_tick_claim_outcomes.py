"""Which grants and starts count for a call, and what it reports if it does not start its job."""

from dataclasses import replace

import pytest

from leader.jobs.claims.run_cache import MAX_CACHED_RUNS
from leader.jobs.claims.runs import RunOperationVerdict
from leader.jobs.claims.tick_claim import JobClaimDecision
from leader.model.gap import late_nonce_prefix
from leader.model.runs import RunState
from tests.unit.jobs.claims.claim_driver import HOLDER, NAMES, ClaimDriver, claim_request, other_run

SEEN, GRANTED, STARTED = RunOperationVerdict.SEEN, RunOperationVerdict.GRANTED, RunOperationVerdict.STARTED
LATE_CALL = replace(claim_request(), nonce=f"{late_nonce_prefix(120_000)}mine", checked_term=HOLDER.term)


def claiming(request=None) -> ClaimDriver:
    """Return a call on the leader, which has sent its claims to all servers."""
    driver = ClaimDriver(request or claim_request(), leads=True)
    driver.confirm()
    return driver


def reported_state(driver: ClaimDriver) -> RunState | None:
    """Return the state that the call would report now."""
    report = driver.claimer.report(driver.now)
    return report and report.run.state


# Grants.


def test_grants_of_an_earlier_term_do_not_count() -> None:
    """Another leader may have claimed in between, so all servers are asked again."""
    driver = claiming()
    driver.answer("12", GRANTED)
    driver.holder = replace(HOLDER, term=HOLDER.term + 1)
    assert [request.instance for request in driver.time_out("3")] == list(NAMES)


def test_grants_that_arrive_after_the_leadership_has_ended_do_not_win() -> None:
    """No server answers the read that could confirm them."""
    driver = claiming()
    driver.holder, driver.answering = None, frozenset()
    driver.step()
    driver.answer(NAMES, GRANTED)
    assert not driver.is_decided()


# Starts.


@pytest.mark.parametrize(
    ("nonce", "state", "decision"),
    [
        ("other", RunState.INTERRUPTED, JobClaimDecision.YOURS),
        ("other", RunState.RUNNING, JobClaimDecision.YOURS),
        ("other", RunState.DONE, JobClaimDecision.TAKEN),
        ("third", RunState.INTERRUPTED, JobClaimDecision.TAKEN),
    ],
)
def test_rerun_passes_over_only_its_own_run_without_a_result(nonce, state, decision) -> None:
    """A server may still show the interrupted run as running (R11)."""
    driver = claiming(replace(LATE_CALL, has_rerun=True, repeated_nonce="other"))
    driver.answer(NAMES, GRANTED, replace(other_run(state), nonce=nonce))
    assert driver.claimer.decision is decision


@pytest.mark.parametrize(("call", "is_cleared"), [(claim_request(), True), (LATE_CALL, False)])
def test_later_start_that_the_cache_has_evicted_blocks_only_a_late_call(call, is_cleared) -> None:
    """For a scheduled call, it is a start of long ago by a node whose clock was ahead."""
    driver = claiming(call)
    newer = [replace(other_run(before_ms=60_000), nonce=str(n), age_ms=0) for n in range(MAX_CACHED_RUNS)]
    requests = driver.answer("1", STARTED, *newer, other_run(before_ms=-60_000)) or driver.pass_ms(1000)
    assert ("other" in requests[0].operation.cleared) is is_cleared


# Reports.


def test_open_or_won_claim_reports_nothing() -> None:
    """An abandoned call is repeated by its guard, and a started run reports for itself."""
    driver = claiming()
    driver.answer("1", GRANTED)
    assert reported_state(driver) is None
    driver.answer("23", GRANTED)
    assert (driver.claimer.decision, reported_state(driver)) == (JobClaimDecision.YOURS, None)


@pytest.mark.parametrize(
    ("cached", "by_hand", "state"),
    [
        (RunState.RUNNING, False, RunState.INTERRUPTED),
        (RunState.RUNNING, True, RunState.INTERRUPTED),
        (RunState.MISSED, False, RunState.MISSED),
        (RunState.MISSED, True, None),
    ],
)
def test_unstarted_call_reports_its_earlier_claim_or_else_its_miss(cached, by_hand, state) -> None:
    """Only the cache knows the earlier attempt. A user at a terminal sees a miss without a report."""
    driver = ClaimDriver(replace(claim_request(wait_ms=0), by_hand=by_hand), leads=False)
    driver.notice(claim_request().run(cached))
    driver.answer(NAMES, SEEN)
    assert (driver.claimer.decision, reported_state(driver)) == (JobClaimDecision.MISSED, state)


def test_claim_is_interrupted_if_the_rival_with_a_majority_has_given_way_too() -> None:
    """Neither call has started the job."""
    driver = claiming()
    driver.answer("1", GRANTED)
    driver.answer("23", STARTED, other_run())
    driver.notice(other_run(RunState.TAKEN))
    assert reported_state(driver) is RunState.INTERRUPTED


@pytest.mark.parametrize(
    ("decision", "runs"),
    [(JobClaimDecision.TAKEN, ()), (JobClaimDecision.UNSAVED, (other_run(RunState.DONE),))],
)
def test_rejected_claim_is_interrupted_unless_another_start_was_the_reason(decision, runs) -> None:
    """Only a start that the servers show, and to which this call has given way, makes it harmless."""
    driver = claiming()
    driver.answer(NAMES, GRANTED, *runs)
    driver.claimer.reject(decision)
    assert reported_state(driver) is RunState.INTERRUPTED


@pytest.mark.parametrize(
    ("before_ms", "is_taken"), [(180_001, False), (180_000, True), (60_000, True), (-60_000, False)]
)
def test_overdue_call_is_taken_by_any_start_since_its_line_was_due(before_ms, is_taken):
    """A stalled cron makes the call three minutes late. Node b's start is outside the gap in each case."""
    request = claim_request()
    driver = ClaimDriver(replace(request, overdue_since_ms=request.tick_ms - 180_000), leads=False)
    driver.step()
    driver.pass_ms(max(0, -before_ms))  # a later start cannot be seen before its time
    driver.answer(NAMES, SEEN, other_run(RunState.DONE, before_ms=before_ms))
    assert (driver.claimer.decision is JobClaimDecision.TAKEN) is is_taken


def test_claim_is_in_flight_from_its_first_grant_until_its_decision():
    """The other servers have timed out, so no request is pending. A hand-over must still wait."""
    driver = claiming()
    driver.answer("1", GRANTED)
    driver.time_out("23")
    assert driver.claimer.is_in_flight
    driver.pass_ms(1000)
    driver.answer("23", GRANTED)
    assert (driver.claimer.decision, driver.claimer.is_in_flight) == (JobClaimDecision.YOURS, False)


def test_rejected_call_keeps_its_decision_and_sends_nothing():
    """The coordinator takes a step after each veto."""
    driver = ClaimDriver(claim_request(), leads=True)
    driver.claimer.reject(JobClaimDecision.DISABLED)
    assert (driver.step(), driver.claimer.decision) == ([], JobClaimDecision.DISABLED)
