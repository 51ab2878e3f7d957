"""A world in which operators hand over, pause and restart nodes all the time: every promise holds."""

from collections.abc import Callable

import pytest

from tests.simulation.fault_schedule import HANDOVER_KINDS
from tests.simulation.parameters import DRAIN, JOB, OPERATORS, RELOAD
from tests.simulation.soak import OPERATORS as PROGRAM
from tests.simulation.trials import ENOUGH_SEEDS, assert_invariants_hold

SHARE = 5
"""Of so many seeds of the leases, one of these is run."""
MUST_HAPPEN = (
    *(f"fault: {act}" for act in OPERATORS),
    *(f"planned hand-over {way}" for way in HANDOVER_KINDS),
    *("step-down: accepted", "step-down: refused"),
    "a leader made room",
    *(f"fault: {RELOAD}", "hooks: gained", "hooks: lost"),
    *(f"fault: {DRAIN}", f"fault: {JOB}", "drain: given up", "drain: hands over"),
)


@pytest.mark.timeout(600)
def test_every_promise_holds_while_operators_hand_over_all_the_time(
    seeds: int, figures: Callable[[str], None]
) -> None:
    """Nobody is leaderless for long, two never lead, and each preemption had its reason and its pause."""
    account = assert_invariants_hold(PROGRAM, max(1, seeds // SHARE), figures)
    never = [what for what in MUST_HAPPEN if not account.counts[what]]
    assert seeds < ENOUGH_SEEDS or never == []
