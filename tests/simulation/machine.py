"""What an agent of the simulation runs on: its disk, its settings, how fast its machine is."""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache

from leader.protocol.calls import LeaseOperation, LeaseVerdict, QuorumConfiguration
from leader.protocol.events import ElectorEffect, LeadershipEnded, LeadershipGained, LeaseClaimFailed
from leader.protocol.quorum import JointQuorum
from leader.protocol.resume import LeaseResumeScope
from tests.simulation.clock import BootClock

SHORTEST_NS = 1000


@dataclass(slots=True, eq=False)
class Disk:
    """What outlives an agent: terms in the state directory, holders in the runtime directory.

    Each is another one, whatever it holds: a copy of a node that came and went is not the next copy.
    """

    terms: dict[str, int] = field(default_factory=dict)
    runtime: str = ""
    terms_writable: bool = True
    runtime_writable: bool = True


@dataclass(slots=True)
class Habits:
    """How long a machine takes for what an agent asks, nanoseconds; the faults that strike meanwhile."""

    term_ns: Callable[[], int] = lambda: SHORTEST_NS
    jobs_ns: Callable[[], int] = lambda: SHORTEST_NS
    hooks_ns: Callable[[], int] = lambda: SHORTEST_NS
    """For the hooks of one occasion, where there are any."""
    clients_ns: Callable[[], int] = lambda: SHORTEST_NS
    """Until clients have had their last answers."""
    start_ns: Callable[[], int] = lambda: SHORTEST_NS
    """Until a process that takes another one's place begins."""
    sends_at_death: Callable[[], bool] = lambda: True
    """Whether what was about to be sent is on its way when the agent dies."""
    strike: Callable[[str, ElectorEffect], None] | None = None
    """Called with the place before each effect is carried out."""
    strike_tick: Callable[[str, str], None] | None = None
    """Called with the place before a claim of a tick is sent, and before a decision is answered."""


@dataclass(frozen=True, slots=True)
class Setup:
    """What an agent is started with."""

    node: str
    incarnation: str
    resume_place: LeaseResumeScope
    clock: BootClock
    wall_ms: int
    priority: int
    elections: tuple[str, ...]
    voters: JointQuorum
    configuration: QuorumConfiguration
    habits: Habits
    preempt: bool = False
    preempt_delay_ms: int = 0
    hooked: tuple[str, ...] = ()
    """The elections that have hooks."""


@cache
def outcome(operation: type[LeaseOperation], verdict: LeaseVerdict) -> str:
    """How the account calls it that an instance said this to such a call."""
    return f"{operation.__name__.removesuffix('Lease').removesuffix('Run').lower()}: {verdict}"


def words(effect: LeadershipGained | LeadershipEnded | LeaseClaimFailed) -> str:
    """How the transcript tells it."""
    match effect:
        case LeadershipGained(holder, resumed):
            return f"{'resumes' if resumed else 'leads'} with {holder}"
        case LeadershipEnded(holder, reason, _):
            return f"leads no more with {holder}: {reason}"
        case LeaseClaimFailed(term, granted, refused, unknown):
            return f"claim {term} failed: {granted} granted, {refused} refused, {unknown} unknown"
