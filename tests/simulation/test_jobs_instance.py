"""The model of a server's run store: which runs it keeps, and which claims it refuses."""

from leader.claims.runs import (
    ClaimScheduledRun,
    ClaimTableLimit,
    JobRunsRedisRequest,
    ReadRuns,
    ReportRunOutcome,
    RunOperationVerdict,
)
from leader.election.rules.calls import LeaseHolder, LeaseRecord, LeaseRecordVersion, LeaseState
from leader.model.runs import MAX_STORED_RUNS, RunRecord, RunState
from tests.simulation.jobs_instance import ModelRunStore

PROCESS, NOW_MS, GAP_MS = "one:1", 1_790_000_000_000, 45_000
HOLDER = LeaseHolder("A", "a1", 7)
RECORDS = {"default": LeaseRecord(PROCESS, LeaseRecordVersion(3, "v"), LeaseState.HELD, 7, HOLDER, 10_000)}


def run(nonce: str, age_ms: int = 0, state: RunState = RunState.RUNNING, job: str = "report") -> RunRecord:
    """Build a run record of the given age."""
    return RunRecord(job, nonce, state, "A", "default", 7, 0, age_ms)


def claim(
    store: ModelRunStore, wanted: RunRecord, wall_ms: int, *judged: str, as_of_ms: int = 0
) -> RunOperationVerdict:
    """Claim the run at the given time, listing the judged starts, and return the verdict."""
    call = JobRunsRedisRequest(wanted.job, ClaimScheduledRun(HOLDER, wanted, GAP_MS, judged))
    answers, _ = store.carry_out([call], PROCESS, wall_ms, RECORDS, as_of_ms=as_of_ms)
    return answers[0].verdict


def test_claim_is_dated_by_its_send_time() -> None:
    """The time spent waiting in a hung server counts towards its age."""
    store = ModelRunStore()
    assert claim(store, run("hung"), NOW_MS + 50_000, as_of_ms=NOW_MS) is RunOperationVerdict.GRANTED
    assert [kept.age_ms for kept in store.shown("report", NOW_MS + 50_000)] == [50_000]


def test_new_run_is_kept_after_the_clock_is_set_back() -> None:
    """Runs that are now dated in the future must not evict a claim that was just granted."""
    store = ModelRunStore()
    ticks = [f"tick {number}" for number in range(MAX_STORED_RUNS)]
    for number, tick in enumerate(ticks):
        assert claim(store, run(tick), NOW_MS + number * 60_000, *ticks) is RunOperationVerdict.GRANTED
    hours_ago = NOW_MS - 2 * 3600 * 1000
    assert claim(store, run("first"), hours_ago, *ticks) is RunOperationVerdict.GRANTED
    assert claim(store, run("first"), hours_ago) is RunOperationVerdict.YOURS
    assert claim(store, run("second"), hours_ago + 8000, *ticks) is RunOperationVerdict.STARTED


def test_new_job_is_kept_after_the_clock_is_set_back() -> None:
    """The job whose newest start is farthest from now, in either direction, is evicted."""
    store = ModelRunStore(ClaimTableLimit(max_jobs=2, kept_jobs=2))
    for job, wall_ms in (("future", NOW_MS + 3_600_000), ("new", NOW_MS), ("newest", NOW_MS + 1)):
        claim(store, run("n", job=job), wall_ms)
    assert [run.job for run in store.shown("", NOW_MS)] == ["new", "newest"]


def test_least_recently_started_job_is_evicted() -> None:
    """This limits the number of stored jobs. A read with an empty job name returns them all."""
    store = ModelRunStore(ClaimTableLimit(max_jobs=2, kept_jobs=2))
    for number, job in enumerate(("old", "new", "newest")):
        claim(store, run("n", job=job), NOW_MS + number)
    answers, _ = store.carry_out([JobRunsRedisRequest("", ReadRuns())], PROCESS, NOW_MS, RECORDS)
    assert [run.job for run in answers[0].runs] == ["new", "newest"]


def test_reported_exit_outranks_inferred_states() -> None:
    """The state "done" replaces "interrupted", and neither "interrupted" nor "missed" replaces "done"."""
    store = ModelRunStore()
    claim(store, run("n"), NOW_MS)
    for state in (RunState.INTERRUPTED, RunState.DONE, RunState.INTERRUPTED, RunState.MISSED):
        report = ReportRunOutcome(run("n", state=state), GAP_MS)
        store.carry_out([JobRunsRedisRequest("report", report)], PROCESS, NOW_MS, RECORDS)
    assert [kept.state for kept in store.shown("report", NOW_MS)] == [RunState.DONE]
