"""While a deploy converts a line to `leader-once`, no follower advises running a job that has just run."""

import pytest

from leader.guards import crontab_shell
from tests.virtual.agent_views import TWO_NODES

OTHER = "0 5 * * * root leader is-leader && tidy\n"
CONVERTED = "SHELL=/usr/bin/leader-once\n0 2 * * * root LEADER_JOB=report daily\n"


@pytest.fixture(autouse=True)
def no_rate_limit(monkeypatch):
    """Let every error be mailed. The time of the last mail is in a file that all tests would share."""
    monkeypatch.setattr(crontab_shell, "should_report", lambda _key: True)


def mail_after_deploy(cluster, old_line: str, leader_time: str = "") -> str:
    """Deploy to the follower, and to the leader at the given time. Return what the follower's cron mails."""
    cluster.start(OTHER + old_line, TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    for machine, time in (follower, "01:58:30"), (leader, leader_time):
        if time:
            cluster.wait_until(time)
            machine.write_crontab(OTHER)
            machine.write_crontab(CONVERTED, "once")
    cluster.wait_until("02:00:50")
    (call,) = follower.cron.jobs
    return call.stderr.getvalue()


@pytest.mark.parametrize("leader_time", ["", "02:00:10"], ids=["leader later", "leader during the wait"])
@pytest.mark.parametrize(
    "command",
    [
        "leader is-leader && daily",
        "sleep 1; leader is-leader && daily",
        "leader once old-report -- daily",
    ],
)
def test_follower_with_the_converted_line_sends_no_mail(cluster, command, leader_time):
    """The leader runs the job once, under its old name."""
    assert mail_after_deploy(cluster, f"0 2 * * * root {command}\n", leader_time) == ""
    cluster.wait_until("02:04")
    assert cluster.job("daily").minutes == ["02:00"]
    cluster.alerts.expect()


@pytest.mark.parametrize("old_line", ["", "0 3 * * * root leader is-leader && daily\n"])
def test_follower_mails_if_the_leader_has_no_line_for_that_run(cluster, old_line):
    """The job is new, or has another schedule there, so it has not run."""
    assert "no node has started this job" in mail_after_deploy(cluster, old_line)
