"""What an agent of the simulation remembers of the calls of `once`, and of what it tells the instances."""

from collections.abc import Callable
from dataclasses import dataclass, field

from leader.protocol.runs import ReportRunOutcome, RunOperationResult, RunRecord
from leader.protocol.tick_claim import JobClaimDecision, ScheduledRunClaimer
from tests.simulation.network import Sent

WRITTEN_BEFORE = -1
"""In the place of what an instance had lost when a claim was sent: it stood there already."""


@dataclass(slots=True)
class TickSent(Sent):
    """A script call about runs: `hear` takes its answer, `miss` its silence."""

    hear: Callable[["TickSent", str, RunOperationResult], None] = lambda *_: None
    miss: Callable[["TickSent"], None] = lambda *_: None
    losses: int = 0
    """What its instance had lost when this was sent."""


@dataclass(slots=True)
class Answered:
    """What the agent answers to one call of `once`, and what it knew then."""

    decision: JobClaimDecision
    in_the_way: RunRecord | None
    voters: dict[str, int]
    """The instances that are known to keep the claim, and how often each had lost data when it was asked;
    `WRITTEN_BEFORE` where it stood already."""
    seen: dict[str, tuple[RunRecord, ...]]
    """What each instance showed last."""
    heard_of: frozenset[str]
    """The nonces of all runs that the agent was ever told of, by instances and notices."""


@dataclass(slots=True)
class Opened:
    """A call of `once` that waits for its answer."""

    tick: ScheduledRunClaimer
    answer: Callable[[Answered], None]
    voters: dict[str, int] = field(default_factory=dict)
    seen: dict[str, tuple[RunRecord, ...]] = field(default_factory=dict)


@dataclass(slots=True)
class Telling:
    """A report on its way to the instances."""

    report: ReportRunOutcome
    since: int
    done: Callable[[], None]
    told_at: int
    is_written: bool = False
    """Whether a majority has it."""
    taken: set[str] = field(default_factory=set)
    asked: set[str] = field(default_factory=set)
