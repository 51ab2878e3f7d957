"""All invariants hold while the quorum is continually reconfigured, one step and one node at a time."""

from collections.abc import Callable

import pytest

from tests.simulation.soak import CHANGES
from tests.simulation.trials import ENOUGH_SEEDS, SEEDS_TIMEOUT_S, assert_invariants_hold

SEED_DIVISOR = 5
"""This test runs the configured number of seeds divided by this."""
MUST_HAPPEN = ("change: begins", "change: ends", "change: a node goes on", "change: a node goes back")


@pytest.mark.timeout(SEEDS_TIMEOUT_S)
def test_invariants_hold_during_quorum_changes(seeds: int, figures: Callable[[str], None]) -> None:
    """All other faults occur too, including nodes one step behind and servers that lose data or lag."""
    summary = assert_invariants_hold(CHANGES, max(1, seeds // SEED_DIVISOR), figures)
    not_reached = [what for what in MUST_HAPPEN if not summary.counts[what]]
    assert seeds < ENOUGH_SEEDS or not_reached == []
