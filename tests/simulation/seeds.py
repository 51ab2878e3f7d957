"""The result of a seed, and the seed runner of the lease simulation."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from tests.simulation.fault_schedule import HAND_OVER_LEASES, FaultSimulation
from tests.simulation.instance import EMPTY_SNAPSHOT
from tests.simulation.promises import InvariantViolation
from tests.simulation.timeline import LEASE_NS
from tests.simulation.world import World

FAULT_PHASES = 4
FAULT_PHASE_LEASES = 13.0
SETTLING_LEASES = 1.2
"""Leases after faults stop in which a leader may still lose its lease, because its last votes came late."""
GUARD_LEASES = 1.5
STEADY_LEASES = 1.5
MAX_ELECTION_LEASES = 2.0
"""Maximum true time to elect a leader after faults stop, in leases: one lease and one heartbeat on the
slowest clock, plus half a lease of backoff after a claim that has just failed."""
REACQUIRE_LEASES = 1.5
"""An instance that lost its data votes for the current leader again within a lease and a heartbeat."""


@dataclass(slots=True)
class SeedResult:
    """The result of one seed. `broken` is empty if every invariant held."""

    seed: int
    broken: str = ""
    what: str = ""
    counts: Counter[str] = field(default_factory=Counter)
    questions: int = 0
    answered_yes: int = 0
    leases: float = 0.0
    slowest_leases: float = 0.0
    log: tuple[str, ...] = ()


def run_checked(seed: int, world: World, run: Callable[[], float | None]) -> SeedResult:
    """Run a simulation until it ends or violates an invariant. `run` may return its slowest election."""
    outcome = SeedResult(seed)
    try:
        outcome.slowest_leases = run() or 0.0
    except InvariantViolation as broken:
        outcome.broken, outcome.what = broken.promise, str(broken)
    outcome.counts = world.time.counts
    outcome.questions, outcome.answered_yes = world.promises.questions, world.promises.answered_yes
    outcome.leases = world.time.now / LEASE_NS
    outcome.log = tuple(world.time.log or ())
    return outcome


def run_seed(seed: int, simulation: type[FaultSimulation] = FaultSimulation, **options: bool) -> SeedResult:
    """Run fault phases, each followed by a fault-free phase. The options are those of the simulation."""
    storm = simulation(seed, **options)

    def run_phase() -> float:
        storm.rage(FAULT_PHASE_LEASES)
        return settle(storm)

    return run_checked(seed, storm.world, lambda: max(run_phase() for _ in range(FAULT_PHASES)))


def _hand_over(storm: FaultSimulation) -> None:
    """Check that a hand-over soon yields a new leader, despite duplicated and late notifications."""
    gains = storm.world.promises.gains
    leases = storm.hand_over()
    before = gains[storm.world.elections[0]]

    def is_followed() -> bool:
        return gains[storm.world.elections[0]] > before and storm.world.leader() is not None

    if leases and not storm.time.run_until(storm.time.now + int(leases * LEASE_NS), is_followed):
        raise InvariantViolation("found", f"nobody leads {leases} leases after a planned hand-over")


def settle(storm: FaultSimulation) -> float:
    """Stop the faults and check that a stable leader emerges; return the time to elect it, in leases."""
    world, began = storm.world, storm.time.now
    storm.calm()
    world.run_leases(SETTLING_LEASES)
    if not world.is_led() and storm.free():
        began = storm.time.now
        world.run_leases(SETTLING_LEASES)
    found = storm.time.run_until(began + int(MAX_ELECTION_LEASES * LEASE_NS), world.is_led)
    took = (storm.time.now - began) / LEASE_NS
    if not found:
        raise InvariantViolation("found", f"nobody leads {MAX_ELECTION_LEASES} leases after the last fault")
    world.promises.calm = True
    world.run_leases(STEADY_LEASES)
    storm.rest()
    for name in storm.forgetful():
        world.time.count("an instance forgets in the calm")
        world.servers[name].restart(EMPTY_SNAPSHOT)
        world.run_leases(REACQUIRE_LEASES)
    world.sample()
    for agent in world.agents:
        world.promises.hooks.settled(agent)
    world.promises.calm = False
    if not storm.time.run_until(storm.time.now + int(HAND_OVER_LEASES * LEASE_NS), world.is_led):
        raise InvariantViolation("steady", "the election is open again without a fault")
    _hand_over(storm)
    if storm.forget_guard():
        world.run_leases(GUARD_LEASES)
        world.network.cuts.clear()
    storm.restore()
    return took
