"""Every lost `is-leader` run is reported, a calm cluster reports none, and the checker notices a mutant."""

import pytest

from tests.simulation.is_leader_scenarios import (
    IS_LEADER_MUTANTS,
    ONE_DIGEST,
    SCENARIOS,
    broken_promise,
    nodes_without_cause,
)
from tests.simulation.is_leader_seeds import MUST_HAPPEN, run_seed
from tests.simulation.loader import ROOT, load
from tests.simulation.mutants import Mutant

SEEDS = range(50)


@pytest.mark.parametrize("name", SCENARIOS)
def test_scenario_breaks_no_promise(name: str) -> None:
    """The real code passes each scenario that kills a mutant."""
    assert not broken_promise(name)


def test_every_mutant_still_matches_the_source() -> None:
    """A stale mutant is noticed without the slow tests."""
    assert not [m.name for m in IS_LEADER_MUTANTS if (ROOT / m.file).read_text().count(m.old) != 1]


@pytest.mark.parametrize("seed", range(2))
def test_random_faults_break_no_promise(seed: int) -> None:
    """Odd seeds also have a `once` line."""
    assert not run_seed(seed).what


@pytest.mark.slow
@pytest.mark.parametrize("hangs", [False, True], ids=["dead cron", "hung cron"])
def test_every_node_reports_the_cron_fault_at_any_heartbeat_phase(*, hangs: bool) -> None:
    """In a few seeds, a node learns of a dead cron only after the hand-over."""
    assert not {seed: nodes for seed in range(60) if (nodes := nodes_without_cause(seed, hangs=hangs))}


@pytest.mark.slow
@pytest.mark.parametrize("mutant", IS_LEADER_MUTANTS, ids=lambda mutant: mutant.name)
def test_scenario_kills_its_mutant(mutant: Mutant) -> None:
    """The expected promise must break; a crash does not count."""
    assert load(mutant, broken_promise.__module__).broken_promise(mutant.story) == mutant.rule


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_many_seeds_break_no_promise_and_reach_every_case() -> None:
    """Each fault, operation and older version occurs."""
    results = [run_seed(seed) for seed in SEEDS]
    assert not {result.seed: result.what for result in results if result.broken}
    assert not [case for case in MUST_HAPPEN if not any(result.counts[case] for result in results)]


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_random_faults_hide_a_lost_run_without_the_dates_of_the_lines() -> None:
    """The seeds alone find that one edited line hides the runs of the others."""
    mutated = load(ONE_DIGEST, run_seed.__module__)
    assert any(mutated.run_seed(seed).broken == "reported" for seed in SEEDS)
