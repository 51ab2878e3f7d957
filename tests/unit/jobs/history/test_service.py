"""`leader job clear`, `logs` and `stop`, on an agent that is not connected."""

import os
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base import clock
from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.http_server.peers import PeerCredentials
from leader.jobs.history.service import JobManagementService
from leader.model.gap import DEFAULT_GAP_MS
from leader.model.run_details import RunTicket
from leader.model.runs import RunRecord, RunState
from tests.unit.agent.offline_agent import offline_agent

KEY = "backup", "default"
PEER = PeerCredentials(pid=os.getpid(), uid=os.getuid(), gid=os.getgid(), groups=frozenset())


@pytest.fixture
async def service(tmp_path: Path) -> AsyncIterator[JobManagementService]:
    """Provide the service of an agent that keeps job output."""
    with offline_agent(tmp_path, jobs={"keep_output": True}) as agent:
        yield agent.job_service


def record(service: JobManagementService, state: str, minutes_ago: int) -> RunRecord:
    """Add a run of the job to the history, and return it."""
    tick_ms = clock.wall_ms() - minutes_ago * MINUTE_MS
    run = RunRecord(KEY[0], f"run-{minutes_ago}", RunState(state), "a", KEY[1], 1, tick_ms)
    service.history.record(run, DEFAULT_GAP_MS)
    return run


@pytest.mark.parametrize(
    ("runs", "is_clearable"),
    [
        ({"failed": 90}, True),
        ({"missed": 9, "done": 5}, True),
        ({"interrupted": 9, "done": 5}, True),
        ({"missed": 11, "done": 5}, False),
        ({"failed": 10, "done": 5}, False),
        ({"running": 10}, False),
        ({"running": 25 * 60}, True),
    ],
)
async def test_clear_changes_a_failure_or_a_warning_about_lost_runs_once(
    service: JobManagementService, runs: dict[str, int], *, is_clearable: bool
) -> None:
    """The warning lasts for ten minutes, even if the job has succeeded since."""
    for state, minutes_ago in runs.items():
        record(service, state, minutes_ago)
    assert service.is_clearable(*service.jobs_named(KEY[0])) == is_clearable
    service.history.update(service.history.get(KEY).with_clear(clock.wall_ms()))
    assert not service.is_clearable(*service.jobs_named(KEY[0]))


async def test_run_within_its_usual_wait_has_nothing_to_clear(
    service: JobManagementService, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The last success waited for 30 hours, so a run is not slow after 25."""
    monkeypatch.setattr(service.history.tickets, "get", lambda _key, _run: RunTicket(waited_ms=30 * HOUR_MS))
    success = RunRecord(KEY[0], "done", RunState.DONE, "a", KEY[1], 1, clock.wall_ms() - 3 * DAY_MS)
    success = replace(success, duration_ms=30 * HOUR_MS + MINUTE_MS)
    service.run_control.record_result_details(success, "", 0)
    service.history.record(success, DEFAULT_GAP_MS)
    record(service, "running", 25 * 60)
    assert not service.is_clearable(*service.jobs_named(KEY[0]))


async def test_run_with_an_unkillable_process_can_be_cleared(service: JobManagementService) -> None:
    """It is reported as stuck, although no run was skipped."""
    service.run_control.record_survivor(KEY, record(service, "running", 10).nonce)
    assert service.is_clearable(*service.jobs_named(KEY[0]))


@pytest.mark.parametrize(("later", "is_last"), [("missed", True), ("failed", False), ("interrupted", False)])
async def test_only_a_started_run_counts_as_a_later_failure_without_output(
    service: JobManagementService, later: str, *, is_last: bool
) -> None:
    """A missed run has no output that could be lacking."""
    service.store_output(record(service, "failed", 10), b"disk full", PEER, truncated=False)
    record(service, later, 5)
    assert service.output(service.jobs_named(KEY[0]), PEER).is_last_failure == is_last


async def test_stop_reaches_only_the_run_of_the_chosen_election(service, monkeypatch) -> None:
    """It works without a Redis server for this node's own runs, but with a warning."""
    monkeypatch.setattr("leader.records.store.WRITE_TIMEOUT_S", 0)
    chosen = record(service, "running", 10)
    namesake = replace(chosen, election="other", nonce="namesake")
    service.history.record(namesake, DEFAULT_GAP_MS)
    jobs = [job for job in service.jobs_named(KEY[0]) if job.election == chosen.election]
    (stopped,), warning = await service.stop(jobs, PEER)
    assert (stopped.id, "no majority" in warning) == (chosen.nonce, True)
    assert [run for run in (chosen, namesake) if service.run_control.is_stop_requested(run)] == [chosen]
