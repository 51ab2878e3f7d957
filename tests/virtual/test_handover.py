"""A planned hand-over waits from 3 s before to 10 s after an `is-leader` line is due, here at 02:02.

While a line that claims has no start, the wait lasts until second 45.
"""

import asyncio
import signal
from functools import partial

import pytest

from leader.agent.agent import TAKEOVER_TIME_S
from leader.api.client import Client
from leader.cli.top import DashboardSocketClient
from tests.virtual.failover import IS_LEADER_LINE, ONCE_LINE, leaders, missed_minutes, start_ranked, starts
from tests.virtual.failover_mutants import (
    BLACKOUTS,
    DETECTOR,
    LINE_CLAIMS,
    Mutant,
    assert_story_kills,
    for_each_mutant,
    stale_mutants,
)

CRONTAB = f"2 * * * * root leader is-leader && report\n{ONCE_LINE}"
ASKING_CRONTAB = CRONTAB.replace("is-leader", "is-leader --timeout 1s")
WINDOW_END, LONG_WINDOW_END = "02:02:10", "02:02:45"


def start(cluster):
    """Start a and b without preemption, and return them at 02:01:30."""
    machines = start_ranked(cluster, dict.fromkeys("ab", CRONTAB), election="")
    cluster.wait_until("02:01:30")
    return machines


def assert_run_starts_on_a(cluster):
    """Wait until every call has ended, and check that the run has started once and is not called missed."""
    cluster.wait_until("02:02:50")
    assert starts(cluster, "report") == ["02:02 a"]
    assert not any(missed_minutes(machine) for machine in cluster.machines if machine.is_agent_responsive)


@pytest.mark.parametrize("command", ["step-down", "step-down --drain", "pause", "pause --drain"])
def test_command_waits_for_the_due_line(cluster, command):
    """The old leader's cron can then be stopped for maintenance."""
    a, b = start(cluster)
    cluster.wait_until("02:01:57.5")
    assert a.output_of(f"leader {command}").count("/etc/cron.d/jobs:1 is due now") == 1
    assert WINDOW_END <= cluster.time <= "02:02:11"
    a.cron.stop()
    assert_run_starts_on_a(cluster)
    assert leaders(b) == "a b"


@pytest.mark.parametrize(
    "crontab",
    [ASKING_CRONTAB, pytest.param(CRONTAB, marks=pytest.mark.stage("accident"))],
    ids=["asks", "claims"],
)
@pytest.mark.parametrize("skew_s", [-1.9, 1.9])
@pytest.mark.parametrize("time", ["02:01:56", "02:01:59.5", "02:02:00", "02:02:01.5", "02:02:10"])
def test_pause_near_the_due_time_starts_the_job_exactly_once(cluster, time, skew_s, crontab):
    """Cron calls at 02:02:01 on a, and 1.9 s earlier or later on b.

    Without the wait, a pause at 02:01:59.5 would lose a run that only asks if b is ahead, and one at
    02:02:01.5 would repeat it if b is behind.
    """
    a, b = start_ranked(cluster, dict.fromkeys("ab", crontab), election="")
    b.step_clock(skew_s)
    cluster.wait_until(time)
    a.output_of("leader pause")
    cluster.wait_until("02:02:45")
    assert cluster.job("report").nodes == ["b" if time < "02:01:57" else "a"]
    assert b.leads()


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
    assert_run_starts_on_a(cluster)
    assert b.leads()


def test_cancelled_pause_changes_nothing(cluster):
    """The request is sent only after the wait."""
    a, _ = start(cluster)
    cluster.wait_until("02:01:58")
    pause = a.begin("leader pause")
    cluster.wait(seconds=2)
    pause.kill()
    assert_run_starts_on_a(cluster)
    assert a.leads()


@pytest.mark.stage("everyday", feature="cron_failover")
def test_stop_waits_for_the_due_line(cluster):
    """The successor finds the run taken."""
    a, b = start(cluster)
    cluster.wait_until("02:01:57.5")
    a.stop_agent()
    assert WINDOW_END <= cluster.time <= "02:02:11"
    assert_run_starts_on_a(cluster)
    assert b.leads()


def test_reload_waits_for_the_due_line(cluster):
    """A later successor does not repeat the run either."""
    a, b = start(cluster)
    cluster.wait_until("02:01:59.9")
    a.reload_agent()
    assert cluster.time >= WINDOW_END
    cluster.wait_for(a.leads, within_s=2)
    a.stop_agent()
    assert_run_starts_on_a(cluster)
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
    assert_run_starts_on_a(cluster)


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


def test_stopping_leader_stays_idle_until_its_successor_has_taken_over(cluster):
    """Its deregistration and exit would compete with the successor's claim."""
    a, b = start(cluster)
    a.agent.signal(signal.SIGTERM)
    cluster.wait(seconds=TAKEOVER_TIME_S / 2)
    assert ("this node leads" in b.log, "agent stopped" in a.log) == (True, False)
    cluster.wait(seconds=TAKEOVER_TIME_S)
    assert "agent stopped" in a.log


@pytest.mark.parametrize("role", ["follower", "leader without a successor"])
def test_agent_that_hands_nothing_over_stops_without_the_idle_time(cluster, role):
    """No takeover follows."""
    a, b = start(cluster)
    if role != "follower":
        b.stop_agent()
        cluster.wait(seconds=10)
    machine = b if role == "follower" else a
    machine.agent.signal(signal.SIGTERM)
    cluster.wait(seconds=TAKEOVER_TIME_S / 2)
    assert "agent stopped" in machine.log


def test_leaders_that_stop_within_one_heartbeat_hand_over_to_a_running_node(cluster):
    """Naming a stopped node as the successor would leave the cluster without a leader for 3 s."""
    cluster.start(names=("a", "b", "c", "d"), lease="30s")
    cluster.wait(seconds=30)
    for _ in range(3):
        cluster.leader().stop_agent()
        cluster.wait_for(lambda: any(each.leads() for each in cluster.machines), within_s=0.5, step_s=0.05)


# A line that claims, and has no start.


def run_on_a_mere_yes(a) -> None:
    """Edit the leader's line so shortly before it is due that cron reads it, but the scanner does not."""
    a.cluster.wait_until("02:02:00.9")
    a.write_crontab(CRONTAB.replace("&& report", "&& report --all"))


PLANNED_HANDOVERS = {
    "step-down": lambda machine: machine.output_of("leader step-down"),
    "pause": lambda machine: machine.output_of("leader pause"),
    "stop": lambda machine: machine.stop_agent(),
}


@pytest.mark.parametrize("handover", PLANNED_HANDOVERS)
def test_yes_without_a_claim_delays_the_handover_and_is_not_repeated(cluster, handover):
    """The call on b waits for a start that nobody records, and would run the job if b led."""
    a, b = start(cluster)
    run_on_a_mere_yes(a)
    cluster.wait_until("02:02:02")
    PLANNED_HANDOVERS[handover](a)
    assert LONG_WINDOW_END <= cluster.time <= "02:02:46"
    assert_run_starts_on_a(cluster)
    assert b.leads()


def test_yes_without_a_claim_delays_a_preemption_and_is_not_repeated(cluster):
    """The preferred node becomes eligible while its call waits."""
    election = 'preempt = true\npreempt_delay = "1s"'
    preferred, a = start_ranked(cluster, dict.fromkeys("ba", CRONTAB), election=election)
    preferred.output_of("leader pause")
    cluster.wait_until("02:01:58")
    preferred.output_of("leader resume")
    run_on_a_mere_yes(a)
    cluster.wait_for(preferred.leads, step_s=0.5)
    assert LONG_WINDOW_END <= cluster.time <= "02:02:50"
    assert_run_starts_on_a(cluster)


def test_hung_cron_hands_over_at_second_45_and_costs_a_reported_run_if_something_asks(cluster):
    """The follower cannot tell a hung cron from a yes without a claim."""
    a, b = start_ranked(cluster, dict.fromkeys("ab", IS_LEADER_LINE), election="")
    cluster.wait_until("02:01:30")
    a.cron.hang()
    cluster.wait_until("02:02:03")
    a.output_of("leader is-leader")
    cluster.wait_for(b.leads, within_s=90, step_s=0.5)
    assert LONG_WINDOW_END <= cluster.time <= "02:02:46"
    cluster.wait_until("02:03:30")
    assert (starts(cluster, "report"), missed_minutes(b)) == (["02:01 a", "02:03 b"], ["02:02"])


def test_forced_step_down_does_not_wait_and_saves_the_run_of_a_hung_cron(cluster):
    """The successor's call is still waiting."""
    a, _ = start(cluster)
    a.cron.hang()
    cluster.wait_until("02:02:05")
    a.output_of("leader step-down --force")
    assert cluster.time == "02:02:05"
    cluster.wait(seconds=1)
    assert starts(cluster, "report") == ["02:02 b"]


@pytest.mark.parametrize("fault", ["dead cron", "missing crontab"])
def test_cron_fault_just_before_the_due_time_hands_over_in_time_for_the_run(cluster, fault):
    """The leader cannot have got a yes."""
    a, b = start(cluster)
    cluster.wait_until("02:01:54")
    (a.cron.stop if fault == "dead cron" else a.remove_crontab)()
    cluster.wait_until("02:02:50")
    assert (starts(cluster, "report"), missed_minutes(b)) == (["02:02 b"], [])


def test_disabled_line_delays_a_handover_only_until_second_10(cluster):
    """It has no start, not even a recorded skip, since no cron calls it."""
    a, b = start(cluster)
    a.output_of("leader job disable --all")
    a.cron.hang()
    b.cron.hang()
    cluster.wait_until("02:02:02")
    a.output_of("leader step-down")
    assert WINDOW_END <= cluster.time <= "02:02:11"


MUTANTS = {
    partial(test_yes_without_a_claim_delays_the_handover_and_is_not_repeated, handover="step-down"): [
        Mutant(BLACKOUTS, "unstarted and unstarted.contains(now_ms)")
    ],
    test_hung_cron_hands_over_at_second_45_and_costs_a_reported_run_if_something_asks: [
        Mutant(DETECTOR, "any(line.is_claiming for line in lines)"),
        Mutant(DETECTOR, "self.asked_at < _instant(minute_ms, now, wall_ms)", "True"),
    ],
    partial(
        test_cron_fault_just_before_the_due_time_hands_over_in_time_for_the_run,
        fault="missing crontab",
    ): [Mutant(LINE_CLAIMS, "leader.has_lines(request.election) is False")],
    test_stop_waits_for_the_due_line: [Mutant(BLACKOUTS, "is_taken or ", "")],
    test_disabled_line_delays_a_handover_only_until_second_10: [Mutant(BLACKOUTS, "is_disabled or ", "")],
}


def test_every_mutant_still_matches_the_source():
    """A stale mutant is noticed without the slow tests."""
    assert stale_mutants(MUTANTS) == []


@pytest.mark.stage("mutants")
@for_each_mutant(MUTANTS)
def test_story_kills_its_mutant(cluster, story, mutant):
    """The stories above would notice each of these bugs."""
    assert_story_kills(cluster, story, mutant)
