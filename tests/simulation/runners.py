"""The seeded simulations, by name."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from tests.simulation import catch_up_seeds, deploy_seeds, jobs_fault_schedule, required_events, seeds
from tests.simulation.everything_fault_schedule import CombinedSimulation
from tests.simulation.jobs_mutants import JOB_MUTANTS
from tests.simulation.jobs_veto_mutants import VETO_MUTANTS
from tests.simulation.mutants import CHANGE_MUTANTS, LEASE_MUTANTS, OPERATOR_MUTANTS, Mutant


@dataclass(frozen=True, slots=True)
class SeedRunner:
    """A seed runner, the events that `enough_seeds` seeds must cover, and the mutants of its rules."""

    run_seed: Callable[..., seeds.SeedResult]
    must_happen: tuple[str, ...]
    mutants: tuple[Mutant, ...] = ()
    enough_seeds: int = 300


run_leases = partial(seeds.run_seed, reloads=True)
RUNNERS = {
    "everything": SeedRunner(
        partial(seeds.run_seed, simulation=CombinedSimulation),
        required_events.EVERYTHING_MUST_HAPPEN,
        enough_seeds=1500,
    ),
    "leases": SeedRunner(run_leases, required_events.MUST_HAPPEN, LEASE_MUTANTS),
    "operators": SeedRunner(
        partial(run_leases, operators=True), required_events.OPERATORS_MUST_HAPPEN, OPERATOR_MUTANTS
    ),
    "changes": SeedRunner(
        partial(run_leases, changes=True), required_events.CHANGES_MUST_HAPPEN, CHANGE_MUTANTS
    ),
    "ticks": SeedRunner(
        jobs_fault_schedule.run_seed,
        required_events.TICKS_MUST_HAPPEN,
        JOB_MUTANTS + VETO_MUTANTS,
        enough_seeds=200,
    ),
    "catch-up": SeedRunner(catch_up_seeds.run_seed, catch_up_seeds.MUST_HAPPEN),
    "deploys": SeedRunner(deploy_seeds.run_seed, deploy_seeds.MUST_HAPPEN),
}
