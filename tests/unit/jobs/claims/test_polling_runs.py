"""A run whose process finds no free connection is tracked by its retries."""

from dataclasses import replace

import pytest

from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.jobs.claims.run_tracker import RECONNECT_TIMEOUT_NS, JobRunTracker
from leader.model.runs import RunRecord, RunState
from tests.unit.jobs.claims.fake_workers import NAMES, FakeJobWorker, make_coordinator

RUN = RunRecord("report", "mine", RunState.RUNNING, "a", "default", 7, 0)
LIMIT = 190


@pytest.fixture
def tracker() -> JobRunTracker:
    """Return the run tracker of a leader."""
    return make_coordinator({name: FakeJobWorker(name, answers=True) for name in NAMES}).runs


async def test_polling_run_is_interrupted_only_after_its_polls_stop(
    tracker: JobRunTracker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Meanwhile it delays no hand-over, is reported once, and a warning names the limit."""
    now, reports = clock.now_ns(), []
    tracker.run_listeners.append(lambda runs, _now: reports.extend(run.state for run in runs))
    monkeypatch.setattr(clock, "now_ns", lambda: now)
    for _ in range(20):
        tracker.on_poll(RUN, LIMIT)
        now += SECOND_NS
        tracker._check_runs()
    assert (tracker.connected_runs(), tracker.unconnected("default")) == ([RUN], set())
    assert f"limit of {LIMIT} connections" in str(tracker.connection_limit_warning())
    assert reports == [RunState.RUNNING]
    now += RECONNECT_TIMEOUT_NS
    tracker._check_runs()
    assert reports == [RunState.RUNNING, RunState.INTERRUPTED]
    assert not tracker.connection_limit_warning()


async def test_run_is_interrupted_only_after_its_delayed_report_is_gone(
    tracker: JobRunTracker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The runs of other jobs get no more time."""
    now = clock.now_ns()
    monkeypatch.setattr(clock, "now_ns", lambda: now)
    tracker.add_local(RUN, now)
    tracker.add_local(replace(RUN, job="other", nonce="other"), now)
    for _ in range(20):
        tracker.on_delayed_report(RUN.job)
        now += SECOND_NS
        tracker._check_runs()
    assert [local.run for local in tracker._local_runs.values()] == [RUN]
    now += RECONNECT_TIMEOUT_NS
    tracker._check_runs()
    assert not tracker._local_runs


async def test_warning_ends_when_the_polling_run_gets_a_connection(tracker: JobRunTracker) -> None:
    """From then on, a disconnect counts as usual."""
    tracker.on_poll(RUN, LIMIT)
    disconnect = tracker.connect(RUN)
    assert not tracker.connection_limit_warning()
    disconnect()
    assert not tracker.connected_runs()


async def test_poll_after_the_result_is_ignored(tracker: JobRunTracker) -> None:
    """The two requests use separate connections, and may be read in either order."""
    tracker.report_end(replace(RUN, state=RunState.DONE))
    tracker.on_poll(RUN, LIMIT)
    assert not tracker.local_nonces()
