"""A guard's use of the scheduled time from `leader cron`."""

import os

import pytest

from leader.api.claims import JobInvocation
from leader.api.scheduler_call import DUE_VARIABLE, SchedulerCall
from leader.errors import Undecided


def test_late_call_is_dated_by_its_minute_on_both_clocks(monkeypatch):
    """Its wait then ends as early as that of a punctual call. A nested guard gets no time."""
    call = JobInvocation("", "report", "default")
    expected = call.tick_ms - 30_000, call.called_ns - 30 * 10**9
    monkeypatch.setenv(DUE_VARIABLE, str(expected[0]))
    SchedulerCall().apply_due_time(call)
    assert (call.tick_ms, call.called_ns) == expected
    assert DUE_VARIABLE not in os.environ


def test_call_over_thirty_seconds_late_is_refused(monkeypatch):
    """The container was frozen while the guard was starting."""
    call = JobInvocation("", "report", "default")
    monkeypatch.setenv(DUE_VARIABLE, str(call.tick_ms - 30_001))
    with pytest.raises(Undecided):
        SchedulerCall().apply_due_time(call)
