"""What a node tells the others of itself, and how often."""

import pytest

from leader.agent.membership import vitals_interval_ns
from leader.clock import SECOND_NS


@pytest.mark.parametrize("nodes", [1, 60, 61, 1000, 10_000])
def test_figures_that_change_all_the_time_are_one_text_a_second_to_read_at_most(nodes: int) -> None:
    """However many nodes there are; and no node tells them more often than once a minute."""
    seconds = vitals_interval_ns(nodes) / SECOND_NS
    assert nodes / seconds <= 1
    assert seconds >= 60
