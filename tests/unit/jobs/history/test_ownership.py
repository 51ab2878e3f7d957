"""Who owns a job, a disable and a run. `integration/test_job_owners.py` uses real users."""

from dataclasses import replace

import pytest

from leader.api.job_settings import RERUN, JobSettings
from leader.base import clock
from leader.base.steps import run_at_once
from leader.jobs.history.disables import DisabledJobs
from leader.jobs.history.ownership import (
    MAX_OWNER_DISABLES,
    MIN_PRUNED_RUNS,
    LocalRunOwners,
    require_own_disable,
    require_own_jobs,
)
from leader.jobs.history.run_control import JobRunControl
from leader.model.job_history import JobHistoryEntry
from leader.model.job_status import ALL_JOBS_MARK, JobCrontabLineView, JobDisableRecord, JobStatus
from leader.model.runs import RunRecord, RunState
from tests.support.fake_job_history import InMemoryRecords, history_in_memory
from tests.virtual.harness.mutants import matches_source, mutated

KEY = "report", "default"
RUN = RunRecord(KEY[0], "first", RunState.RUNNING, "a", KEY[1], 1, 1000)
ENTRY = JobHistoryEntry.from_record(RUN)
ROOT, ANN = 0, 1000


def job_of(*users: str) -> JobStatus:
    """Return a job with one line of each user."""
    line = JobCrontabLineView("f", 1, "", "once", "@daily", "UTC", may_claim=True, next_run_ms=None, nodes=())
    return JobStatus(*KEY, lines=tuple(replace(line, user=user) for user in users))


@pytest.mark.parametrize("users", [(), ("root",), ("ann", "root")])
def test_job_is_owned_only_if_it_has_lines_and_all_are_the_users(users):
    """Each election's job of that name counts."""
    require_own_jobs([job_of("ann", "ann")], "ann")
    with pytest.raises(PermissionError):
        require_own_jobs([job_of("ann"), job_of(*users)], "ann")


def test_owner_cannot_fill_the_table_of_disables():
    """They can still end the disables that they have."""
    disabled = DisabledJobs(InMemoryRecords())
    for number in range(MAX_OWNER_DISABLES):
        key = f"job-{number}", "default"
        require_own_disable(disabled, key, "ann", 0)
        disabled.put(key, JobDisableRecord(0, None, "", "ann", "a"), 0)
    require_own_disable(disabled, key, "ann", 0)
    with pytest.raises(PermissionError, match="already have"):
        require_own_disable(disabled, KEY, "ann", 0)


@pytest.mark.parametrize(
    ("clients", "is_owner"),
    [
        ([(ANN, "claim"), (ANN, "connect"), (ANN, "claim")], True),
        ([], False),
        ([(ANN, "connect")], False),
        ([(ROOT, "claim")], False),
        ([(ROOT, "claim"), (ANN, "claim")], False),
        ([(ROOT, "connect"), (ANN, "claim")], False),
        ([(ANN, "claim"), (ROOT, "connect"), (ANN, "claim")], False),
    ],
)
async def test_run_is_owned_only_if_one_user_made_all_claims_and_connections(clients, is_owner):
    """A connection comes first if the agent has restarted. An owner's request reaches no other node."""
    control = JobRunControl(history_in_memory(), InMemoryRecords())
    for uid, request in clients:
        control.note_client(KEY, RUN.nonce, uid, is_claim=request == "claim")
    assert control.stop_own_run(KEY, ENTRY, ANN) == control.is_stop_requested(RUN) == is_owner
    assert not control.stop_requests


def guards_reached_by_owners_stop() -> list[tuple[str, str]]:
    """Stop Ann's run, whose ID two other guards use too. Return each event with the guard that got it."""
    control, events = JobRunControl(history_in_memory(), InMemoryRecords()), []

    def connect(guard: str, run: RunRecord) -> None:
        control.subscribe(run, lambda message: events.append((guard, message["event"])))

    control.note_client(KEY, RUN.nonce, ANN, is_claim=True)
    connect("own", RUN)
    connect("other job", replace(RUN, job="other"))
    assert control.stop_own_run(KEY, ENTRY, ANN)
    control.note_client(KEY, RUN.nonce, ROOT, is_claim=False)
    connect("root", RUN)
    return events


async def test_owners_stop_reaches_its_guard_and_no_other_with_the_same_run_id():
    """One other guard runs another job, and one connects later as root."""
    assert guards_reached_by_owners_stop() == [("own", "stop")]


UNSENT_STOP = "leader/jobs/history/run_control.py", "self._send((key, run.nonce), STOP_EVENT)", "pass"


@pytest.mark.stage("mutants")
async def test_owners_stop_check_detects_a_mutant_that_tells_no_guard():
    """The mutant still accepts the request."""
    with mutated(*UNSENT_STOP):
        assert guards_reached_by_owners_stop() == []


def test_mutation_still_matches_the_source():
    """It must follow a rename."""
    assert matches_source(*UNSENT_STOP)


@pytest.mark.parametrize("is_stopped", [False, True])
async def test_run_that_its_owner_stopped_is_not_repeated(is_stopped):
    """Its machine dies before the guard reports the stop."""
    history, run = history_in_memory(), replace(RUN, tick_ms=clock.wall_ms())
    control = JobRunControl(history, InMemoryRecords())
    history.record(run)
    control.note_client(KEY, run.nonce, ANN, is_claim=True)
    control.open_ticket(run, JobSettings({RERUN: 60_000}), is_waiting=False)
    if is_stopped:
        control.stop_own_run(KEY, ENTRY, ANN)
    history.interrupt(KEY, run.nonce, 0)
    assert (history.repeatable_run(KEY) is None) == is_stopped


def test_only_ended_runs_are_forgotten():
    """The memory does not grow with the number of runs."""
    runs = [(KEY, f"run-{number}") for number in range(2 * MIN_PRUNED_RUNS)]
    owners = LocalRunOwners(lambda run: run == runs[0])
    for run in runs:
        owners.note_client(run, ANN, is_claim=True)
    assert [owners.request_stop(run, ANN) for run in runs[:2]] == [True, False]


def test_owner_cannot_end_their_own_disable_while_all_jobs_are_disabled():
    """That would also exempt the job from root's switch."""
    disabled = DisabledJobs(InMemoryRecords())
    disabled.put(KEY, JobDisableRecord(0, None, "", "ann", "a"), 0)
    run_at_once(disabled.disable_all(JobDisableRecord(1, None, "", "root" + ALL_JOBS_MARK, "a")))
    with pytest.raises(PermissionError, match="report was disabled by root"):
        require_own_disable(disabled, KEY, "ann", 2)
