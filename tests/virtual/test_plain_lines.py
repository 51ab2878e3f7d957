"""What a team with only `leader is-leader && job` lines sees of their runs, and how it controls them.

`test_is_leader_accidents.py` checks the promises under faults.
"""

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.failover import missed_minutes
from tests.virtual.job_helpers import job_status, recent

LINE = "0 2 * * * www-data LEADER_JOB=invoices leader is-leader && invoices\n"
NO_ALERT_COMMAND = "on_trouble = []"


def start_long_job(cluster):
    """Return the leader and the follower at 02:00:20. The job started at 02:00:01, and takes 100 s."""
    cluster.job("invoices").duration_s = 100
    cluster.start(LINE, TWO_NODES)
    cluster.wait_until("02:00:20")
    return cluster.leader(), *cluster.followers()


def last_run(machine) -> tuple[str, str]:
    """Return the state and the node of the job's only run."""
    (run,) = job_status(machine, "invoices")["runs"]
    return run["state"], run["node"]


def crash_and_restart(machine) -> None:
    """Kill the agent, and start it again as the service manager would."""
    machine.agent.kill()
    machine.cluster.wait(seconds=2)
    machine.start_agent()


# The end of a run.

RESTARTS = {
    "none": lambda _machine: None,
    "reload": lambda machine: machine.reload_agent(),
    "restart": lambda machine: machine.restart_agent(),
    "crash": crash_and_restart,
}
EVERYDAY = pytest.mark.stage("everyday", feature="is-leader lines")


@pytest.mark.parametrize(
    "restart", [pytest.param(name, marks=EVERYDAY if name == "crash" else ()) for name in RESTARTS]
)
def test_run_is_shown_as_running_until_its_job_exits_also_across_an_agent_restart(cluster, restart):
    """The job fails."""
    cluster.job("invoices").exit_code = 3
    leader, follower = start_long_job(cluster)
    RESTARTS[restart](leader)
    cluster.wait_until("02:01:40")
    assert last_run(follower) == ("running", leader.name)
    cluster.wait_until("02:01:45")
    assert last_run(follower) == ("failed", leader.name)
    (run,) = job_status(follower, "invoices")["runs"]
    assert (run["code"], round(run["duration_ms"] / 1000)) == (3, 100)
    cluster.wait(minutes=3)
    cluster.alerts.expect(f"invoices failed on {leader} with exit code 3")


@pytest.mark.parametrize("end", ["power_off", "shut_down"])
def test_run_that_a_reboot_kills_is_reported_as_interrupted_and_not_repeated(cluster, end):
    """The new agent does not take the missing process for one that has exited."""
    leader, follower = start_long_job(cluster)
    getattr(leader, end)()
    cluster.wait(seconds=20)
    leader.boot()
    cluster.wait(minutes=3)
    assert last_run(follower) == ("interrupted", leader.name)
    cluster.alerts.expect(f"invoices was interrupted on {leader}")
    assert len(cluster.job("invoices").starts) == 1


# Missed runs.


def test_line_that_has_never_started_is_reported_on_every_node_until_it_is_cleared(cluster):
    """No cron calls it, as if the user's password had expired. There is no alert command."""
    cluster.start(LINE, TWO_NODES, jobs=NO_ALERT_COMMAND)
    for machine in cluster.machines:
        machine.cron.refused_users.add("www-data")
    cluster.wait_until("02:02:30")
    for machine in cluster.machines:
        health = machine.run("leader health")
        assert (health.result != 0, "invoices was missed" in health.output) == (True, True), health.output
    cluster.machines[0].output_of("leader job clear invoices")
    cluster.wait(seconds=15)
    assert not any("invoices" in machine.run("leader health").output for machine in cluster.machines)


def test_line_counts_for_missed_runs_only_from_when_all_candidates_have_it_as_claiming(cluster):
    """Until then, the leader runs another version on a mere yes, which leaves no record."""
    minutely = LINE.replace("0 2", "* *")
    cluster.start(minutely.replace("is-leader", "is-leader --timeout 1s"), TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.write_crontab(minutely)
    cluster.wait_until("02:08:30")
    assert (cluster.job("invoices").nodes, missed_minutes(follower)) == ([leader.name] * 13, [])
    leader.write_crontab(minutely)
    cluster.wait_until("02:09:30")
    for machine in cluster.machines:
        machine.cron.refused_users.add("www-data")
    cluster.wait_until("02:12:30")
    assert missed_minutes(follower) == ["02:10"]


def test_run_lost_to_a_cron_restart_at_the_due_time_is_reported(cluster):
    """The restart fits between two polls."""
    cluster.start(LINE, ONE_NODE)
    node = cluster.leader()
    cluster.wait_until("01:59:59.5")
    node.cron.stop()
    cluster.wait(seconds=0.7)
    node.cron.start()
    cluster.wait(minutes=4)
    cluster.alerts.expect("invoices was missed")


def test_line_added_during_a_power_cut_hides_no_missed_run_of_another_line(cluster):
    """The edit renews the date of the file. The new line itself has lost no run."""
    cluster.start(LINE, TWO_NODES)
    cluster.wait_until("01:59:30")
    for machine in cluster.machines:
        machine.power_off()
    cluster.wait_until("02:03:10")
    cluster.write_crontab(f"{LINE}* * * * * root leader is-leader && added\n")
    cluster.wait(seconds=5)
    for machine in cluster.machines:
        machine.boot()
    cluster.wait_until("02:06:30")
    assert missed_minutes(cluster.leader()) == ["02:00"]


# Disabling.


@pytest.mark.parametrize("subject", ["invoices", "--all"])
def test_disabled_line_skips_its_runs_without_an_alert_until_it_is_enabled(cluster, subject):
    """The command is run on a follower."""
    cluster.start(LINE.replace("0 2", "* *"), TWO_NODES)
    (follower,) = cluster.followers()
    follower.output_of(f"leader job disable {subject}")
    cluster.wait_until("01:57:30")
    follower.output_of(f"leader job enable {subject}")
    cluster.wait_until("02:00:30")
    assert cluster.job("invoices").minutes == ["01:58", "01:59", "02:00"]
    assert recent(follower, "invoices")[:4] == ["done", "done", "done", "disabled"]
    cluster.alerts.expect()


def test_disable_all_waits_for_the_running_job_of_a_line(cluster):
    """The job is on another node."""
    _, follower = start_long_job(cluster)
    follower.output_of("leader job disable --all --wait 5m")
    assert "02:01:41" <= cluster.time <= "02:01:45"
