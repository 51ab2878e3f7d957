"""A missed run starts late, only a rerun starts twice, and the checker notices when a rule is removed."""

import pytest

from tests.simulation import catch_up_claim_scenarios, catch_up_scenarios, rerun_scenarios
from tests.simulation.catch_up_seeds import MUST_HAPPEN, run_seed
from tests.simulation.loader import ROOT
from tests.simulation.scenario_mutants import ScenarioMutant

pytestmark = pytest.mark.stage("simulation")

SCENARIOS = catch_up_scenarios.SCENARIOS | catch_up_claim_scenarios.SCENARIOS | rerun_scenarios.SCENARIOS
MUTANTS = catch_up_scenarios.MUTANTS + catch_up_claim_scenarios.MUTANTS + rerun_scenarios.MUTANTS


@pytest.mark.stage("virtual")
@pytest.mark.parametrize("name", SCENARIOS)
def test_scenario_has_the_expected_starts(name: str) -> None:
    """The real code passes each scenario that kills a mutant."""
    SCENARIOS[name]()


@pytest.mark.stage("virtual")
def test_every_mutant_still_matches_the_source() -> None:
    """A stale mutant is noticed without the slow tests."""
    assert not [m.name for m in MUTANTS if (ROOT / m.file).read_text().count(m.old) != 1]


@pytest.mark.stage("mutants")
@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_scenario_kills_its_mutant(mutant: ScenarioMutant) -> None:
    """The expected promise must break; a crash does not count."""
    assert mutant.is_killed()


@pytest.mark.timeout(600)
def test_random_faults_repeat_no_run_and_reach_every_case() -> None:
    """The faults include data loss, clock steps, changes of leader and power failures just after a start."""
    outcomes = [run_seed(seed) for seed in range(60)]
    assert not {outcome.seed: outcome.what for outcome in outcomes if outcome.broken}
    assert not [case for case in MUST_HAPPEN if not any(outcome.counts[case] for outcome in outcomes)]
