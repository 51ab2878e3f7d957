"""A lost `is-leader` run is reported once, and a run that started is not.

Each story begins at 02:01:30, when a leads and has confirmed a minute. The job is due at 02:02.
"""

from random import Random

import pytest

from tests.support.schemas import check
from tests.virtual.failover import ONCE_LINE, leaders, start_ranked, starts

CRONTAB = f"2 * * * * root leader is-leader && report\n{ONCE_LINE}"
"""Only the calls of a `once` line show that a cron hangs."""
LOST = "may not have run"
REPORT = f"(/etc/cron.d/jobs:1) {LOST}"
CRON_FAULTS = {
    "cron is not running on a": lambda machine: machine.cron.stop(),
    "no crontab on a": lambda machine: machine.remove_crontab(),
    "cron on a did not start": lambda machine: machine.cron.hang(),
}


def start(cluster, names="ab"):
    """Start machines without preemption, and return them at 02:01:30."""
    machines = start_ranked(cluster, dict.fromkeys(names, CRONTAB), election="")
    cluster.wait_until("02:01:30")
    return machines


def reports(machine) -> list[dict]:
    """Return a machine's reports of lost runs."""
    document = machine.get("/v1/uncertain-runs")
    check(document, "uncertain-runs")
    return document["reports"]


def wait_for_alerts(cluster) -> list[str]:
    """Wait for the alerts about lost runs, and return their lines. A first alert waits a minute."""

    def lines() -> list[str]:
        return [line for sent in cluster.alerts.received for line in sent.text.splitlines() if LOST in line]

    return cluster.wait_for(lines, within_s=240, step_s=5)


def assert_loss_is_reported(cluster, cause=""):
    """Wait, and check that the run was lost, and that one alert names its line alone."""
    alert, *repeats = wait_for_alerts(cluster)
    assert not repeats
    assert cluster.describe().count("scheduled jobs may not have run") == 1
    assert f"{REPORT}: {cause}" in alert
    assert alert.count("/etc/cron.d/jobs") == 1
    assert not cluster.job("report").starts


def assert_run_starts_on_a_without_report(cluster):
    """Wait, and check that no running agent has a report."""
    cluster.wait_until("02:02:45")
    assert starts(cluster, "report") == ["02:02 a"]
    assert not any(reports(machine) for machine in cluster.machines if machine.is_agent_responsive)


# The leader's cron fails.


@pytest.mark.parametrize("cause", CRON_FAULTS)
def test_run_lost_before_a_cron_handover_is_reported_with_its_cause(cluster, cause):
    """The `once` run of the same minute is saved. A hung cron looks alive, so its minute was confirmed."""
    a, _, c = start(cluster, "abc")
    cluster.wait_until("02:01:59")
    CRON_FAULTS[cause](a)
    assert_loss_is_reported(cluster, cause)
    assert starts(cluster, "sync")[1] == "02:02 b"
    assert f"{REPORT}: {cause}" in " ".join(c.output_of("leader history").split())


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("cause", ["cron is not running on a", "cron on a did not start"])
def test_every_node_reports_the_cron_fault_at_any_heartbeat_phase(cluster, seed, cause):
    """With a long lease, a node often learns of the fault only after the hand-over."""
    random = Random(seed)
    a, *followers = start_ranked(cluster, dict.fromkeys("abc", CRONTAB), election="", lease="20s")
    for machine in (a, *followers):
        cluster.wait(seconds=random.uniform(0, 7))
        machine.reload_agent()
    cluster.wait_until(f"02:01:{random.uniform(56, 60)}")
    CRON_FAULTS[cause](a)
    cluster.wait(minutes=1)
    for machine in cluster.machines:
        assert any(f"{REPORT}: {cause}" in report["message"] for report in reports(machine)), machine


@pytest.mark.slow
def test_run_lost_to_a_hung_cron_is_reported_by_a_newly_installed_successor(cluster):
    """The successor's crontab is newer than the lost run."""
    (a,) = start(cluster, "a")
    a.cron.hang()
    cluster.wait_until("02:02:20")
    cluster.crontabs["jobs"] = ""
    cluster.add_machine("b").write_crontab(CRONTAB)
    assert_loss_is_reported(cluster, "cron on a did not start")


def test_run_lost_to_a_cron_restart_at_the_due_time_is_reported(cluster):
    """The restart fits between two polls. The leader stays, and the follower's cron does not matter."""
    a, _ = start(cluster)
    cluster.wait_until("02:01:59.9")
    for machine in cluster.machines:
        machine.cron.stop()
    cluster.wait(seconds=0.2)
    for machine in cluster.machines:
        machine.cron.start()
    assert_loss_is_reported(cluster, "cron on the leader a was not running")
    assert leaders(a) == "a"


def test_cron_restart_before_the_due_time_causes_no_report(cluster):
    """The new daemon starts the run."""
    a, _ = start(cluster)
    cluster.wait_until("02:01:54")
    a.cron.stop()
    cluster.wait(seconds=2)
    a.cron.start()
    assert_run_starts_on_a_without_report(cluster)


@pytest.mark.parametrize(("removed", "restored"), [("02:01:35", "02:02:20"), ("02:01:58", "02:02:04")])
def test_run_lost_while_the_only_node_had_no_crontab_is_reported(cluster, removed, restored):
    """The crontab returns without a change of leader."""
    (a,) = start(cluster, "a")
    cluster.wait_until(removed)
    a.remove_crontab()
    cluster.wait_until(restored)
    a.write_crontab(CRONTAB)
    assert_loss_is_reported(cluster, "cron on the leader a had no crontab")


@pytest.mark.slow
@pytest.mark.parametrize(("stopped", "ended"), [("02:01:35", "02:02:20"), ("02:01:59.5", "02:02:04")])
def test_run_lost_to_a_dead_cron_that_no_other_node_saw_is_reported(cluster, stopped, ended):
    """The leader renews its lease through the due time, but does not confirm the minute."""
    a, b = start(cluster)
    b.power_off()
    cluster.wait_until(stopped)
    a.cron.stop()
    cluster.wait_until(ended)
    a.shut_down()
    cluster.wait(seconds=11)
    b.boot()
    assert_loss_is_reported(cluster)


# No node leads.


def test_run_lost_to_a_leader_crash_is_listed_by_all_survivors(cluster):
    """The report outlasts a reload, which does not repeat the alert."""
    a, b, c = start(cluster, "abc")
    cluster.wait_until("02:01:59.8")
    a.power_off()
    cluster.wait_until("02:02:30")
    b.reload_agent()
    assert_loss_is_reported(cluster)
    for machine in (b, c):
        assert [(report["previous"], report["successor"]) for report in reports(machine)] == [("a", "b")]


@pytest.mark.slow
def test_crash_before_the_minute_is_confirmed_causes_a_report(cluster):
    """The run has started, but no other node can know that."""
    a, _ = start(cluster)
    cluster.wait_until("02:02:05")
    a.agent.kill()
    wait_for_alerts(cluster)
    assert starts(cluster, "report") == ["02:02 a"]


@pytest.mark.parametrize("has_crashed", [False, True], ids=["stop", "crash"])
def test_run_due_while_the_only_agent_was_down_is_reported(cluster, has_crashed):
    """A crashed agent resumes its term, and a stopped one wins another."""
    (a,) = start(cluster, "a")
    stop = a.agent.kill if has_crashed else a.stop_agent
    stop()
    cluster.wait_until("02:02:50")
    a.start_agent()
    assert_loss_is_reported(cluster)


@pytest.mark.slow
def test_run_due_while_the_servers_were_unreachable_is_reported(cluster):
    """The node that leads afterwards reports it."""
    for machine in start(cluster):
        machine.cut_links(*cluster.servers[:2])
    cluster.wait_until("02:02:06")
    for machine in cluster.machines:
        machine.repair_links()
    assert_loss_is_reported(cluster)


@pytest.mark.slow
def test_returning_node_reports_a_run_that_was_lost_while_it_was_down(cluster):
    """Two servers restart empty. The third holds a lease record whose age is unknown to that node."""
    a, b = start(cluster)
    b.agent.kill()
    for server in cluster.servers[1:]:
        server.kill()
    cluster.wait_until("02:02:05")
    a.agent.kill()  # so that it cannot pass on what it has observed
    for server in cluster.servers[1:]:
        server.start()
    b.start_agent()
    assert_loss_is_reported(cluster)


def test_line_added_during_a_power_cut_hides_no_run_of_another_line(cluster):
    """The edit renews the date of the file. The new line itself has lost no run."""
    for machine in start(cluster):
        machine.power_off()
    cluster.wait_until("02:03:10")
    cluster.write_crontab(f"{CRONTAB}* * * * * root leader is-leader && added\n")
    cluster.wait(seconds=5)
    for machine in cluster.machines:
        machine.boot()
    assert_loss_is_reported(cluster)


def test_follower_downtime_and_a_corrupt_state_file_cause_no_report(cluster):
    """The follower is down at the due time, and then takes over."""
    a, b = start(cluster)
    b.stop_agent()
    (b.state / "uncertain-runs.json").write_text('{"cluster": "test", "leaders": [1]}')
    cluster.wait_until("02:02:04")
    b.start_agent()
    a.stop_agent()
    assert_run_starts_on_a_without_report(cluster)
    assert b.leads()
