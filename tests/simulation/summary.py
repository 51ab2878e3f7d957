"""Summary of many seeds: totals, missing event coverage and report formatting."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

from tests.simulation.fault_schedule import HANDOVER_KINDS
from tests.simulation.parameters import (
    ADDRESS_FAULTS,
    ALL_FAULTS,
    LATE,
    POWER_CUT,
    SCRIPTED_FAULTS,
    TARGETED_FAULTS,
)
from tests.simulation.seeds import SeedResult

TARGETED_EFFECTS = ("LeadershipGained", "LeadershipEnded", "SaveLeaseHolder", "SaveTerm", "SendLeaseRequest")
"""The effects before which targeted faults are injected."""

MUST_HAPPEN = (
    *(f"fault: {fault}" for fault in ALL_FAULTS),
    "fault: ambush of a late request",
    *(
        f"effect: {effect}"
        for effect in ("LeadershipGained", "LeadershipEnded", "LeaseClaimFailed", "StopLeaderJobs")
    ),
    *("effect: LeaseClaimsBlocked", "effect: LeaseClaimsUnblocked"),
    *(f"effect: {saved}" for saved in ("term saved", "term not saved", "holder saved", "holder not saved")),
    *(f"role: {change}" for change in ("leads", "resumes", "leads no more", "hands over")),
    *(
        f"network: {way} {fate}"
        for way in ("requests", "replies", "notices")
        for fate in ("lost", "late", "cut off")
    ),
    *(f"network: {way} doubled" for way in ("requests", "replies", "notices")),
    "network: notice lost",
    *(f"strike: {fault} before {effect}" for fault in TARGETED_FAULTS for effect in TARGETED_EFFECTS),
    *("a guard forgotten", "an instance forgets in the calm"),
    *("call unanswered", "reply after patience ended"),
    *(f"planned hand-over {way}" for way in HANDOVER_KINDS),
    *("step-down: accepted", "step-down: refused"),
    *("a leader made room", "strike: the successor is cut off"),
    "observe: observed",
    *(f"take: {verdict}" for verdict in ("granted", "changed", "term-too-low")),
    *(f"renew: {verdict}" for verdict in ("granted", "not-holder")),
    *(f"resume: {verdict}" for verdict in ("granted", "not-holder")),
    *(f"release: {verdict}" for verdict in ("granted", "not-holder")),
)
"""Events that a few hundred seeds must cover.

Two verdicts cannot occur: `not-released`, because a version has one state, and `other-configuration`, because
an agent that sees a refusal sends no claim. The scenarios and conformance tests cover both.
"""

OPERATORS_MUST_HAPPEN = (*MUST_HAPPEN, "a leader made room once more, after it had been in vain")
"""Required events with frequent operator actions."""

NOT_WHERE_THE_QUORUM_CHANGES = (
    *(f"fault: {fault}" for fault in (*SCRIPTED_FAULTS, *ADDRESS_FAULTS)),
    *("a guard forgotten", "effect: LeaseClaimsBlocked", "effect: LeaseClaimsUnblocked"),
)
CHANGES_MUST_HAPPEN = (
    *(what for what in MUST_HAPPEN if what not in NOT_WHERE_THE_QUORUM_CHANGES),
    *("change: begins", "change: ends", "change: a node goes on", "change: a node goes back"),
    *(f"fault: {fault}" for fault in (LATE, POWER_CUT)),
)
"""Required events with continual quorum changes, where at most one instance in use is outdated."""

ENOUGH_SEEDS = 300
"""Number of seeds that covers all required events."""


@dataclass(slots=True)
class SeedSummary:
    """Totals over many seeds."""

    seeds: int = 0
    leases: float = 0.0
    questions: int = 0
    answered_yes: int = 0
    slowest_leases: float = 0.0
    counts: Counter[str] = field(default_factory=Counter)
    broken: list[SeedResult] = field(default_factory=list)
    must_happen: tuple[str, ...] = MUST_HAPPEN

    def add(self, outcome: SeedResult) -> None:
        """Add one seed's result."""
        self.seeds += 1
        self.leases += outcome.leases
        self.questions += outcome.questions
        self.answered_yes += outcome.answered_yes
        self.slowest_leases = max(self.slowest_leases, outcome.slowest_leases)
        self.counts.update(outcome.counts)
        if outcome.broken:
            self.broken.append(outcome)

    def add_all(self, outcomes: Iterable[SeedResult]) -> "SeedSummary":
        """Add several results and return this summary."""
        for outcome in outcomes:
            self.add(outcome)
        return self

    def never(self) -> list[str]:
        """Return the required events that never occurred."""
        led = [] if self.answered_yes else ["a leader"]
        return led + [what for what in self.must_happen if not self.counts[what]]

    def lines(self) -> list[str]:
        """Format the summary as report lines."""
        share = self.answered_yes / max(1, self.questions)
        return [
            f"{self.seeds} seeds, {self.leases:.0f} leases, {share:.1%} of it led, amid faults",
            f"the longest wait for a leader after faults had stopped: {self.slowest_leases:.2f} leases",
            f"broken promises: {len(self.broken)}",
            *(f"{number:10}  {what}" for what, number in sorted(self.counts.items())),
            *(f"{0:10}  {what}   (never!)" for what in self.never()),
        ]
