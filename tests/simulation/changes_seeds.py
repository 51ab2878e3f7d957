"""The seed runner for simulations with continual quorum changes."""

from tests.simulation import seeds


def run_seed(seed: int, *, keeps_log: bool = False, checks_deadline: bool = True) -> seeds.SeedResult:
    """Run one seed of the lease simulation with quorum changes."""
    return seeds.run_seed(seed, keeps_log=keeps_log, checks_deadline=checks_deadline, changes=True)
