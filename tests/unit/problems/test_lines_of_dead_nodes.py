"""When a job's failure is said to last only because of dead nodes."""

from dataclasses import replace

import pytest

from leader.model.cluster_state import ClusterState
from leader.model.job_history import JobHistory
from leader.problems.problem_rules import find_problems
from tests.simulation.alert_cluster import AlertCluster, CronEntry
from tests.unit.problems.safeguard_examples import UNRESOLVED, with_lines, with_scan_errors, with_view


def failing_job() -> ClusterState:
    """Return the state in which `sync` fails, and b and c have long been dead."""
    cluster = AlertCluster([CronEntry("sync", 1)])
    cluster.results["sync"] = "failed"
    cluster.run(2)
    return replace(cluster.state("a"), alive={"a"}, recently_seen={"a"})


FAILING = failing_job()
ON_DEAD_NODES = with_lines(FAILING, "a", job="other")
NOWHERE = with_lines(FAILING, "abc", job="other")


@pytest.mark.parametrize(
    ("state", "ending"),
    [
        pytest.param(ON_DEAD_NODES, "b, c are down (if for good, run: leader forget NODE)", id="two nodes"),
        pytest.param(
            with_lines(FAILING, "ab", job="other"),
            "c is down (if for good, run: leader forget c)",
            id="one node",
        ),
        pytest.param(
            with_scan_errors(NOWHERE, "b", UNRESOLVED),
            "b is down (if for good, run: leader forget b)",
            id="incomplete scan of a dead node",
        ),
        pytest.param(FAILING, "", id="a live node has the line"),
        pytest.param(replace(ON_DEAD_NODES, alive={"a", "b"}), "", id="one of two live nodes has it"),
        pytest.param(with_scan_errors(ON_DEAD_NODES, "a", UNRESOLVED), "", id="a live node may have it"),
        pytest.param(replace(ON_DEAD_NODES, recently_seen={"b", "c"}), "", id="they may be rebooting"),
        pytest.param(with_view(ON_DEAD_NODES, tolerates=-1), "", id="cut off"),
    ],
)
def test_failure_advises_to_forget_the_dead_nodes_only_if_that_ends_it(state, ending) -> None:
    """The failure is listed in each case."""
    (problem,) = (each for each in find_problems(state) if each.kind == "failed")
    assert problem.advice == (ending and f"no running node has its line, and {ending}")


def test_job_from_outside_cron_depends_only_on_dead_nodes_with_its_line() -> None:
    """Its history does not show that it was ever in a crontab."""
    job = JobHistory(("sync", "default"))
    assert ON_DEAD_NODES.dead_nodes_keeping(job) == ["b", "c"]
    assert with_scan_errors(NOWHERE, "b", UNRESOLVED).dead_nodes_keeping(job) == []
