"""A world in which the quorum is changed all the time, step by step and node by node: every promise holds."""

from collections.abc import Callable

import pytest

from tests.simulation.soak import CHANGES
from tests.simulation.trials import ENOUGH_SEEDS, assert_invariants_hold

SHARE = 5
"""Of so many seeds of the leases, one of these is run."""
MUST_HAPPEN = ("change: begins", "change: ends", "change: a node goes on", "change: a node goes back")


@pytest.mark.timeout(600)
def test_every_promise_holds_while_the_quorum_changes(seeds: int, figures: Callable[[str], None]) -> None:
    """Amid all other faults, with nodes a step behind and instances that forget or lag behind."""
    account = assert_invariants_hold(CHANGES, max(1, seeds // SHARE), figures)
    never = [what for what in MUST_HAPPEN if not account.counts[what]]
    assert seeds < ENOUGH_SEEDS or never == []
