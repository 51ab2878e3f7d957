"""What the agent does not know yet is not shown as fine: the runs of a power cut, and unread crontabs."""

import pytest

from leader.cli.job_list import NO_JOBS_MESSAGE, UNSCANNED_MESSAGE
from leader.problems.verdict import UNCHECKED_RUNS_NOTE
from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.job_helpers import reload_with_slow_scan

ONCE = "0 2 * * * root leader once invoices -- invoices\n"
PLAIN = "0 2 * * * root leader is-leader && invoices\n"
both_guards = pytest.mark.parametrize("crontab", [ONCE, PLAIN], ids=["once", "is-leader"])


def cut_power(cluster, since: str, until: str) -> None:
    """Turn all machines off for a time."""
    cluster.wait_until(since)
    for machine in cluster.machines:
        machine.power_off()
    cluster.wait_until(until)
    for machine in cluster.machines:
        machine.boot()


def has_note(machine) -> bool:
    """Return whether the verdict says that the missed runs are not known yet."""
    return UNCHECKED_RUNS_NOTE in machine.get("/v1/verdict")["mute"]


def wait_for_verdicts(cluster) -> None:
    """Wait until no agent's verdict is pending."""
    cluster.wait_for(lambda: not any(each.get("/v1/verdict")["is_pending"] for each in cluster.machines))


@pytest.mark.parametrize("asked", ["02:38:45", "02:40:30"], ids=["first-minute", "control"])
def test_health_is_not_ok_before_the_missed_runs_of_a_power_cut_are_known(cluster, asked):
    """It has the note at first, and the warning later."""
    cluster.start(ONCE, TWO_NODES)
    cut_power(cluster, "01:58:30", "02:38:10")
    cluster.wait_until(asked)
    health = cluster.machines[0].run("leader health")
    assert health.result != 0 or "missed" in health.output, health.output


def test_every_screen_has_the_note_and_health_keeps_its_exit_code(cluster):
    """`top` shows the reminders of the same document as `status`."""
    cluster.start(ONCE)
    cut_power(cluster, "01:58:30", "02:38:10")
    cluster.wait_until("02:38:50")
    for node in cluster.machines:
        screens = node.output_of("leader status"), node.terminal_output("leader status"), node.request("/")[1]
        for text in (node.output_of("leader health"), *screens):
            assert UNCHECKED_RUNS_NOTE in text


@both_guards
@pytest.mark.parametrize(
    ("since", "until", "are_servers_external"),
    [("01:58:30", "02:38:10", False), ("01:58:30", "02:38:10", True), ("01:59:50", "02:00:40", False)],
    ids=["long", "external servers", "short"],
)
def test_note_lasts_on_every_node_until_the_lost_run_is_a_problem(
    cluster, crontab, since, until, are_servers_external
):
    """External servers still have the dead leader's lease. A short cut ends before its run can be checked."""
    cluster.start(crontab, TWO_NODES)
    for machine in cluster.machines if are_servers_external else ():
        machine.server = None
    cut_power(cluster, since, until)

    def is_reported(machine) -> bool:
        verdict = machine.get("/v1/verdict")
        has_problem = any(problem["job"] for problem in verdict["problems"])
        assert has_problem or UNCHECKED_RUNS_NOTE in verdict["mute"], machine
        return has_problem and UNCHECKED_RUNS_NOTE not in verdict["mute"]

    cluster.wait_for(lambda: sum(map(is_reported, cluster.machines)) == 2, within_s=180, step_s=0.5)


@both_guards
def test_power_cut_in_which_no_job_was_due_needs_no_note(cluster, crontab):
    """The job has run before it."""
    cluster.start(crontab, TWO_NODES)
    cut_power(cluster, "02:01:30", "02:38:10")
    wait_for_verdicts(cluster)
    assert not any(map(has_note, cluster.machines))


@pytest.mark.parametrize("action", ["reload_agent", "restart_agent"])
def test_restart_of_one_agent_needs_no_note_once_it_has_a_verdict(cluster, action):
    """Both kinds of job have just run, and neither run has been checked yet."""
    cluster.start((ONCE + PLAIN).replace("0 2", "* *"), TWO_NODES)
    for machine, time in ((cluster.followers()[0], "01:58:05"), (cluster.leader(), "01:59:20")):
        cluster.wait_until(time)
        getattr(machine, action)()
        wait_for_verdicts(cluster)
        for _ in range(30):
            assert not any(map(has_note, cluster.machines))
            cluster.wait(seconds=1)


def test_job_list_waits_for_the_first_scan(cluster, monkeypatch):
    """Only the crontab shows a job that has never run."""
    cluster.start(ONCE, ONE_NODE)
    node = cluster.leader()
    reload_with_slow_scan(node, monkeypatch, 3)
    output = node.output_of("leader jobs")
    assert ("invoices" in output, UNSCANNED_MESSAGE in output) == (True, False)


def test_job_list_says_that_the_crontabs_are_unread_until_a_slow_scan_has_ended(cluster, monkeypatch):
    """That outlasts the pending verdict. Only then does it say that there are no jobs."""
    cluster.start(names=ONE_NODE)
    node = cluster.leader()
    reload_with_slow_scan(node, monkeypatch, 15)
    assert UNSCANNED_MESSAGE in node.output_of("leader jobs")
    wait_for_verdicts(cluster)
    assert node.terminal_output("leader jobs").strip() == UNSCANNED_MESSAGE
    assert UNCHECKED_RUNS_NOTE in node.output_of("leader health")
    cluster.wait(seconds=10)
    assert node.terminal_output("leader jobs").strip() == NO_JOBS_MESSAGE
    assert not has_note(node)
