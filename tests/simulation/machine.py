"""The host of a simulated agent: disk, settings and latencies."""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache

from leader.election.rules.calls import LeaseOperation, LeaseVerdict, QuorumCompatibilityKey
from leader.election.rules.events import ElectorEffect, LeadershipEnded, LeadershipGained, LeaseClaimFailed
from leader.election.rules.quorum import JointQuorum
from leader.election.rules.resume import LeaseResumeScope
from tests.simulation.clock import BootClock, CronClock

MIN_LATENCY_NS = 1000


@dataclass(slots=True, eq=False)
class Disk:
    """State that outlives an agent: terms in the state directory, holders in the runtime directory.

    Disks compare by identity, so successive copies of a node stay distinct even if their contents are equal.
    """

    terms: dict[str, int] = field(default_factory=dict)
    runtime: str = ""
    terms_writable: bool = True
    runtime_writable: bool = True
    files: dict[str, str] = field(default_factory=dict)
    """The other files of the state directory, by name: shared records, starts and unconfirmed misses."""
    files_writable: bool = True
    write_s: float = 0.03
    """The time that a write of one of these files takes."""
    load_step_s: float = 0.0
    """The time that a starting agent needs to load one shared record."""
    must_remember: set[str] = field(default_factory=set)
    """The nonces of the starts that an agent has had time to save; only the checkers read them."""


@dataclass(slots=True)
class HostBehavior:
    """A host's latencies in nanoseconds, and its fault injection callbacks."""

    term_ns: Callable[[], int] = lambda: MIN_LATENCY_NS
    jobs_ns: Callable[[], int] = lambda: MIN_LATENCY_NS
    hooks_ns: Callable[[], int] = lambda: MIN_LATENCY_NS
    """Duration of the hooks for one event, if there are any."""
    clients_ns: Callable[[], int] = lambda: MIN_LATENCY_NS
    """Time until clients have received their last responses."""
    start_ns: Callable[[], int] = lambda: MIN_LATENCY_NS
    """Time until the replacement process starts after a reload."""
    sends_at_death: Callable[[], bool] = lambda: True
    """Whether queued requests are still sent when the agent dies."""
    strike: Callable[[str, ElectorEffect], None] | None = None
    """Called with the node's `place` before each effect is executed."""
    strike_tick: Callable[[str, str], None] | None = None
    """Called with the node's `place` before a tick claim is sent and before a decision is returned."""


@dataclass(frozen=True, slots=True)
class AgentSettings:
    """Startup settings of an agent."""

    node: str
    incarnation: str
    resume_place: LeaseResumeScope
    clock: BootClock
    wall_ms: int
    priority: int
    elections: tuple[str, ...]
    voters: JointQuorum
    configuration: QuorumCompatibilityKey
    habits: HostBehavior
    preempt: bool = False
    preempt_delay_ms: int = 0
    hooked: tuple[str, ...] = ()
    """The elections that have hooks."""
    cron_clock: CronClock = field(default_factory=CronClock)


@cache
def outcome(operation: type[LeaseOperation], verdict: LeaseVerdict) -> str:
    """Return the counter name for an operation and its verdict."""
    return f"{operation.__name__.removesuffix('Lease').removesuffix('Run').lower()}: {verdict}"


def describe_effect(effect: LeadershipGained | LeadershipEnded | LeaseClaimFailed) -> str:
    """Format an effect for the transcript."""
    match effect:
        case LeadershipGained(holder, resumed):
            return f"{'resumes' if resumed else 'leads'} with {holder}"
        case LeadershipEnded(holder, reason, _):
            return f"leads no more with {holder}: {reason}"
        case LeaseClaimFailed(term, granted, refused, unknown):
            return f"claim {term} failed: {granted} granted, {refused} refused, {unknown} unknown"
