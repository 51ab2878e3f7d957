"""A fault of a node's crontabs or settings ends only when that node is seen without it, or is gone."""

from dataclasses import replace

import pytest

from leader.alerts.affected_nodes import vanished_jobs
from leader.model.cluster_state import NodeConditions
from leader.model.inventory import CrontabIssue
from leader.model.node_cron import NodeCronSnapshot
from leader.problems.model import Problem
from tests.simulation.alert_cluster import AlertCluster, CronEntry
from tests.unit.alerts.cluster_steps import sent

NIGHT, BILLING = CronEntry("night", daily_at=600), CronEntry("billing", daily_at=700)


def add_finding(cluster, name, code="crontab-percent", number=1):
    """Break a line of a node's crontab."""
    node, findings = cluster.machines[name].inventory, (CrontabIssue(code, "/etc/cron.d/app", number),)
    cluster.machines[name].inventory = replace(node, inventory=replace(node.inventory, findings=findings))


def set_status(cluster, names, **changes):
    """Change what these nodes publish about their cron."""
    for machine in map(cluster.machines.get, names):
        machine.inventory = replace(machine.inventory, status=replace(machine.inventory.status, **changes))


FAULTS_OF_C = {
    "crontab": lambda cluster: add_finding(cluster, "c"),
    "refused user": lambda cluster: add_finding(cluster, "c", "crontab-user-refused"),
    "stopped cron": lambda cluster: set_status(cluster, "c", cron_running=False),
    "other schedule": lambda cluster: cluster.install("c", [NIGHT._replace(daily_at=601)]),
    "other settings": lambda cluster: set_status(cluster, "c", settings_digest="other"),
    "quorum change": lambda cluster: cluster.overrides.update(
        conditions={"c": NodeConditions(is_changing_quorum=True)}
    ),
}


@pytest.fixture
def cluster():
    """Provide three nodes with the same crontab and settings."""
    cluster = AlertCluster([NIGHT])
    set_status(cluster, "abc", settings_digest="same")
    return cluster


@pytest.mark.parametrize("is_plain", [False, True])
@pytest.mark.parametrize("fault", FAULTS_OF_C)
def test_reboot_sends_no_recovery_and_no_second_alarm(cluster, fault, is_plain):
    """An alert with only the public fields does not say which nodes are affected."""
    FAULTS_OF_C[fault](cluster)
    assert len(sent(cluster, 12)) == 1
    for key, alert in cluster.tables.alerts.items() if is_plain else ():
        cluster.tables.alerts[key] = replace(alert, problem=Problem.from_json(alert.problem.to_json()))
    cluster.power_off("c")
    assert sent(cluster, 4) == []
    cluster.boot("c")
    machine = cluster.machines["c"]
    scanned, machine.inventory = machine.inventory, NodeCronSnapshot("c")
    assert sent(cluster, 3) == []
    machine.inventory = scanned
    assert sent(cluster, 15) == []
    cluster.install("abc", [NIGHT])
    cluster.overrides.clear()
    assert sent(cluster, 3) == ["recovered"]


@pytest.mark.parametrize("fault", FAULTS_OF_C)
def test_alert_ends_as_removed_when_its_node_is_gone_for_good(cluster, fault):
    """The node is named."""
    FAULTS_OF_C[fault](cluster)
    cluster.run(12)
    del cluster.machines["c"]
    assert sent(cluster, 3) == ["removed"]
    assert cluster.summaries[-1] == "prod: resolved: c has left the cluster"


@pytest.mark.parametrize(("away", "repaired"), ["bc", "cb"])
@pytest.mark.parametrize("number", [1, 2], ids=["same line", "other line"])
def test_repair_of_one_node_is_no_recovery_while_the_other_is_away(cluster, away, repaired, number):
    """For a while, the problem is detected only on the node that runs."""
    add_finding(cluster, "b")
    add_finding(cluster, "c", number=number)
    assert sent(cluster, 7) == ["crontab"]
    cluster.power_off(away)
    cluster.run(1)
    cluster.install(repaired, [NIGHT])
    assert sent(cluster, 3) == []


def test_recovery_does_not_wait_for_an_unaffected_node(cluster):
    """That node never had the fault."""
    add_finding(cluster, "c")
    cluster.run(7)
    cluster.power_off("b")
    cluster.install("c", [NIGHT])
    assert sent(cluster, 3) == ["recovered"]


@pytest.mark.parametrize(
    ("end", "summary"),
    [
        (lambda it: it.install("ab", [NIGHT, BILLING]), "the crontabs agree again"),
        (lambda it: it.install("c", [NIGHT]), "the crontabs agree again, but billing is no longer scheduled"),
        (lambda it: it.machines.pop("c"), "c has left the cluster, but billing is no longer scheduled"),
        (lambda it: it.install("ab", []), "the crontabs of some nodes are no longer compared"),
    ],
    ids=["deployed", "deleted", "replaced", "no crontab"],
)
def test_end_of_differing_crontabs_names_the_jobs_that_are_gone(cluster, end, summary):
    """Only c had the job."""
    cluster.install("c", [NIGHT, BILLING])
    assert sent(cluster, 12) == ["drift"]
    end(cluster)
    cluster.run(3)
    assert cluster.summaries[1:] == [f"prod: resolved: {summary}"]


def test_job_that_has_moved_to_another_election_has_not_vanished(cluster):
    """The crontabs of its old election differed during the deploy."""
    drift = Problem("drift", "", election="old", jobs=("billing", "night"))
    assert vanished_jobs(cluster.state("a"), drift) == ["billing"]
