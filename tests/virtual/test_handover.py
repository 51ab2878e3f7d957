"""A planned hand-over waits from 3 s before to 10 s after an `is-leader` line is due, here at 02:02."""

import asyncio
import signal

import pytest

from leader.api.client import Client
from leader.cli.top import DashboardSocketClient
from tests.virtual.failover import leaders, start_ranked
from tests.virtual.test_lost_runs import CRONTAB, assert_run_starts_on_a_without_report, reports, start

WINDOW_END = "02:02:10"


@pytest.mark.parametrize("command", ["step-down", "step-down --drain", "pause", "pause --drain"])
def test_command_waits_for_the_due_line(cluster, command):
    """The hand-over confirms the minute, so the old leader's cron can then be stopped for maintenance."""
    a, b = start(cluster)
    cluster.wait_until("02:01:57.5")
    assert a.output_of(f"leader {command}").count("/etc/cron.d/jobs:1 is due now") == 1
    assert WINDOW_END <= cluster.time <= "02:02:11"
    a.cron.stop()
    assert_run_starts_on_a_without_report(cluster)
    assert leaders(b) == "a b"


@pytest.mark.parametrize("skew_s", [-1.9, 1.9])
@pytest.mark.parametrize("time", ["02:01:56", "02:01:59.5", "02:02:00", "02:02:01.5", "02:02:10"])
def test_pause_near_the_due_time_starts_the_job_exactly_once(cluster, time, skew_s):
    """Cron calls at 02:02:01 on a, and 1.9 s earlier or later on b.

    Without the wait, a pause at 02:01:59.5 would lose the run if b is ahead, and one at 02:02:01.5 would
    repeat it if b is behind.
    """
    a, b = start_ranked(cluster, dict.fromkeys("ab", CRONTAB), election="")
    b.step_clock(skew_s)
    cluster.wait_until(time)
    a.output_of("leader pause")
    cluster.wait_until("02:02:45")
    assert cluster.job("report").nodes == ["b" if time < "02:01:57" else "a"]
    assert (b.leads(), reports(a), reports(b)) == (True, [], [])


@pytest.mark.parametrize(
    ("options", "end"),
    [("--force", "02:01:57"), ("--force --drain", "02:01:57"), ("--timeout 2s", "02:01:59")],
)
def test_option_shortens_the_wait_of_a_pause(cluster, options, end):
    """The node is paused all the same."""
    a, b = start(cluster)
    cluster.wait_until("02:01:57.1")
    a.output_of(f"leader pause {options}")
    assert (cluster.time, a.leads()) == (end, False)
    cluster.wait_for(b.leads, within_s=2)


def test_pause_of_a_follower_and_of_the_library_do_not_wait(cluster):
    """The follower hands nothing over. Released programs give their request only a few seconds."""
    a, b = start(cluster)
    cluster.wait_until("02:02:02")
    assert "due" not in b.output_of("leader pause")
    a.call(lambda: Client().pause())
    assert (cluster.time, a.leads()) == ("02:02:02", False)


def test_pause_waits_for_a_line_of_any_election_and_for_the_stop_of_a_service(cluster):
    """With a service, the window opens half a lease earlier. It then outlasts the timeout of a request."""
    crontab = "58 1 * * * root leader is-leader mail && report\n"
    cluster.start(crontab, ["a"], elections={"default": 100, "mail": 100}, lease="40s")
    (a,) = cluster.machines
    a.begin("leader run --service mailer mail -- daemon mailer")
    cluster.wait_until("01:57:37")
    a.output_of("leader pause")
    assert (cluster.time, cluster.job("report").minutes) == ("01:58:10", ["01:58"])


def test_pause_of_top_waits_for_the_due_line(cluster):
    """The key `p` calls this method."""
    a, b = start(cluster)
    cluster.wait_until("02:01:57.5")
    a.call(lambda: asyncio.run(DashboardSocketClient(str(a.socket), timeout_s=1).pause()))
    assert cluster.time == WINDOW_END
    assert_run_starts_on_a_without_report(cluster)
    assert b.leads()


def test_cancelled_pause_changes_nothing(cluster):
    """The request is sent only after the wait."""
    a, _ = start(cluster)
    cluster.wait_until("02:01:58")
    pause = a.begin("leader pause")
    cluster.wait(seconds=2)
    pause.kill()
    assert_run_starts_on_a_without_report(cluster)
    assert a.leads()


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
    "pause": lambda machine: machine.output_of("leader pause --force"),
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


def test_leaders_that_stop_within_one_heartbeat_hand_over_to_a_running_node(cluster):
    """Naming a stopped node as the successor would leave the cluster without a leader for 3 s."""
    cluster.start(names=("a", "b", "c", "d"), lease="30s")
    cluster.wait(seconds=30)
    for _ in range(3):
        cluster.leader().stop_agent()
        cluster.wait_for(lambda: any(each.leads() for each in cluster.machines), within_s=0.5, step_s=0.05)
