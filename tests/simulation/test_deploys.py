"""A deploy repeats and invents no run, untouched lines are caught up, and each clause of R12 is needed."""

import pytest

from tests.simulation import deploy_loaded_scenarios, deploy_reload_scenarios, deploy_scenarios
from tests.simulation.deploy_mutants import MUTANTS, TRUSTS_THE_SCAN
from tests.simulation.deploy_seeds import MUST_HAPPEN, run_seed
from tests.simulation.loader import ROOT, load
from tests.simulation.scenario_mutants import ScenarioMutant

pytestmark = pytest.mark.stage("simulation")

SEEDS = range(60)
MAX_SEEDS = 300
"""A test goes on beyond `SEEDS` until it has found a rare case."""
SCENARIOS = deploy_scenarios.SCENARIOS | deploy_reload_scenarios.SCENARIOS | deploy_loaded_scenarios.SCENARIOS
(NO_PROOF,) = (mutant for mutant in MUTANTS if mutant.name == "every recorded miss is owed")
"""The rule of version 0.3."""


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


@pytest.mark.timeout(1200)
def test_random_deploys_repeat_no_run_and_reach_every_case() -> None:
    """Each kind of edit, rollout and outage occurs, and a run is caught up after each kind of outage."""
    missing = set(MUST_HAPPEN)
    for seed in range(MAX_SEEDS):
        if seed not in SEEDS and not missing:
            break
        outcome = run_seed(seed)
        assert not outcome.broken, (seed, outcome.what)
        missing -= {case for case in missing if outcome.counts[case]}
    assert not missing


@pytest.mark.timeout(600)
def test_random_deploys_repeat_and_invent_runs_without_r12() -> None:
    """The seeds alone find both kinds of wrong start."""
    mutated, missing = load(NO_PROOF, "tests.simulation.deploy_seeds"), {"once", "owed"}
    for seed in SEEDS:
        missing.discard(mutated.run_seed(seed).broken)
        if not missing:
            break
    assert not missing


@pytest.mark.timeout(600)
def test_random_deploys_repeat_a_run_if_unloaded_lines_are_owed() -> None:
    """The seeds alone find the second start after a change that cron has overlooked."""
    mutated = load(TRUSTS_THE_SCAN, "tests.simulation.deploy_seeds")
    seeds = range(len(SEEDS), MAX_SEEDS)
    overlooked = (seed for seed in seeds if not mutated.DeploySimulation(seed, keeps_log=False).is_ordinary)
    assert any(mutated.run_seed(seed).broken == "once" for seed in overlooked)
