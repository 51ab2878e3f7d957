"""A service's failing mark prevents flapping, but keeps no working node from running the service."""

from dataclasses import replace

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.harness.mutants import mutated
from tests.virtual.service_helpers import break_services, count_terms, database_outage, start, states

ONE, TWO = ("worker",), ("worker", "mailer")
with_one_and_two_services = pytest.mark.parametrize(
    "services", [ONE, pytest.param(TWO, marks=pytest.mark.stage("accident"))], ids="+".join
)


@with_one_and_two_services
def test_service_can_move_again_a_stable_minute_after_a_database_restart(cluster, services):
    """A reload of the agents does not undo that."""
    start(cluster, services=services)
    database_outage(cluster, 20, services)
    assert set(states(cluster.leader()).values()) == {"failing"}
    cluster.wait(seconds=90)
    leader, worker = cluster.leader(), cluster.daemon()
    worker.broken_on = {leader}
    for follower in cluster.followers():
        follower.reload_agent()
    cluster.wait_for(lambda: worker.node not in ("", leader.name), within_s=15)
    cluster.wait(seconds=70)
    assert (count_terms(cluster), cluster.leader().problems()) == (4, [])


def mark_the_leader(cluster):
    """Let the service move away from the leader of two nodes, repair it, and return both nodes."""
    marked = start(cluster, names=TWO_NODES)
    (other,) = cluster.followers()
    break_services(cluster, [marked])
    cluster.wait_for(other.leads)
    break_services(cluster, ())
    return marked, other


def test_working_daemon_on_a_marked_node_that_leads_again_is_running_and_stays(cluster):
    """The mark has not been forgiven."""
    marked, other = mark_the_leader(cluster)
    cluster.wait(seconds=15)
    other.output_of("leader step-down")
    for _ in range(14):
        cluster.wait(seconds=5)
        assert (marked.leads(), states(marked)[marked.name], marked.problems()) == (True, "running", [])


def test_new_term_ends_the_backoff(cluster):
    """The service would otherwise be down, and move away, before it has been tried."""
    node, worker = start(cluster, names=ONE_NODE), cluster.daemon()
    worker.broken_on = {node}
    cluster.wait_for(lambda: "starts again in 30 s" in node.services["worker"].output)
    worker.broken_on = set()
    node.output_of("leader pause")
    node.output_of("leader resume")
    cluster.wait_for(lambda: states(node) == {node.name: "running"}, within_s=5)


@pytest.mark.parametrize(("works_s", "stays"), [(20, True), (70, False)])
def test_step_down_to_a_marked_node_pins_it_until_the_service_is_stable(cluster, works_s, stays):
    """The mark has been forgiven, and the daemon counts as running at first."""
    marked, other = mark_the_leader(cluster)
    cluster.wait(seconds=80)
    assert "does not report the service worker as ready" in other.output_of(f"leader step-down --to {marked}")
    cluster.wait(seconds=works_s)
    break_services(cluster, [marked])
    cluster.wait(seconds=50)
    assert marked.leads() is stays


def test_worker_with_short_batches_gets_its_recovery(cluster):
    """No single run lasts a minute."""
    start(cluster, names=ONE_NODE)
    cluster.daemon().batch_s = 6
    database_outage(cluster, seconds=180)
    cluster.alerts.expect("service worker is down")
    cluster.wait(minutes=5)
    cluster.alerts.expect("was: service worker is down")


# Flapping. Each story returns its number of hand-overs.


def preferred_node_is_broken(cluster, services) -> int:
    """The service runs stably on another node for 15 minutes."""
    preemption = "[elections.default]\npreempt = true\n"
    start(cluster, services=services, names=TWO_NODES, more=preemption)
    settings = replace(cluster.settings, more=f"{cluster.settings.more}priority = 200")
    preferred = cluster.add_machine("preferred", settings)
    for name in services:
        preferred.start_service(name)
    cluster.wait_for(preferred.leads)
    cluster.wait(seconds=70)
    before = count_terms(cluster)
    break_services(cluster, [preferred], services)
    cluster.wait(minutes=15)
    return count_terms(cluster) - before


def broken_everywhere_after_a_database_restart(cluster, services) -> int:
    """Only the ten minutes after the marks were forgiven count."""
    start(cluster, services=services)
    database_outage(cluster, 20, services)
    cluster.wait(minutes=2)
    before = count_terms(cluster)
    database_outage(cluster, 600, services)
    return count_terms(cluster) - before


def seven_database_outages(cluster, services) -> int:
    """The service runs stably after each."""
    start(cluster, services=services)
    for _ in range(7):
        database_outage(cluster, 20, services)
        cluster.wait(seconds=110)
        assert cluster.leader().problems() == []
    return count_terms(cluster) - 1


HANDOVERS = {
    preferred_node_is_broken: 1,
    broken_everywhere_after_a_database_restart: 2,
    seven_database_outages: 5,
}
MUTANTS = {
    preferred_node_is_broken: ("leader/model/services.py", "(self.is_down or self.mark)", "self.is_down"),
    seven_database_outages: (
        "leader/guards/restart_policy.py",
        "else FailingMark.REPEATED",
        "else FailingMark.NEW",
    ),
}


@with_one_and_two_services
@pytest.mark.parametrize("story", HANDOVERS)
def test_forgiven_marks_cause_no_flapping(cluster, story, services):
    """`jobs/service_failover/policy.py` has the argument."""
    assert story(cluster, services) == HANDOVERS[story]


@pytest.mark.stage("mutants")
@pytest.mark.parametrize("story", MUTANTS)
def test_flapping_story_detects_a_mutant(cluster, story):
    """Each mutant removes one limit on forgiven marks."""
    with mutated(*MUTANTS[story]):
        assert story(cluster, ONE) > HANDOVERS[story]


@pytest.mark.stage("accident")
def test_two_services_that_each_work_on_one_node_stop_moving(cluster):
    """Each is stable wherever the other fails, so both marks are forgiven once."""
    first = start(cluster, services=TWO, names=TWO_NODES)
    break_services(cluster, cluster.followers(), ["mailer"])
    break_services(cluster, [first])
    cluster.wait(minutes=15)
    assert count_terms(cluster) - 1 == 3
