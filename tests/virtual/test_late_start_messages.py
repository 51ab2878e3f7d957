"""The notifications about an outage whose late runs start one after another."""

import pytest

from leader.base.durations import MINUTE_MS
from tests.virtual.agent_views import TWO_NODES
from tests.virtual.job_helpers import guarded_crontab, programs, stop_services_until

JOBS = [f"job{number}" for number in range(6)]


def miss_all_runs(cluster):
    """Miss one run of each job, and return the last job. Each late run waits for the previous one."""
    *_, last = programs(cluster, **dict.fromkeys(JOBS, 100))
    lines = {job: (2 * index, "LEADER_CATCH_UP=50m") for index, job in enumerate(JOBS)}
    cluster.start(guarded_crontab(**lines), TWO_NODES, launcher=True, lease="20s")
    cluster.wait_until("01:57")
    stop_services_until(cluster, "02:12:20")
    return last


def late_starts(notification) -> list[str]:
    """Return the jobs whose late start a notification reports."""
    return [line.split()[0] for line in notification.text.splitlines() if " late on " in line]


def test_late_starts_follow_their_alarm_and_share_one_message_in_15_minutes(cluster):
    """A change of the sender neither ends nor extends the wait."""
    last = miss_all_runs(cluster)
    cluster.wait_for(lambda: last.finished, within_s=900, step_s=10)
    cluster.leader().restart_agent()
    cluster.wait_until("02:36")
    alarm, news = cluster.alerts.received
    assert [sent.summary.startswith("test: resolved") for sent in (alarm, news)] == [False, True]
    assert 15 * MINUTE_MS <= news.at_ms - alarm.at_ms < 16 * MINUTE_MS
    assert late_starts(alarm) + late_starts(news) == JOBS


@pytest.mark.stage("accident")
def test_failure_of_a_late_run_is_sent_at_once_with_the_waiting_news(cluster):
    """No later message calls that job resolved."""
    last = miss_all_runs(cluster)
    last.exit_code = 3
    cluster.wait_for(lambda: last.finished, within_s=900, step_s=10)
    cluster.wait(seconds=30)
    alarm, failure = cluster.alerts.received
    assert failure.summary.startswith("test: job5 failed")
    assert late_starts(alarm) + late_starts(failure) == JOBS
