"""A world with everything on: faults, operators, ticks, a quorum that changes; every promise holds."""

from collections.abc import Callable

import pytest

from tests.simulation.parameters import DRAIN, RELOAD
from tests.simulation.soak import EVERYTHING
from tests.simulation.trials import ENOUGH_SEEDS, assert_deterministic, assert_invariants_hold

SHARE = 15
"""Of so many seeds of the leases, one of these is run."""
MUST_HAPPEN = (
    *("crontab: the quorum changes", "change: begins", "change: ends", "change: a node goes back"),
    *(f"fault: {RELOAD}", f"fault: {DRAIN}"),
    *("tick: started", "tick: done", "tick: missed, and a call said so", "a tick in the calm"),
)


@pytest.mark.timeout(600)
def test_every_promise_holds_with_everything_on(seeds: int, figures: Callable[[str], None]) -> None:
    """Ticks are claimed over joint quorums, by agents of neighbouring steps: each starts once at most."""
    account = assert_invariants_hold(EVERYTHING, max(1, seeds // SHARE), figures)
    never = [what for what in MUST_HAPPEN if not account.counts[what]]
    assert seeds < ENOUGH_SEEDS or never == []


@pytest.mark.timeout(600)
def test_a_seed_of_everything_says_the_same_each_time() -> None:
    """One seed decides all: a second run of it has the same transcript."""
    assert_deterministic(EVERYTHING)
