"""The seed runner for the combined simulation."""

from tests.simulation.everything_fault_schedule import EverythingStorm
from tests.simulation.seeds import Outcome, run_storm


def run_seed(seed: int, *, keeps_log: bool = False, checks_deadline: bool = True) -> Outcome:
    """Run one seed of the combined simulation, with the phases of the lease simulation."""
    return run_storm(seed, EverythingStorm(seed, keeps_log=keeps_log, checks_deadline=checks_deadline))
