"""Two agents with one node name both keep working, leave each other's runs alone, and raise an alert."""

import json
from dataclasses import replace

import pytest

from tests.virtual.origin_helpers import start_on_external_servers, starts_within

LONG_JOB = "*/2 * * * * root leader once pay --overlap skip --lock db -- pay\n"


def add_namesake(cluster):
    """Start the machine `twin`, whose node is called a."""
    return cluster.add_machine("twin", replace(cluster.settings, node="a"))


def states(machine) -> set[str]:
    """Return the states in a node's run log."""
    return {run["state"] for run in json.loads(machine.output_of("leader job runs pay --json"))["runs"]}


def test_namesakes_raise_one_alert_and_start_each_run_once(cluster):
    """A new name ends the alert."""
    a, b = start_on_external_servers(cluster, "a", "b")
    twin = add_namesake(cluster)
    cluster.wait(seconds=20)
    for machine in a, b, twin:
        (problem,) = machine.problems()
        assert problem.startswith("two agents run under the name a")
        assert machine.request("/readyz")[0] == 200
    assert len(starts_within(cluster, 7)) == 7
    assert {sent.summary for sent in cluster.alerts.take()} == {
        "test: two agents run under the name a, and either may lead"
    }

    twin.configure(cluster.settings)
    twin.restart_agent()
    cluster.wait(minutes=3)
    cluster.alerts.expect("resolved: only one agent has the name a now")


@pytest.mark.stage("everyday", feature="forgotten, moved and copied nodes")
@pytest.mark.parametrize("twin_start", ["01:55:52", "01:56:20"], ids=["before the run", "during the run"])
def test_namesake_does_not_mark_a_healthy_run_as_interrupted(cluster, twin_start):
    """Nor would its drain wait for that run."""
    (a,) = start_on_external_servers(cluster, "a", crontab=LONG_JOB)
    cluster.job("pay").duration_s = 90
    cluster.wait_until(twin_start)
    twin = add_namesake(cluster)
    cluster.wait_until("01:56:24")
    while cluster.time < "01:57:28":
        assert states(a) | states(twin) == {"running"}
        cluster.wait(seconds=2)
    assert twin.get("/v1/elections/default/work")["running"] == ""
    cluster.wait_until("01:57:45")
    assert states(a) | states(twin) == {"done"}


def test_run_of_a_dead_namesake_is_interrupted_and_blocks_no_later_one(cluster):
    """The name stays alive, so no other rule would end that run."""
    (a,) = start_on_external_servers(cluster, "a", crontab=LONG_JOB)
    cluster.job("pay").duration_s = 100
    twin = add_namesake(cluster)
    cluster.wait_until("01:56:20")
    a.power_off()
    cluster.wait_until("01:57:10")
    assert states(twin) == {"interrupted"}
    assert not any("two agents" in problem for problem in twin.problems())
    assert starts_within(cluster, 1) == ["twin"]


def test_namesake_that_is_cut_off_keeps_the_others_run_and_is_found_again(cluster):
    """The other agent has forgotten it meanwhile."""
    (a,) = start_on_external_servers(cluster, "a", crontab=LONG_JOB)
    cluster.job("pay").duration_s = 200
    twin = add_namesake(cluster)
    cluster.wait_until("01:56:20")
    twin.cut_links()
    cluster.wait(minutes=1)
    assert a.problems() == []
    twin.repair_links()
    for _ in range(15):
        assert states(a) | states(twin) <= {"running", "skipped"}
        cluster.wait(seconds=2)
    assert [problem.partition(";")[0] for problem in a.problems()] == ["two agents run under the name a"]


def test_restart_and_reload_make_no_namesake(cluster):
    """Each has a new incarnation."""
    (a,) = start_on_external_servers(cluster, "a")
    for restart in a.restart_agent, a.reload_agent:
        restart()
        cluster.wait(seconds=15)
    assert "another agent" not in a.log
