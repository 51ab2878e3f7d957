"""The message about a Redis server whose machine is down."""

from dataclasses import replace

import pytest

from leader.base.durations import HOUR_MS
from leader.model.cluster_state import ClusterState, NodeConditions
from leader.model.cron_readiness import CronReadiness, NodeCronReadinessFault
from leader.model.server_hosts import ServerFault
from leader.problems.problem_rules import find_problems
from tests.unit.problems.safeguard_examples import healthy_state, with_view

REFUSED = "Redis server c refuses connections; start its server"


def without_machine_c(node_ms_ago: int, server_ms_ago: int | None) -> ClusterState:
    """Return the state of three machines after the node and the server of c have stopped."""
    state = healthy_state("abc")
    lost = replace(state.view.instances[2], votes=False, answered_ms_ago=server_ms_ago, problem=REFUSED)
    state = with_view(state, instances=(*state.view.instances[:2], lost))
    return replace(
        state,
        alive={"a", "b"},
        server_faults={"c": ServerFault("Redis server c refuses connections", advice="start its server")},
        last_seen_ms_ago={"a": 0, "c": node_ms_ago},
        started_ms=state.now_ms - HOUR_MS,
    )


def server_message(state: ClusterState) -> str:
    """Return the message of the only problem of a server."""
    (message,) = (problem.message for problem in find_problems(state) if problem.kind == "server-down")
    return message


@pytest.mark.parametrize(("node_ms_ago", "server_ms_ago"), [(310_000, 300_000), (2 * HOUR_MS, None)])
def test_dead_machine_is_named_with_the_remaining_reserves(
    node_ms_ago: int, server_ms_ago: int | None
) -> None:
    """A paused node is no spare leader."""
    state = without_machine_c(node_ms_ago, server_ms_ago)
    assert server_message(state) == (
        "c is down, and Redis server c refuses connections (1 spare leader; 2 of 3 Redis servers left)"
    )
    state = replace(state, conditions={"b": NodeConditions(contends=False)})
    assert server_message(state).endswith("(no spare leader; 2 of 3 Redis servers left)")


@pytest.mark.parametrize("fault", [fault for fault in CronReadiness if fault.is_fault])
def test_node_with_a_cron_fault_is_no_spare_leader(fault: CronReadiness) -> None:
    """It would lead, but start no job."""
    state = replace(
        without_machine_c(1000, 1000), cron_faults=[NodeCronReadinessFault("default", "b", fault)]
    )
    assert "(no spare leader;" in server_message(state)


def test_node_with_a_stopped_cron_is_no_spare_leader_without_follow_cron() -> None:
    """Only its inventory shows the fault."""
    state = without_machine_c(1000, 1000)
    node = state.inventories["b"]
    stopped = replace(node, status=replace(node.status, cron_running=False))
    state = replace(state, inventories={**state.inventories, "b": stopped})
    assert "(no spare leader;" in server_message(state)


@pytest.mark.parametrize("server_ms_ago", [300_000, None])
def test_node_that_stopped_at_another_time_is_not_named(server_ms_ago: int | None) -> None:
    """It probably has another machine."""
    assert server_message(without_machine_c(HOUR_MS // 2, server_ms_ago)) == REFUSED


def test_node_without_a_majority_calls_no_machine_down() -> None:
    """It may be cut off itself."""
    assert server_message(with_view(without_machine_c(1000, 1000), tolerates=-1)) == REFUSED
