"""All invariants hold while operators continually hand over, pause and restart nodes."""

from collections.abc import Callable

import pytest

from tests.simulation.fault_schedule import HANDOVER_KINDS
from tests.simulation.parameters import DRAIN, JOB, OPERATORS, RELOAD
from tests.simulation.soak import OPERATORS as RUNNER
from tests.simulation.trials import ENOUGH_SEEDS, SEEDS_TIMEOUT_S, assert_invariants_hold

SEED_DIVISOR = 5
"""This test runs the configured number of seeds divided by this."""
MUST_HAPPEN = (
    *(f"fault: {act}" for act in OPERATORS),
    *(f"planned hand-over {way}" for way in HANDOVER_KINDS),
    *("step-down: accepted", "step-down: refused"),
    "a leader made room",
    *(f"fault: {RELOAD}", "hooks: gained", "hooks: lost"),
    *(f"fault: {DRAIN}", f"fault: {JOB}", "drain: given up", "drain: hands over"),
)


@pytest.mark.timeout(SEEDS_TIMEOUT_S)
def test_invariants_hold_during_operator_commands(seeds: int, figures: Callable[[str], None]) -> None:
    """Leaderless periods are short, two nodes never lead, and each preemption is justified and delayed."""
    summary = assert_invariants_hold(RUNNER, max(1, seeds // SEED_DIVISOR), figures)
    not_reached = [what for what in MUST_HAPPEN if not summary.counts[what]]
    assert seeds < ENOUGH_SEEDS or not_reached == []
