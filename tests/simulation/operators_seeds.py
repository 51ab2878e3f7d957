"""Seed runner for simulations with frequent operator actions."""

from tests.simulation import seeds


def run_seed(seed: int, *, keeps_log: bool = False, checks_deadline: bool = True) -> seeds.SeedResult:
    """Run the lease simulation for one seed, with frequent operator actions."""
    return seeds.run_seed(seed, keeps_log=keeps_log, checks_deadline=checks_deadline, operators=True)
