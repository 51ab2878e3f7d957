"""With a crontab on every node, each tick starts at most once, and a tick that does not is reported."""

from collections.abc import Callable

import pytest

from tests.simulation.jobs_parameters import MID_CLAIM_FAULTS
from tests.simulation.jobs_summary import VETOES_MUST_HAPPEN
from tests.simulation.soak import TICKS
from tests.simulation.trials import (
    ENOUGH_SEEDS,
    SEEDS_TIMEOUT_S,
    assert_deterministic,
    assert_invariants_hold,
)

SEED_DIVISOR = 2
"""This test runs the configured number of seeds divided by this."""
MUST_HAPPEN = (
    *(f"strike: {fault} before a claim" for fault in MID_CLAIM_FAULTS),
    *(f"confirm: {verdict}" for verdict in ("holder", "not-holder")),
    *(f"claim: {verdict}" for verdict in ("granted", "yours", "not-holder")),
    *(f"decision: {decision}" for decision in ("yours", "taken", "overlaps", "missed")),
    *("once: asks again", "report: done", "report: failed", "report: interrupted", "report: missed"),
    *("tick: started", "tick: done", "tick: missed, and a call said so"),
    *VETOES_MUST_HAPPEN,
)


@pytest.mark.timeout(SEEDS_TIMEOUT_S)
def test_every_tick_starts_once_or_is_reported(seeds: int, figures: Callable[[str], None]) -> None:
    """Every fault, verdict and decision must also occur at least once."""
    summary = assert_invariants_hold(TICKS, max(1, seeds // SEED_DIVISOR), figures)
    not_reached = [what for what in MUST_HAPPEN if not summary.counts[what]]
    assert seeds < ENOUGH_SEEDS or not_reached == []


def test_job_simulation_is_deterministic() -> None:
    """Two runs of one seed have the same transcript."""
    assert_deterministic(TICKS)
