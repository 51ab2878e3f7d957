"""Classification of the outcomes of `jobs.lua`, to check that the random sequences reach each one."""

from collections.abc import Iterator
from enum import Enum, auto

from leader.election.rules.calls import LeaseState
from leader.jobs.claims.runs import (
    ClaimScheduledRun,
    ConfirmHolder,
    JobRunsRedisRequest,
    ReadRuns,
    RunOperationVerdict,
)
from leader.model.runs import MAX_STORED_RUNS, RunRecord, RunState
from tests.simulation.instance import InstanceSnapshot, ModelInstance, ScriptResult


class Outcome(Enum):
    """A result or side effect of one request."""

    READ_STORED_JOB = auto()
    READ_UNKNOWN_JOB = auto()
    HOLDER_CONFIRMED = auto()
    HOLDER_NOT_CONFIRMED = auto()
    CLAIM_GRANTED = auto()
    CLAIM_GRANTED_AFTER_BACKUP = auto()
    CLAIM_REPLACES_OWN_MISS = auto()
    CLAIM_REPLACES_NEARBY_MISS = auto()
    CLAIM_OLDER_THAN_ALL_KEPT_RUNS = auto()
    CLAIM_REPEATED = auto()
    CLAIM_REFUSED_UNCLEARED_START = auto()
    CLAIM_REFUSED_NO_LEASE_RECORD = auto()
    CLAIM_REFUSED_RECORD_FROM_BEFORE_RESTART = auto()
    CLAIM_REFUSED_LEASE_RELEASED = auto()
    CLAIM_REFUSED_OTHER_HOLDER = auto()
    REPORT_ADDS_START = auto()
    REPORT_ADDS_MISS = auto()
    REPORT_UPDATES_RUN = auto()
    REPORT_IGNORED_LOWER_RANK = auto()
    REPORT_IGNORED_MISS_NEAR_RUN = auto()
    RUN_EVICTED = auto()
    JOB_EVICTED = auto()


def classify(
    request: JobRunsRedisRequest, before: InstanceSnapshot, result: ScriptResult, model: ModelInstance
) -> Iterator[Outcome]:
    """Yield the outcomes of a call with a single request. `model` is in its state after the call."""
    operation = request.operation
    old_runs = {kept.run.nonce: kept.run for kept in before.runs.get(request.job, ())}
    [answer] = result.ticks.results
    if isinstance(operation, ReadRuns | ConfirmHolder):
        yield _classify_read(answer.verdict, has_runs=bool(old_runs))
        return

    removed = [old_runs[nonce] for nonce in old_runs.keys() - {run.nonce for run in answer.runs}]
    old_run = old_runs.get(operation.run.nonce)
    if not isinstance(operation, ClaimScheduledRun):
        yield _classify_report(operation.run, is_known=old_run is not None, is_written=bool(result.runs))
    elif answer.verdict is RunOperationVerdict.GRANTED:
        yield Outcome.CLAIM_GRANTED
        if model.records[operation.run.election].process != model.process:
            yield Outcome.CLAIM_GRANTED_AFTER_BACKUP
        if old_run is not None:
            yield Outcome.CLAIM_REPLACES_OWN_MISS
        # Below the limit on runs nothing is evicted, so the removed run was a miss of this tick.
        remaining = sum(run.election == operation.run.election for run in answer.runs)
        if removed and remaining < MAX_STORED_RUNS:
            yield Outcome.CLAIM_REPLACES_NEARBY_MISS
        farthest = [run for run in answer.runs if run.election == operation.run.election][-1]
        if remaining == MAX_STORED_RUNS and farthest.nonce == operation.run.nonce:
            yield Outcome.CLAIM_OLDER_THAN_ALL_KEPT_RUNS
    else:
        yield _classify_refusal(operation, answer.verdict, model)

    if any(run.state.is_start for run in removed):
        yield Outcome.RUN_EVICTED
    if before.runs.keys() - model.ledger.jobs.keys():
        yield Outcome.JOB_EVICTED


def _classify_read(verdict: RunOperationVerdict, *, has_runs: bool) -> Outcome:
    if verdict is RunOperationVerdict.SEEN:
        return Outcome.READ_STORED_JOB if has_runs else Outcome.READ_UNKNOWN_JOB
    return Outcome.HOLDER_CONFIRMED if verdict is RunOperationVerdict.HOLDER else Outcome.HOLDER_NOT_CONFIRMED


def _classify_report(run: RunRecord, *, is_known: bool, is_written: bool) -> Outcome:
    if is_known:
        return Outcome.REPORT_UPDATES_RUN if is_written else Outcome.REPORT_IGNORED_LOWER_RANK
    if not is_written:
        return Outcome.REPORT_IGNORED_MISS_NEAR_RUN
    return Outcome.REPORT_ADDS_MISS if run.state is RunState.MISSED else Outcome.REPORT_ADDS_START


def _classify_refusal(
    claim: ClaimScheduledRun, verdict: RunOperationVerdict, model: ModelInstance
) -> Outcome:
    if verdict is RunOperationVerdict.YOURS:
        return Outcome.CLAIM_REPEATED
    if verdict is RunOperationVerdict.STARTED:
        return Outcome.CLAIM_REFUSED_UNCLEARED_START
    record = model.standing(claim.run.election)
    if record is None:
        return Outcome.CLAIM_REFUSED_NO_LEASE_RECORD
    if record.process != model.process:
        return Outcome.CLAIM_REFUSED_RECORD_FROM_BEFORE_RESTART
    if record.state is LeaseState.RELEASED:
        return Outcome.CLAIM_REFUSED_LEASE_RELEASED
    return Outcome.CLAIM_REFUSED_OTHER_HOLDER
