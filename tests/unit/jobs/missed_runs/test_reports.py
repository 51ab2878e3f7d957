"""The event about a run that no node called."""

import logging

from leader.base.event_bus import AgentEventBus
from leader.jobs.missed_runs.reports import publish_missed_run
from tests.unit.jobs.missed_runs.states import DUE_MS, PAY


def test_missed_run_is_a_warning_with_its_job_and_due_time(caplog):
    """The event comes at least two minutes after that time."""
    events = AgentEventBus("a")
    publish_missed_run(events, PAY.job_key, DUE_MS)
    (event,) = events.recent
    assert (event["event"], event["job"], event["election"]) == ("job-missed", "pay", "default")
    assert event["due"].startswith("2024-10-04T02:00:00")
    assert [record.levelno for record in caplog.records] == [logging.WARNING]
