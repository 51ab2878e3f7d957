"""The random parameters of the job simulation: schedule, clocks, and the faults around each tick."""

from dataclasses import dataclass
from random import Random

from leader.base.durations import MILLISECOND_NS
from tests.simulation.clock import BootClock
from tests.simulation.jobs_once import Schedule
from tests.simulation.network import NetworkConditions
from tests.simulation.parameters import CLOCK_RATES, pick

SCHEDULES = (
    (60, 45, 20),
    (60, 45, 20),
    (60, 45, 35),
    (60, 45, 0),
    (60, 50, 40),
    (60, 30, 20),
    (60, 20, 5),
    (30, 20, 10),
    (30, 20, 5),
)
"""Period, gap and wait, in seconds. The gap is at most the period minus the clock skew."""
MAX_CLOCK_OFFSET_MS = 5000
"""The max offset of a node's wall clock from the true time; two nodes differ by up to ten seconds."""
MARGIN_MS = 1000
"""The part of the period reserved for small clock steps, beyond the gap and the clock skew."""

NODE_FAULTS = ("crash", "long crash", "machine", "freeze", "isolate", "cut", "stop", "step down")
DATA_FAULTS = ("flush", "restart with no data", "restart with older data", "roll back")
INSTANCE_FAULTS = ("hang", "down", "restart with all data", "ineligible", "another id")
CLOCK_FAULTS = ("little step", "jump")
ALL_FAULTS = (*NODE_FAULTS, *DATA_FAULTS, *INSTANCE_FAULTS, *CLOCK_FAULTS)
MID_CLAIM_FAULTS = ("crash", "freeze", "isolate", "hang", "flush")
"""The faults that may be injected during a claim or before its response."""


@dataclass(frozen=True, slots=True)
class JobSimulationParameters:
    """The parameters that a seed determines before the simulation starts."""

    instances: tuple[str, ...]
    nodes: tuple[tuple[str, BootClock, int], ...]
    """Each node's name, boot clock and wall clock offset in milliseconds."""
    servers_ahead_ms: tuple[int, ...]
    schedule: Schedule
    weather: NetworkConditions
    faults: tuple[str, ...]
    faults_per_tick: float
    strike_share: float
    longest_job_ms: int


def draw(random: Random) -> JobSimulationParameters:
    """Pick the parameters of one seed."""
    instances = tuple("12345"[: random.choice((3, 3, 3, 5, 1))])
    schedule = pick_schedule(random)
    return JobSimulationParameters(
        instances=instances,
        nodes=_nodes(random, schedule),
        servers_ahead_ms=tuple(random.choice((0, 0, 2000, -3_600_000, 86_400_000)) for _ in instances),
        schedule=schedule,
        weather=_network_conditions(random),
        faults=_faults(random),
        faults_per_tick=random.choice((0.5, 1.0, 2.0, 4.0)),
        strike_share=random.choice((0.0, 0.0, 0.03, 0.1)),
        longest_job_ms=random.choice((500, 20_000, 90_000)),
    )


def pick_schedule(random: Random) -> Schedule:
    """Pick the job's period and `once` options."""
    period, gap, wait = random.choice(SCHEDULES)
    return Schedule(period * 1000, gap * 1000, wait * 1000, overlaps=random.random() < 0.8)


def ahead_ms(random: Random, schedule: Schedule) -> int:
    """Pick the offset of a node's wall clock from the true time."""
    latest_ms = min(MAX_CLOCK_OFFSET_MS, (schedule.period_ms - schedule.gap_ms) // 2 - MARGIN_MS)
    return int(random.uniform(-latest_ms, latest_ms)) if random.random() < 0.8 else 0


def _nodes(random: Random, schedule: Schedule) -> tuple[tuple[str, BootClock, int], ...]:
    count = random.choice((1, 2, 2, 3, 3, 4))
    return tuple(
        (
            name,
            BootClock(random.choice(CLOCK_RATES), random.randrange(10**15)),
            ahead_ms(random, schedule),
        )
        for name in "ABCD"[:count]
    )


def _network_conditions(random: Random) -> NetworkConditions:
    shortest = random.choice((MILLISECOND_NS // 5, 5 * MILLISECOND_NS))
    return NetworkConditions(
        shortest_ns=shortest,
        longest_ns=shortest * random.choice((2, 10)),
        late=pick(random, (0.0, 0.0, 0.01, 0.1)),
        lost=pick(random, (0.0, 0.0, 0.01, 0.1)),
        doubled=pick(random, (0.0, 0.02)),
        notices_lost=pick(random, (0.0, 0.3, 1.0)),
    )


def _faults(random: Random) -> tuple[str, ...]:
    """Pick a few kinds of fault, sometimes adding clock jumps."""
    ordinary = (*NODE_FAULTS, *DATA_FAULTS, *INSTANCE_FAULTS, "little step")
    chosen = random.sample(ordinary, random.choice((1, 2, 3, 5)))
    if random.random() < 0.3:
        chosen.append("jump")
    return tuple(chosen)
