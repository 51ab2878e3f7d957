"""How often a node publishes its resource usage."""

import pytest

from leader.base.durations import SECOND_NS
from leader.node.own_entry import vitals_interval_ns


@pytest.mark.parametrize("nodes", [1, 60, 61, 1000, 10_000])
def test_cluster_publishes_at_most_one_vitals_update_per_second(nodes: int) -> None:
    """This holds for any number of nodes, and no node publishes more than once a minute."""
    seconds = vitals_interval_ns(nodes) / SECOND_NS
    assert nodes / seconds <= 1
    assert seconds >= 60
