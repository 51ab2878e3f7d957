"""One node records an election's missed runs."""

from dataclasses import replace

import pytest

from leader.jobs.missed_runs.schedule_check import is_checker
from tests.unit.problems.safeguard_examples import healthy_state


@pytest.mark.parametrize(("unable", "expected"), [("", True), ("a", False), ("b", True), ("ab", True)])
def test_leader_checks_unless_only_another_node_is_able_to(unable, expected):
    """This node is a, and leads."""
    state = replace(healthy_state(), nodes_unable_to_check=frozenset(unable))
    assert is_checker(state, "default") == expected
