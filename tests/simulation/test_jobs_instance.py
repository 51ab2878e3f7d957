"""The model of a server's run store: how it dates a claim, and which state it keeps."""

import pytest

from leader.election.rules.calls import LeaseHolder, LeaseRecord, LeaseRecordVersion, LeaseState
from leader.jobs.claims.runs import (
    ClaimScheduledRun,
    JobRunsRedisRequest,
    ReportRunOutcome,
    RunOperationVerdict,
)
from leader.model.runs import RunRecord, RunState
from tests.simulation.jobs_instance import ModelRunStore

pytestmark = pytest.mark.stage("simulation")

PROCESS, NOW_MS, GAP_MS = "one:1", 1_790_000_000_000, 45_000
HOLDER = LeaseHolder("A", "a1", 7)
RECORDS = {"default": LeaseRecord(PROCESS, LeaseRecordVersion(3, "v"), LeaseState.HELD, 7, HOLDER, 10_000)}


def run(nonce: str, age_ms: int = 0, state: RunState = RunState.RUNNING) -> RunRecord:
    """Build a run record of the given age."""
    return RunRecord("report", nonce, state, "A", "default", 7, 0, age_ms)


def claim(store: ModelRunStore, wanted: RunRecord, wall_ms: int, *, as_of_ms: int = 0) -> RunOperationVerdict:
    """Claim the run at the given time, and return the verdict."""
    call = JobRunsRedisRequest(wanted.job, ClaimScheduledRun(HOLDER, wanted, GAP_MS, ()))
    answers, _ = store.carry_out([call], PROCESS, wall_ms, RECORDS, as_of_ms=as_of_ms)
    return answers[0].verdict


def test_claim_is_dated_by_its_send_time() -> None:
    """The time spent waiting in a hung server counts towards its age."""
    store = ModelRunStore()
    assert claim(store, run("hung"), NOW_MS + 50_000, as_of_ms=NOW_MS) is RunOperationVerdict.GRANTED
    assert [kept.age_ms for kept in store.shown("report", NOW_MS + 50_000)] == [50_000]


def test_reported_exit_outranks_inferred_states() -> None:
    """The state "done" replaces "interrupted", and neither "interrupted" nor "missed" replaces "done"."""
    store = ModelRunStore()
    claim(store, run("n"), NOW_MS)
    for state in (RunState.INTERRUPTED, RunState.DONE, RunState.INTERRUPTED, RunState.MISSED):
        report = ReportRunOutcome(run("n", state=state), GAP_MS)
        store.carry_out([JobRunsRedisRequest("report", report)], PROCESS, NOW_MS, RECORDS)
    assert [kept.state for kept in store.shown("report", NOW_MS)] == [RunState.DONE]
