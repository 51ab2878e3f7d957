"""What a verdict concludes from the status."""

from dataclasses import replace

import pytest

from leader.problems.model import ProblemReport
from leader.problems.verdict import Verdict
from tests.unit.display.examples import DEFAULT, HEALTHY


@pytest.mark.parametrize(
    ("has_leaders", "tolerates", "is_electing"),
    [((True, True), 0, False), ((True, False), 0, True), ((True, False), -1, False)],
)
def test_cluster_is_electing_if_any_election_lacks_a_leader_despite_a_majority(
    has_leaders, tolerates, is_electing
):
    """The status shows it before the problem is listed."""
    elections = tuple(DEFAULT if has_leader else replace(DEFAULT, leader=None) for has_leader in has_leaders)
    view = replace(HEALTHY, elections=elections, tolerates=tolerates)
    assert Verdict(view, ProblemReport("web-1", 0)).is_electing == is_electing
