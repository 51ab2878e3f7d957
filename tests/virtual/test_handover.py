"""A planned hand-over waits from 3 s before to 10 s after an `is-leader` line is due, here at 02:02."""

import signal

import pytest

from tests.virtual.failover import leaders, start_ranked
from tests.virtual.test_lost_runs import CRONTAB, assert_run_starts_on_a_without_report, start

WINDOW_END = "02:02:10"


@pytest.mark.parametrize("command", ["leader step-down", "leader step-down --drain"])
def test_step_down_waits_for_the_due_line(cluster, command):
    """The hand-over confirms the minute, so the old leader's cron can then be stopped for maintenance."""
    a, b = start(cluster)
    cluster.wait_until("02:01:57.5")
    assert "/etc/cron.d/jobs:1 is due now" in a.output_of(command)
    assert WINDOW_END <= cluster.time <= "02:02:11"
    a.cron.stop()
    assert_run_starts_on_a_without_report(cluster)
    assert leaders(b) == "a b"


def test_stop_waits_for_the_due_line(cluster):
    """The successor continues from the confirmed minute."""
    a, b = start(cluster)
    cluster.wait_until("02:01:57.5")
    a.stop_agent()
    assert WINDOW_END <= cluster.time <= "02:02:11"
    assert_run_starts_on_a_without_report(cluster)
    assert b.leads()


def test_reload_waits_for_the_due_line(cluster):
    """The leader confirms the minute before it reloads, so a later successor has nothing to report either."""
    a, b = start(cluster)
    cluster.wait_until("02:01:59.9")
    a.reload_agent()
    assert cluster.time >= WINDOW_END
    cluster.wait_for(a.leads, within_s=2)
    a.stop_agent()
    assert_run_starts_on_a_without_report(cluster)
    assert leaders(b) == "a b"


def test_preemption_waits_for_the_due_line(cluster):
    """The preferred node becomes eligible just before the window opens."""
    election = 'preempt = true\npreempt_delay = "1s"'
    preferred, _ = start_ranked(cluster, dict.fromkeys("ba", CRONTAB), election=election)
    preferred.output_of("leader pause")
    cluster.wait_until("02:01:56")
    preferred.output_of("leader resume")
    cluster.wait_for(preferred.leads, step_s=0.5)
    assert WINDOW_END <= cluster.time <= "02:02:15"
    assert_run_starts_on_a_without_report(cluster)


INTERRUPTIONS = {
    "pause": lambda machine: machine.output_of("leader pause"),
    "force": lambda machine: machine.output_of("leader step-down --force"),
    "timeout": lambda machine: machine.output_of("leader step-down --timeout 0s"),
    "cron stops": lambda machine: machine.cron.stop(),
}


@pytest.mark.parametrize("interruption", INTERRUPTIONS)
def test_wait_of_a_stopping_agent_can_be_interrupted(cluster, interruption):
    """The agent is gone before the window closes."""
    a, _ = start(cluster)
    cluster.wait_until("02:01:57.1")
    a.agent.signal(signal.SIGTERM)
    cluster.wait(seconds=1)
    assert "the hand-over waits until" in a.log
    INTERRUPTIONS[interruption](a)
    assert cluster.wait_for_process(a.agent).result == 0
    assert cluster.time < WINDOW_END
