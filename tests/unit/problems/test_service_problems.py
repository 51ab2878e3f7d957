"""The problems and messages about services, and when their alert ends."""

from dataclasses import replace

import pytest

from leader.display.services import service_lines
from leader.display.short_names import ShortNames
from leader.model.cluster_state import NodeConditions
from leader.model.services import ServiceMoveBlockReason, service_statuses
from leader.problems.kinds import ProblemKind
from leader.problems.model import AlertResolution, Problem
from leader.problems.service_problems import (
    BLOCKERS,
    crashed_block_problems,
    find_service_resolution,
    service_moves,
    service_problems,
)
from tests.simulation.alert_cluster import AlertCluster
from tests.unit.problems.service_examples import FAILING, STABLE, STARTED, WAITING

DOWN = Problem(ProblemKind.SERVICE_DOWN, "", election="default", node="a", subject="worker")


def state_with(**reports):
    """Return the state of a cluster that node a leads. Each node has a tuple of reports."""
    return replace(AlertCluster([]).state("a"), services=service_statuses(reports, {"default": "a"}))


@pytest.mark.parametrize(
    ("crashed", "waiting", "election", "alive", "is_problem"),
    [
        ("a", "b", "default", "abc", True),
        pytest.param("c", "b", "default", "abc", False, id="crash on a follower"),
        pytest.param("a", "a", "default", "abc", False, id="wait on the leader"),
        pytest.param("a", "b", "reports", "abc", False, id="wait in another election"),
        pytest.param("a", "b", "default", "ac", False, id="wait on a dead node"),
    ],
)
def test_crashed_block_is_a_problem_only_on_the_leader_and_with_a_waiting_copy(
    crashed, waiting, election, alive, is_problem
):
    """Node a leads."""
    conditions = {
        node: NodeConditions(
            crashed_blocks=("default",) * (node == crashed), waiting_blocks=(election,) * (node == waiting)
        )
        for node in "abc"
    }
    state = replace(state_with(), conditions=conditions, alive=set(alive))
    assert bool(list(crashed_block_problems(state))) == is_problem


def test_each_blocker_has_a_message():
    """Otherwise the alert would not say why nothing moves."""
    assert BLOCKERS.keys() == set(ServiceMoveBlockReason)


def test_each_service_that_is_down_has_a_problem():
    """A follower's failure is none."""
    mailer, worker = service_problems(state_with(a=(FAILING, replace(FAILING, name="mailer"))))
    assert (mailer.subject, mailer.detail) == ("mailer", "also down: worker")
    assert mailer.key != worker.key == DOWN.key
    assert list(service_problems(state_with(a=(STARTED,), b=(FAILING,)))) == []


def test_move_names_the_latest_failure_once_the_service_is_stable():
    """Until then it may be broken everywhere."""
    followers = {"b": (replace(FAILING, failed_ms=2000),), "c": (FAILING,)}
    assert service_moves(state_with(a=(STARTED,), **followers)) == []
    (move,) = service_moves(state_with(a=(STABLE,), **followers))
    assert (move.message, move.at_ms) == ("service worker moved to a: it failed on b with exit code 3", 2000)


@pytest.mark.parametrize(
    ("reports", "changes", "resolution"),
    [
        ({"a": (STABLE,)}, {}, AlertResolution.RECOVERED),
        ({"a": (STARTED,)}, {}, None),
        ({"b": (WAITING,)}, {}, None),
        ({}, {}, AlertResolution.REMOVED),
        ({}, {"recently_seen": {"rebooting"}}, None),
        ({}, {"is_service_state_complete": False}, None),
    ],
    ids=["stable", "just started", "older leader", "removed", "reboot", "feature down"],
)
def test_alert_ends_only_with_proof(reports, changes, resolution):
    """What is absent is not healthy."""
    assert find_service_resolution(replace(state_with(**reports), **changes), DOWN) == resolution


@pytest.mark.parametrize(
    ("reports", "leader", "text"),
    [
        ({"a": (STABLE,), "b": (WAITING,)}, "a", "is running on a; waiting on b"),
        ({"a": (STABLE,), "b": (FAILING,)}, "a", "is running on a; failed earlier on b (shown for 1h)"),
        ({"a": (FAILING,), "b": (FAILING,)}, "a", "is failing on a (exit code 3); failing on b"),
        ({"a": (WAITING,)}, "a", "has not started yet on a"),
        ({"a": (FAILING,)}, "a", "is failing on a (exit code 3)"),
        ({"a": (), "b": (WAITING,)}, "a", "is absent on a; waiting on b"),
        ({"b": (WAITING,)}, "a", "may be running on a, which reports no services; waiting on b"),
        ({"b": (WAITING,)}, "", "has no leader; waiting on b"),
        ({"b": (FAILING,)}, "", "has no leader; failed earlier on b (shown for 1h)"),
    ],
)
def test_status_line_begins_with_the_state_on_the_leader(reports, leader, text):
    """Only a running service is shown without a warning's colour."""
    (line,) = service_lines(service_statuses(reports, {"default": leader}), ShortNames(), with_election=False)
    assert (line.text, line.style) == (f"service worker {text}", "" if "is running" in text else "yellow")
