"""Late claims in the claimer and the coordinator, and the saving of starts."""

from dataclasses import replace
from pathlib import Path

import pytest

from leader.jobs.catch_up.evidence import StartRecord
from leader.jobs.catch_up.start_file import StartRecordFile
from leader.jobs.claims.run_cache import MAX_CACHED_RUNS
from leader.jobs.claims.runs import RunOperationVerdict
from leader.jobs.claims.tick_claim import JobClaimDecision
from leader.model.gap import late_nonce_prefix
from leader.model.runs import RunState
from tests.support.fake_job_history import history_in_memory
from tests.unit.jobs.claims import fake_workers
from tests.unit.jobs.claims.claim_driver import HOLDER, NAMES, ClaimDriver, claim_request, other_run

DELAY_MS = 7_200_000
LATE = replace(claim_request(), nonce=f"{late_nonce_prefix(DELAY_MS)}mine", checked_term=HOLDER.term)
KEY = LATE.job_key


@pytest.mark.parametrize(("before_ms", "conflicts"), [(45_000, False), (44_999, True), (-86_400_000, True)])
def test_late_claim_conflicts_with_every_start_after_the_gap_before_it(
    before_ms: int, *, conflicts: bool
) -> None:
    """This includes the next day's start."""
    driver = ClaimDriver(LATE, leads=True)
    driver.confirm()
    driver.answer(NAMES, RunOperationVerdict.STARTED, other_run(RunState.DONE, before_ms=before_ms))
    assert (driver.claimer.decision is JobClaimDecision.TAKEN) == conflicts


def test_late_claim_never_clears_a_conflicting_start_that_the_cache_has_evicted() -> None:
    """The servers keep refusing the claim instead."""
    driver = ClaimDriver(LATE, leads=True)
    driver.confirm()
    older = [replace(other_run(before_ms=60_000), nonce=f"n{n}", age_ms=0) for n in range(MAX_CACHED_RUNS)]
    driver.answer(NAMES, RunOperationVerdict.STARTED, *older, other_run())
    requests = driver.pass_ms(1000)
    assert requests
    assert not any("other" in request.operation.cleared for request in requests)


def test_late_claim_stored_on_a_majority_does_not_win_after_the_leadership_has_ended() -> None:
    """A scheduled claim does, but the next leader's check may have preceded these grants."""
    driver = ClaimDriver(LATE, leads=False)
    driver.step()
    driver.answer(NAMES, RunOperationVerdict.SEEN, LATE.run(RunState.RUNNING, HOLDER.term))
    driver.pass_ms(LATE.wait_ms)
    driver.answer(NAMES, RunOperationVerdict.SEEN, LATE.run(RunState.RUNNING, HOLDER.term))
    assert driver.claimer.report(driver.now).run.state is RunState.INTERRUPTED


def test_late_claim_makes_the_servers_delete_its_miss() -> None:
    """They date runs by their call, which is hours after the miss."""
    assert ClaimDriver(LATE, leads=True).confirm()[0].operation.gap_ms == DELAY_MS + LATE.gap_ms


def test_unanswered_late_call_records_no_second_miss() -> None:
    """The miss is in the history already."""
    driver = ClaimDriver(replace(LATE, wait_ms=0), leads=False)
    driver.step()
    driver.answer(NAMES, RunOperationVerdict.SEEN)
    assert (driver.claimer.decision, driver.claimer.report(driver.now)) == (JobClaimDecision.MISSED, None)


async def test_late_call_that_would_overlap_leaves_the_miss_in_the_history() -> None:
    """A recorded skip would end the alert, although the job has not run."""
    history = history_in_memory()
    history.record(replace(other_run(before_ms=60_000), node="a"), 45_000)
    history.record_missed(KEY, LATE.tick_ms, "a")
    jobs = fake_workers.make_coordinator(history=history)
    jobs.call_listeners.append(lambda _request: pytest.fail("a late call is no evidence about cron"))
    assert (await jobs.claim(replace(LATE, overlaps=False))).decision is JobClaimDecision.OVERLAPS
    assert [run.state for run in history.get(KEY).runs] == ["missed", "running"]


async def test_start_is_on_disk_when_the_claim_is_granted(tmp_path: Path) -> None:
    """A job that is not in the file causes no write."""
    starts, request = StartRecordFile(tmp_path, "c"), fake_workers.claim_request("report")
    starts.record = StartRecord({KEY: 0})
    jobs = fake_workers.make_coordinator(saved_starts=starts)
    assert (await jobs.claim(fake_workers.claim_request("other"))).decision is JobClaimDecision.YOURS
    assert StartRecordFile(tmp_path, "c").record == StartRecord()
    assert (await jobs.claim(request)).decision is JobClaimDecision.YOURS
    assert StartRecordFile(tmp_path, "c").record.last_start_ms == {KEY: request.tick_ms}


async def test_start_that_cannot_be_saved_is_refused_and_recorded_as_interrupted(tmp_path: Path) -> None:
    """The state directory is missing."""
    history = history_in_memory()
    starts = StartRecordFile(tmp_path / "missing", "c")
    starts.record = StartRecord({KEY: 0})
    jobs = fake_workers.make_coordinator(history=history, saved_starts=starts)
    assert (await jobs.claim(fake_workers.claim_request("report"))).decision is JobClaimDecision.UNSAVED
    assert history.get(KEY).failure.state == RunState.INTERRUPTED
