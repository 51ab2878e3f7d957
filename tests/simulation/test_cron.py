"""Leadership follows cron in the simulation, and the checkers notice when a rule is removed."""

import pytest

from tests.simulation import cron_calls
from tests.simulation.cron_call_mutants import CALL_MUTANTS, CALL_SCENARIOS
from tests.simulation.cron_mutants import CRON_MUTANTS, SCENARIOS
from tests.simulation.cron_seeds import MUST_HAPPEN, run_scenario, run_seed
from tests.simulation.loader import ROOT, load
from tests.simulation.mutants import Mutant


@pytest.mark.parametrize("name", SCENARIOS)
def test_scenario_violates_no_invariant(name: str) -> None:
    """The real code passes each scenario that kills a mutant."""
    assert not run_scenario(SCENARIOS[name]).what


def test_every_mutant_still_matches_the_source() -> None:
    """A stale mutant is noticed without the slow tests."""
    assert not [m.name for m in CRON_MUTANTS + CALL_MUTANTS if (ROOT / m.file).read_text().count(m.old) != 1]


@pytest.mark.slow
@pytest.mark.parametrize("mutant", CRON_MUTANTS + CALL_MUTANTS, ids=lambda mutant: mutant.name)
def test_scenario_kills_its_mutant(mutant: Mutant) -> None:
    """A checker must fail; a crash does not count."""
    assert load(mutant, mutant.seeds).run_scenario((SCENARIOS | CALL_SCENARIOS)[mutant.story]).broken


@pytest.mark.parametrize("seed", range(2))
def test_random_cron_faults_violate_no_invariant(seed: int) -> None:
    """Priorities, preemption and versions are random too."""
    assert not run_seed(seed).what


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_many_seeds_violate_no_invariant_and_reach_every_case() -> None:
    """Every fault and every blocker occurs."""
    outcomes = [run_seed(seed) for seed in range(25)] + [*map(run_scenario, SCENARIOS.values())]
    assert not {outcome.seed: outcome.what for outcome in outcomes if outcome.broken}
    assert not [case for case in MUST_HAPPEN if not any(outcome.counts[case] for outcome in outcomes)]


@pytest.mark.slow
@pytest.mark.parametrize("name", CALL_SCENARIOS)
def test_waiting_call_scenario_has_the_expected_leaders_and_repeats_no_run(name: str) -> None:
    """The real code passes each scenario that kills a mutant."""
    assert not cron_calls.run_scenario(CALL_SCENARIOS[name]).what


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(12))
def test_random_delays_cause_no_handover_and_repeat_no_run(seed: int) -> None:
    """No node has a crontab scan, so only the pattern of the calls prevents a hand-over."""
    assert not cron_calls.run_scenario(cron_calls.random_delay_scenario(seed), seed).what
