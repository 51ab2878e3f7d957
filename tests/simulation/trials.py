"""Assertions shared by the simulation tests: all invariants hold, and seeds are deterministic."""

from collections.abc import Callable

from tests.simulation.seeds import SeedResult
from tests.simulation.soak import SeedRunner, print_line
from tests.simulation.summary import SeedSummary

SHOWN_BROKEN, SHOWN_LINES = 3, 200


SEEDS_TIMEOUT_S = 1800
"""Longer than a whole test run: at their low priority, many seeds may finish only after all other tests."""
ENOUGH_SEEDS = 100
"""Minimum `--seeds` at which each test covers all its required events."""


def assert_invariants_hold(runner: SeedRunner, seeds: int, figures: Callable[[str], None]) -> SeedSummary:
    """Run seeds from 0 and return their summary, printing the transcript tails of the first failures.

    Raises:
        AssertionError: a seed violated an invariant.
    """
    summary = SeedSummary(must_happen=runner.must_happen).add_all(map(runner.run_seed, range(seeds)))
    figures("\n".join(summary.lines()))
    for outcome in summary.broken[:SHOWN_BROKEN]:
        print_line(f"\nseed {outcome.seed}: {outcome.what}")
        print_line("\n".join(runner.run_seed(outcome.seed, keeps_log=True).log[-SHOWN_LINES:]))
    assert not summary.broken, [outcome.seed for outcome in summary.broken]
    return summary


def assert_deterministic(runner: SeedRunner) -> SeedResult:
    """Run one seed twice and return its result.

    Raises:
        AssertionError: the two transcripts or event counts differ.
    """
    first, second = (runner.run_seed(7, keeps_log=True) for _ in range(2))
    assert first.log == second.log
    assert first.counts == second.counts
    return first
