"""How long a run waits for a parent whose schedule is not known yet."""

import pytest

from leader.base import clock
from leader.jobs.waiting.parents import UNKNOWN_TIMEOUT_NS, ParentWait
from leader.model.job_history import JobHistoryEntry
from leader.model.runs import RunRecord, RunState
from tests.support.fake_job_history import history_in_memory

CHILD = JobHistoryEntry.from_record(RunRecord("upload", "child", RunState.RUNNING, "a", "default", 1, 2000))


@pytest.mark.parametrize(
    ("state", "reason"), [(RunState.RUNNING, "waiting for dump"), (RunState.DONE, "dump has not succeeded")]
)
async def test_wait_for_an_unscanned_parent_times_out_unless_it_is_running(monkeypatch, state, reason):
    """The parent's success does not count, because it may be yesterday's."""
    history = history_in_memory()
    history.record(RunRecord("dump", "parent", state, "a", "default", 1, 1000), 45_000, in_crontab=True)
    wait = ParentWait(history, lambda _: None, ("upload", "default"))
    assert wait.find_obstacle(CHILD, ["dump"]).reason == "waiting for dump"
    deadline_ns = clock.now_ns() + UNKNOWN_TIMEOUT_NS
    monkeypatch.setattr(clock, "now_ns", lambda: deadline_ns)
    assert wait.find_obstacle(CHILD, ["dump"]).reason == reason
