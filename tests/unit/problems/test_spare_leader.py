"""When missing candidates are a problem, how its alert ends, and what the safeguard says about them."""

from dataclasses import replace

import pytest

from leader.alerts.resolution import find_resolution
from leader.base.durations import HOUR_MS
from leader.model.cluster_state import ClusterState, NodeConditions
from leader.problems.model import Problem
from leader.problems.problem_rules import find_problems
from leader.problems.spare_leader import REPLICA_REMEDY, unable_candidates
from tests.unit.problems.safeguard_examples import healthy_state, report_of, with_node, with_view

HOST = NodeConditions(hosts_server=True)
ALERT = Problem("no-spare", "", election="default")


def without_agents(registered: str) -> ClusterState:
    """Return the state in which only these nodes of a, b and c still run. The others left an hour ago."""
    state = healthy_state("abc")
    return replace(
        with_view(state, nodes=tuple(node for node in state.view.nodes if node.name in registered)),
        alive=set(registered),
        known_candidates={"default": dict.fromkeys("abc", state.view.generation)},
        last_seen_ms_ago={name: 0 if name in registered else HOUR_MS for name in "abc"},
        conditions={"a": HOST},
    )


def with_server_lost(state: ClusterState, ms_ago: int) -> ClusterState:
    """Stop the last Redis server."""
    lost = replace(state.view.instances[2], votes=False, answered_ms_ago=ms_ago)
    return with_view(state, instances=(*state.view.instances[:2], lost))


def messages(state: ClusterState) -> list[str]:
    """Return the messages of the problems about spare leaders."""
    return [problem.message for problem in find_problems(state) if problem.kind == "no-spare"]


ALONE, TWO_LEFT = without_agents("a"), without_agents("ab")
A_DAY_LATER = replace(ALONE, last_seen_ms_ago={"a": 0})
B_STOPPED_LAST = replace(ALONE, last_seen_ms_ago={"a": 0, "b": HOUR_MS // 2, "c": HOUR_MS})
B_PAUSED = replace(TWO_LEFT, conditions={"a": HOST, "b": NodeConditions(contends=False)})
RETIRED = with_view(ALONE, generation=ALONE.view.generation + 1)


@pytest.mark.parametrize(
    ("state", "names"),
    [
        pytest.param(ALONE, "b, c", id="stopped"),
        pytest.param(replace(without_agents("abc"), alive={"a"}), "b, c", id="killed"),
        pytest.param(A_DAY_LATER, "b, c", id="a day later"),
        pytest.param(B_PAUSED, "c", id="the other one is paused"),
        pytest.param(with_node(TWO_LEFT, "b", priority={"default": 0}), "c", id="the other one observes"),
        pytest.param(with_server_lost(B_STOPPED_LAST, HOUR_MS), "b, c", id="an earlier machine is down"),
    ],
)
def test_last_candidate_that_hosts_a_server_misses_the_others(state: ClusterState, names: str) -> None:
    """The alert stays open meanwhile."""
    (message,) = messages(state)
    assert message.startswith(f"no node can take over default from a: the agent has stopped on {names}; ")
    assert find_resolution(state, ALERT) is None


@pytest.mark.parametrize(
    "state",
    [
        pytest.param(TWO_LEFT, id="one spare is left"),
        pytest.param(replace(ALONE, conditions={}), id="separate servers"),
        pytest.param(replace(ALONE, known_candidates={}), id="no other node has joined"),
        pytest.param(replace(B_PAUSED, known_candidates={"default": {"a": 99, "b": 99}}), id="only a pause"),
        pytest.param(RETIRED, id="retired by a quorum change"),
        pytest.param(with_view(ALONE, tolerates=-1), id="cut off"),
        pytest.param(with_server_lost(B_STOPPED_LAST, HOUR_MS // 2), id="the last spare's machine is down"),
        pytest.param(with_server_lost(A_DAY_LATER, 25 * HOUR_MS), id="it has been down for a day"),
    ],
)
def test_no_spare_leader_problem_is_reported(state: ClusterState) -> None:
    """These are choices, or are reported by another problem."""
    assert messages(state) == []


NOT_CONFIGURED = with_node(ALONE, "a", roles={}, priority={})


@pytest.mark.parametrize(
    ("state", "resolution"),
    [
        pytest.param(TWO_LEFT, "recovered", id="one node is back"),
        pytest.param(replace(B_PAUSED, known_candidates={}), None, id="it cannot lead yet"),
        pytest.param(replace(ALONE, conditions={}), None, id="the last node has just restarted"),
        pytest.param(RETIRED, "removed", id="the others were retired"),
        pytest.param(NOT_CONFIGURED, "removed", id="the election was removed"),
        pytest.param(replace(NOT_CONFIGURED, recently_seen={"b"}), None, id="its last node reboots"),
    ],
)
def test_alert_is_resolved_only_by_a_spare_or_a_retirement(state: ClusterState, resolution: str) -> None:
    """An undetected problem need not be over."""
    assert find_resolution(state, ALERT) == resolution


@pytest.mark.parametrize(
    ("state", "message", "remedy"),
    [
        (ALONE, "the agent has stopped on b, c", "systemctl start leader"),
        (A_DAY_LATER, "the agent has stopped on b, c", "leader forget"),
        (replace(ALONE, conditions={}), "the agent has stopped on b, c", "systemctl start leader"),
        (replace(A_DAY_LATER, conditions={}), "default has no second candidate", "setup --join"),
        (RETIRED, "default has no second candidate", "setup --join"),
        (replace(ALONE, conditions={}, is_replica=True), "the agent has stopped on b, c", "another replica"),
        (replace(RETIRED, is_replica=True), "default has no second candidate", "another replica"),
    ],
    ids=[
        "stopped",
        "a day later",
        "scaled in",
        "scaled in a day ago",
        "retired",
        "stopped replicas",
        "single replica",
    ],
)
def test_safeguard_names_the_nodes_that_may_return(state: ClusterState, message: str, remedy: str) -> None:
    """With separate servers, they are named for a day."""
    ((reason,),) = (each.reasons for each in report_of(state).safeguards if each.name == "spare-leader")
    assert (reason.message, remedy in reason.remedy) == (message, True)


def with_unable_b(state: ClusterState, cause: str) -> ClusterState:
    """Keep node b from leading. An older agent's pause looks like one with an end."""
    conditions = NodeConditions(contends=False, is_paused_indefinitely=cause == "paused")
    changes = {"paused": "paused" in cause, "fit": "unhealthy" not in cause}
    return replace(with_node(state, "b", **changes), conditions={**state.conditions, "b": conditions})


SCALED_IN = replace(TWO_LEFT, conditions={})


@pytest.mark.parametrize(
    ("state", "cause", "expected"),
    [
        (SCALED_IN, "paused", "b is paused; run on b: leader resume"),
        (SCALED_IN, "unhealthy", "b is unhealthy; run on b: leader doctor"),
        (SCALED_IN, "paused with an end", None),
        (SCALED_IN, "paused with an end, and unhealthy", None),
        (without_agents("abc"), "paused", None),
        (with_view(TWO_LEFT, tolerates=-1), "paused", None),
        (TWO_LEFT, "paused", "b is paused, and the agent has stopped on c; run on b: leader resume"),
    ],
)
def test_paused_or_unhealthy_node_is_no_spare(state: ClusterState, cause: str, expected: str | None) -> None:
    """A node that was scaled in is not blamed."""
    prefix = "no node can take over default from a: "
    assert messages(with_unable_b(state, cause)) == ([prefix + expected] if expected else [])


@pytest.mark.parametrize(("cause", "doctor_node"), [("unhealthy", "b"), ("paused", "")])
def test_problem_names_the_node_whose_doctor_is_its_remedy(cause: str, doctor_node: str) -> None:
    """The doctor on that node then leaves the remedy out."""
    problems = find_problems(with_unable_b(SCALED_IN, cause))
    assert [problem.doctor_node for problem in problems if problem.kind == "no-spare"] == [doctor_node]


def test_alert_about_a_paused_spare_ends_when_that_node_is_scaled_in() -> None:
    """It may only be rebooting at first."""
    (problem,) = find_problems(with_unable_b(SCALED_IN, "paused"))
    alone = replace(ALONE, conditions={}, inventories={})
    assert find_resolution(replace(alone, recently_seen={"b"}), problem) is None
    assert find_resolution(alone, problem) == "removed"


def test_stopping_replica_is_not_advised_to_resume() -> None:
    """It would refuse."""
    state = with_node(healthy_state(), "b", paused=True)
    state = replace(state, conditions={"b": NodeConditions(contends=False, is_exiting=True)})
    ((reason,),) = (each.reasons for each in report_of(state).safeguards if each.name == "spare-leader")
    assert (reason.message, reason.remedy) == ("b is stopping", REPLICA_REMEDY)
    assert unable_candidates(state, "default").advise(state) == REPLICA_REMEDY


def with_separate_servers(registered: str, **hours_ago: int) -> ClusterState:
    """Return the state in which only node a runs. Of the others, the `registered` ones have died."""
    ms_ago = {name: hours * HOUR_MS for name, hours in hours_ago.items()}
    state = without_agents(f"a{registered}")
    inventories = {name: state.inventories[name] for name in f"a{registered}"}
    return replace(state, alive={"a"}, conditions={}, last_seen_ms_ago=ms_ago, inventories=inventories)


@pytest.mark.parametrize(
    ("state", "names"),
    [
        pytest.param(with_separate_servers("bc", b=2, c=1), "b, c", id="both died"),
        pytest.param(with_separate_servers("b", b=1, c=2), "b", id="death after a scale-in"),
        pytest.param(with_separate_servers("b", b=1), "b", id="death a day after a scale-in"),
        pytest.param(with_separate_servers("b", b=2, c=1), "", id="scale-in after a death"),
        pytest.param(with_separate_servers("", b=1, c=1), "", id="scale-in"),
        pytest.param(
            with_node(with_separate_servers("bc", b=2, c=1), "c", paused=True), "", id="killed after a drain"
        ),
    ],
)
def test_group_with_separate_servers_reports_only_the_death_of_its_last_spare(state, names) -> None:
    """A node that has deregistered, or was paused, was meant to go."""
    causes = [problem.cause for problem in find_problems(state) if problem.kind == "no-spare"]
    assert causes == ([f"the agent has stopped on {names}"] if names else [])


def test_alert_about_a_dead_spare_ends_when_the_registry_forgets_it() -> None:
    """The problem is no longer listed then, so its alert must not stay open."""
    state = with_separate_servers("b", b=1)
    (problem,) = (each for each in find_problems(state) if each.kind == "no-spare")
    assert find_resolution(state, problem) is None
    assert find_resolution(with_separate_servers(""), problem) == "removed"
