"""A job's longest success, without its waits."""

import pytest

from leader.jobs.history.run_control import JobRunControl
from leader.model.job_history import JobHistory
from leader.model.run_details import RunTicket
from leader.model.runs import RunRecord, RunState
from tests.support.fake_job_history import InMemoryRecords, history_in_memory


@pytest.mark.parametrize(
    ("older", "newer", "longest_ms"),
    [
        pytest.param([(900, 10)], [], 910, id="no record"),
        pytest.param([], [(1, 30), (900, 10)], 30, id="one long wait"),
        pytest.param([], [(0, 500), (900, 10)], 500, id="lock added"),
        pytest.param([], [(900, 10), (0, 50)], 50, id="lock removed"),
        pytest.param([(900, 10), (1, 20)], [(1, 10)], 20, id="wait before the upgrade"),
    ],
)
async def test_longest_success_leaves_out_waits(monkeypatch, older, newer, longest_ms):
    """Each run is a wait and a command's duration. Version 0.7 has recorded the `older` ones."""
    history, runs = history_in_memory(), [*older, *newer]
    monkeypatch.setattr(
        history.tickets, "get", lambda _key, run: RunTicket(waited_ms=runs[int(run.nonce)][0])
    )
    control = JobRunControl(history, InMemoryRecords())
    for index, times_ms in enumerate(runs):
        run = RunRecord(
            "sync", str(index), RunState.DONE, "a", "default", 1, 60_000 * (index + 1), 0, sum(times_ms)
        )
        if index >= len(older):
            control.record_result_details(run, "", 0)
        history.record(run, 45_000)
    assert control.durations.without_waits(history.get(("sync", "default"))).longest_success_ms == longest_ms


async def test_failed_run_does_not_count_as_a_success(monkeypatch):
    """Its short command would make every later run seem slow."""
    history, key = history_in_memory(), ("sync", "default")
    monkeypatch.setattr(history.tickets, "get", lambda _key, _run: RunTicket(waited_ms=900))
    control = JobRunControl(history, InMemoryRecords())
    control.record_result_details(
        RunRecord("sync", "n", RunState.FAILED, "a", "default", 1, 0, 0, 910), "", 0
    )
    assert control.durations.without_waits(JobHistory(key, longest_success_ms=500)).longest_success_ms == 500
