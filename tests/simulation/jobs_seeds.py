"""The seed runner for the job simulation."""

from tests.simulation.jobs_fault_schedule import JobSimulation
from tests.simulation.promises import InvariantViolation
from tests.simulation.seeds import SeedResult
from tests.simulation.timeline import LEASE_NS

SECONDS = 420


def run_seed(seed: int, *, keeps_log: bool = False, checks_deadline: bool = True) -> SeedResult:
    """Run one seed, which simulates a crontab for several minutes."""
    storm = JobSimulation(seed, keeps_log=keeps_log, checks_deadline=checks_deadline)
    outcome = SeedResult(seed)
    try:
        storm.run(SECONDS * 1000 // storm.climate.schedule.period_ms)
    except InvariantViolation as broken:
        outcome.broken, outcome.what = broken.promise, str(broken)
    world = storm.world
    outcome.counts = world.time.counts
    outcome.questions, outcome.answered_yes = world.promises.questions, world.promises.answered_yes
    outcome.leases = world.time.now / LEASE_NS
    outcome.log = tuple(world.time.log or ())
    return outcome
