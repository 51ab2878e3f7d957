"""What a node publishes about itself, and how often."""

from types import SimpleNamespace

import pytest

from leader.base.durations import SECOND_NS
from leader.base.snapshot import UNSAVED_TERM
from leader.node.own_entry import describe_unfitness, vitals_interval_ns


@pytest.mark.parametrize("nodes", [1, 60, 61, 1000, 10_000])
def test_cluster_publishes_at_most_one_vitals_update_per_second(nodes: int) -> None:
    """This holds for any number of nodes, and no node publishes more than once a minute."""
    seconds = vitals_interval_ns(nodes) / SECOND_NS
    assert nodes / seconds <= 1
    assert seconds >= 60


@pytest.mark.parametrize(
    ("unhealthy_reason", "failing_disks", "expected"),
    [("", (False, False), ""), ("", (False, True), UNSAVED_TERM), ("its load", (True,), "its load")],
)
def test_node_is_unfit_if_any_election_cannot_save_its_term(
    unhealthy_reason, failing_disks, expected
) -> None:
    """A failed health check is the more useful reason."""
    eligibility = SimpleNamespace(unhealthy_reason=unhealthy_reason)
    electors = [SimpleNamespace(disk_fails=lambda _now, fails=fails: fails) for fails in failing_disks]
    assert describe_unfitness(eligibility, electors, 0) == expected
