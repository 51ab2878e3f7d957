"""The simulated agent's state for claim requests and run reports."""

from collections.abc import Callable
from dataclasses import dataclass, field

from leader.claims.runs import ReportRunOutcome, RunOperationResult, RunRecord
from leader.claims.tick_claim import JobClaimDecision, ScheduledRunClaimer
from tests.simulation.network import InFlightRequest

WRITTEN_BEFORE = -1
"""A placeholder for an instance's data loss count: the instance already had the claim."""


@dataclass(slots=True)
class InFlightJobsRequest(InFlightRequest):
    """A call of the jobs script; `hear` handles its reply and `miss` its timeout."""

    hear: Callable[["InFlightJobsRequest", str, RunOperationResult], None] = lambda *_: None
    miss: Callable[["InFlightJobsRequest"], None] = lambda *_: None
    losses: int = 0
    """The instance's data loss count when the call was sent."""


@dataclass(slots=True)
class ClaimResponse:
    """The agent's response to one call of `once`, with the evidence that it had."""

    decision: JobClaimDecision
    in_the_way: RunRecord | None
    voters: dict[str, int]
    """The instances known to store the claim, each with its data loss count at request time, or
    `WRITTEN_BEFORE` if it already had the claim."""
    seen: dict[str, tuple[RunRecord, ...]]
    """The runs in each instance's last reply."""
    heard_of: frozenset[str]
    """The nonces of all runs that the agent has ever received in replies or notifications."""


@dataclass(slots=True)
class PendingClaim:
    """A call of `once` that awaits its response."""

    tick: ScheduledRunClaimer
    answer: Callable[[ClaimResponse], None]
    voters: dict[str, int] = field(default_factory=dict)
    seen: dict[str, tuple[RunRecord, ...]] = field(default_factory=dict)


@dataclass(slots=True)
class PendingReport:
    """A run report and its delivery state."""

    report: ReportRunOutcome
    since: int
    done: Callable[[], None]
    told_at: int
    is_written: bool = False
    """Whether a majority has stored the report."""
    taken: set[str] = field(default_factory=set)
    asked: set[str] = field(default_factory=set)
