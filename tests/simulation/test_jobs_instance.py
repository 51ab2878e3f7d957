"""Which runs an instance keeps, as the model has it, and what stands in the way of a claim."""

from dataclasses import replace

from leader.claims.runs import (
    MAX_STORED_RUNS,
    ClaimScheduledRun,
    JobRunsRedisRequest,
    ReadRuns,
    ReportRunOutcome,
    RunOperationVerdict,
    RunRecord,
    RunState,
)
from leader.election.rules.calls import LeaseHolder, LeaseRecord, LeaseRecordVersion, LeaseState
from tests.simulation.jobs_instance import ModelRunStore

PROCESS, NOW_MS, GAP_MS = "one:1", 1_790_000_000_000, 45_000
HOLDER = LeaseHolder("A", "a1", 7)
RECORDS = {"default": LeaseRecord(PROCESS, LeaseRecordVersion(3, "v"), LeaseState.HELD, 7, HOLDER, 10_000)}


def run(nonce: str, age_ms: int = 0, state: RunState = RunState.RUNNING, job: str = "report") -> RunRecord:
    """A run that was called so long ago."""
    return RunRecord(job, nonce, state, "A", "default", 7, 0, age_ms)


def claim(
    ledger: ModelRunStore, wanted: RunRecord, wall_ms: int, *judged: str, as_of_ms: int = 0
) -> RunOperationVerdict:
    """The verdict on a claim of it at that time, which names these starts."""
    call = JobRunsRedisRequest(wanted.job, ClaimScheduledRun(HOLDER, wanted, GAP_MS, judged))
    answers, _ = ledger.carry_out([call], PROCESS, wall_ms, RECORDS, as_of_ms=as_of_ms)
    return answers[0].verdict


def test_a_claim_that_does_not_name_every_start_is_refused() -> None:
    """However old the start is by this clock: who claims has to judge it."""
    ledger = ModelRunStore()
    assert claim(ledger, run("first"), NOW_MS) is RunOperationVerdict.GRANTED
    assert claim(ledger, run("second"), NOW_MS + 10 * GAP_MS) is RunOperationVerdict.STARTED
    assert claim(ledger, run("second"), NOW_MS + 10 * GAP_MS, "first") is RunOperationVerdict.GRANTED
    assert claim(ledger, run("third"), NOW_MS + 20 * GAP_MS, "first") is RunOperationVerdict.STARTED


def test_a_job_of_that_name_in_another_election_is_another_job() -> None:
    """Its starts need no judgement, and push out no others."""
    ledger = ModelRunStore()
    other = [replace(run(f"theirs {n}"), election="reports") for n in range(2 * MAX_STORED_RUNS)]
    assert claim(ledger, run("ours"), NOW_MS - 1) is RunOperationVerdict.GRANTED
    for theirs in other:
        ledger.carry_out(
            [JobRunsRedisRequest("report", ReportRunOutcome(theirs, GAP_MS))], PROCESS, NOW_MS, RECORDS
        )
    assert claim(ledger, run("next"), NOW_MS, "ours") is RunOperationVerdict.GRANTED
    assert len(ledger.shown("report", NOW_MS)) == MAX_STORED_RUNS + 2


def test_a_claim_is_of_the_moment_at_which_it_was_sent() -> None:
    """However long it waited in a server that hung."""
    ledger = ModelRunStore()
    assert claim(ledger, run("hung"), NOW_MS + 50_000, as_of_ms=NOW_MS) is RunOperationVerdict.GRANTED
    assert [kept.age_ms for kept in ledger.shown("report", NOW_MS + 50_000)] == [50_000]


def test_a_clock_that_was_set_back_does_not_lose_what_is_new() -> None:
    """Runs from what is now the future must not push out a claim in the moment it is granted."""
    ledger = ModelRunStore()
    ticks = [f"tick {number}" for number in range(MAX_STORED_RUNS)]
    for number, tick in enumerate(ticks):
        assert claim(ledger, run(tick), NOW_MS + number * 60_000, *ticks) is RunOperationVerdict.GRANTED
    hours_ago = NOW_MS - 2 * 3600 * 1000
    assert claim(ledger, run("first"), hours_ago, *ticks) is RunOperationVerdict.GRANTED
    assert claim(ledger, run("first"), hours_ago) is RunOperationVerdict.YOURS
    assert claim(ledger, run("second"), hours_ago + 8000, *ticks) is RunOperationVerdict.STARTED


def test_no_job_that_is_new_makes_room_when_a_clock_was_set_back() -> None:
    """The one whose newest start is farthest from now goes, in either direction."""
    ledger = ModelRunStore(most_jobs=2)
    for job, wall_ms in (("future", NOW_MS + 3_600_000), ("new", NOW_MS), ("newest", NOW_MS + 1)):
        claim(ledger, run("n", job=job), wall_ms)
    assert [run.job for run in ledger.shown("", NOW_MS)] == ["new", "newest"]


def test_a_job_that_was_not_started_for_longest_makes_room() -> None:
    """So that nobody fills an instance with names of jobs; a look at no job shows them all."""
    ledger = ModelRunStore(most_jobs=2)
    for number, job in enumerate(("old", "new", "newest")):
        claim(ledger, run("n", job=job), NOW_MS + number)
    answers, _ = ledger.carry_out([JobRunsRedisRequest("", ReadRuns())], PROCESS, NOW_MS, RECORDS)
    assert [run.job for run in answers[0].runs] == ["new", "newest"]


def test_an_end_outweighs_what_was_supposed() -> None:
    """A run that was held to be interrupted and told of its end has ended; not the other way round."""
    ledger = ModelRunStore()
    claim(ledger, run("n"), NOW_MS)
    for state in (RunState.INTERRUPTED, RunState.DONE, RunState.INTERRUPTED, RunState.MISSED):
        report = ReportRunOutcome(run("n", state=state), GAP_MS)
        ledger.carry_out([JobRunsRedisRequest("report", report)], PROCESS, NOW_MS, RECORDS)
    assert [kept.state for kept in ledger.shown("report", NOW_MS)] == [RunState.DONE]
