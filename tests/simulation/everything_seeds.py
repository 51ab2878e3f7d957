"""The seed runner for the combined simulation."""

from tests.simulation.everything_fault_schedule import CombinedSimulation
from tests.simulation.seeds import SeedResult, run_fault_schedule


def run_seed(seed: int, *, keeps_log: bool = False, checks_deadline: bool = True) -> SeedResult:
    """Run one seed of the combined simulation, with the phases of the lease simulation."""
    return run_fault_schedule(
        seed, CombinedSimulation(seed, keeps_log=keeps_log, checks_deadline=checks_deadline)
    )
