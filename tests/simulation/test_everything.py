"""All invariants hold with faults, operator commands, jobs and quorum changes combined."""

from collections.abc import Callable

import pytest

from tests.simulation.parameters import DRAIN, RELOAD
from tests.simulation.soak import EVERYTHING
from tests.simulation.trials import (
    ENOUGH_SEEDS,
    SEEDS_TIMEOUT_S,
    assert_deterministic,
    assert_invariants_hold,
)

SEED_DIVISOR = 15
"""This test runs the configured number of seeds divided by this."""
MUST_HAPPEN = (
    *("crontab: the quorum changes", "change: begins", "change: ends", "change: a node goes back"),
    *(f"fault: {RELOAD}", f"fault: {DRAIN}"),
    *("tick: started", "tick: done", "tick: missed, and a call said so", "a tick in the calm"),
)


@pytest.mark.timeout(SEEDS_TIMEOUT_S)
def test_invariants_hold_with_all_features_combined(seeds: int, figures: Callable[[str], None]) -> None:
    """Each tick starts at most once, even on joint quorums with agents at adjacent steps of a change."""
    summary = assert_invariants_hold(EVERYTHING, max(1, seeds // SEED_DIVISOR), figures)
    not_reached = [what for what in MUST_HAPPEN if not summary.counts[what]]
    assert seeds < ENOUGH_SEEDS or not_reached == []


@pytest.mark.timeout(SEEDS_TIMEOUT_S)
def test_combined_simulation_is_deterministic() -> None:
    """Two runs of one seed have the same transcript."""
    assert_deterministic(EVERYTHING)
