"""A crontab on every node, seed by seed: each tick starts once at most, and else somebody says why."""

from collections.abc import Callable

import pytest

from tests.simulation.jobs_parameters import MID_CLAIM_FAULTS
from tests.simulation.jobs_summary import VETOES_MUST_HAPPEN
from tests.simulation.soak import TICKS
from tests.simulation.trials import ENOUGH_SEEDS, assert_deterministic, assert_invariants_hold

SHARE = 2
"""Of so many seeds of the leases, one of the ticks is run."""
MUST_HAPPEN = (
    *(f"strike: {fault} before a claim" for fault in MID_CLAIM_FAULTS),
    *(f"claim: {verdict}" for verdict in ("granted", "yours", "not-holder")),
    *(f"decision: {decision}" for decision in ("yours", "taken", "overlaps", "missed")),
    *("once: asks again", "report: done", "report: failed", "report: interrupted", "report: missed"),
    *("tick: started", "tick: done", "tick: missed, and a call said so"),
    *VETOES_MUST_HAPPEN,
)


@pytest.mark.timeout(600)
def test_every_tick_starts_once_or_is_told(seeds: int, figures: Callable[[str], None]) -> None:
    """Whatever happens around a tick; and no fault, verdict or decision that never came up."""
    account = assert_invariants_hold(TICKS, max(1, seeds // SHARE), figures)
    never = [what for what in MUST_HAPPEN if not account.counts[what]]
    assert seeds < ENOUGH_SEEDS or never == []


def test_a_seed_of_ticks_says_the_same_each_time() -> None:
    """One seed decides all: a second run of it has the same transcript."""
    assert_deterministic(TICKS)
