"""A deploy repeats and invents no run, untouched lines are caught up, and each clause of R12 is needed."""

import pytest

from tests.simulation.deploy_mutants import DEPLOY_MUTANTS, NO_PROOF
from tests.simulation.deploy_scenarios import SCENARIOS
from tests.simulation.deploy_seeds import MUST_HAPPEN, run_seed
from tests.simulation.loader import ROOT, load
from tests.simulation.mutants import Mutant

SEEDS = range(60)


@pytest.mark.parametrize("name", SCENARIOS)
def test_scenario_has_the_expected_starts(name: str) -> None:
    """The real code passes each scenario that kills a mutant."""
    SCENARIOS[name]()


def test_every_mutant_still_matches_the_source() -> None:
    """A stale mutant is noticed without the slow tests."""
    assert not [m.name for m in DEPLOY_MUTANTS if (ROOT / m.file).read_text().count(m.old) != 1]


@pytest.mark.slow
@pytest.mark.parametrize("mutant", DEPLOY_MUTANTS, ids=lambda mutant: mutant.name)
def test_scenario_kills_its_mutant(mutant: Mutant) -> None:
    """The expected promise must break; a crash does not count."""
    assert load(mutant, mutant.seeds).broken_promise(mutant.story) == mutant.rule


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_random_deploys_repeat_no_run_and_reach_every_case() -> None:
    """Each kind of edit, rollout and outage occurs, and a run is caught up after each kind of outage."""
    outcomes = [run_seed(seed) for seed in SEEDS]
    assert not {outcome.seed: outcome.what for outcome in outcomes if outcome.broken}
    assert not [case for case in MUST_HAPPEN if not any(outcome.counts[case] for outcome in outcomes)]


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_random_deploys_repeat_and_invent_runs_without_r12() -> None:
    """The seeds alone find both kinds of wrong start."""
    mutated, missing = load(NO_PROOF, "tests.simulation.deploy_seeds"), {"once", "owed"}
    for seed in SEEDS:
        missing.discard(mutated.run_seed(seed).broken)
        if not missing:
            break
    assert not missing
