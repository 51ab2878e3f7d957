"""The whole system under random faults: all invariants hold, and every kind of fault occurs."""

from collections.abc import Callable

import pytest

from tests.simulation.soak import LEASES
from tests.simulation.trials import (
    ENOUGH_SEEDS,
    SEEDS_TIMEOUT_S,
    assert_deterministic,
    assert_invariants_hold,
)


@pytest.mark.timeout(SEEDS_TIMEOUT_S)
def test_invariants_hold_for_every_seed(seeds: int, figures: Callable[[str], None]) -> None:
    """There is at most one leader, terms increase, and a leader is elected soon after the faults."""
    summary = assert_invariants_hold(LEASES, seeds, figures)
    assert seeds < ENOUGH_SEEDS or not summary.never()


def test_lease_simulation_is_deterministic_and_lasts_sixty_leases() -> None:
    """Two runs of one seed have the same transcript."""
    assert assert_deterministic(LEASES).leases >= 60
