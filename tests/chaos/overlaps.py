"""Counts of leadership overlaps, by fault kind and system under test.

As in the checker, an overlap means that two nodes reported leases valid at the same time and the earlier one
had not been released. It counts once for every fault kind that was active when it began or had ended within
the previous lease, so the rows add up to more than the total. It counts as `alone` if only that kind or group
was active in that window, which rules out other causes.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field

from tests.chaos.checker import counts, unreleased_overlaps
from tests.chaos.history import MILLISECOND_NS, History
from tests.chaos.kinds import FaultKind, ServerEffect, TargetType

NONE = "none of these"
GROUPS = {
    TargetType.AGENT: "agents killed, stopped, starved, without descriptors, disk or names, their clocks set",
    TargetType.SERVER: "servers stopped, paused, busy, full, restarted in order",
    TargetType.LINK: "the network cut, slow, lossy, half open, one-way, held up",
}
FORGETS = "servers restarted with no or old data, flushed, evicting, replaced by a replica"
LIES = "wall clocks of servers stepped and skewed"


def group_of(kind: FaultKind) -> str:
    """Return the table group of a fault kind."""
    return (
        GROUPS[kind.on]
        if kind.effect is ServerEffect.NONE
        else FORGETS
        if kind.effect is ServerEffect.FORGETS
        else LIES
    )


@dataclass(slots=True)
class OverlapStats:
    """The faults and overlaps of one system under test, over all its runs."""

    name: str
    played: Counter[str] = field(default_factory=Counter)
    """How often each kind of fault ran."""
    overlaps: list[frozenset[str]] = field(default_factory=list)
    """The fault kinds that may have caused each overlap."""

    def __str__(self) -> str:
        return f"{self.name}: {len(self.overlaps)} overlaps beside {self.played.total()} faults"

    def add(self, history: History) -> None:
        """Count one more run."""
        self.played += counts(history)
        self.overlaps += overlaps_in(history)


def overlaps_in(history: History) -> Iterator[frozenset[str]]:
    """Yield the fault kinds active at or shortly before each overlap between two nodes."""
    lease_ns = history.lease_ms * MILLISECOND_NS
    for low, high, at in unreleased_overlaps(history):
        if low.asked != high.asked:
            near = (fault.kind for fault in history.faults if fault.begin <= at <= fault.end + lease_ns)
            yield frozenset(near) or frozenset({NONE})


def table(
    accounts: Sequence[OverlapStats], kinds: Collection[FaultKind], *, each_kind: bool
) -> Iterator[str]:
    """Yield a Markdown table with a row per group and, if `each_kind` is set, per fault kind."""
    heads = [f"{head}, {account.name}" for head in ("times", "overlaps", "alone") for account in accounts]
    yield f"| fault | {' | '.join(heads)} |"
    yield f"| --- |{' ---: |' * len(heads)}"
    for group in (*GROUPS.values(), FORGETS, LIES):
        names = sorted(kind.name for kind in kinds if group_of(kind) == group)
        yield row(group, accounts, names)
        yield from (row(f"- {name}", accounts, [name]) for name in names if each_kind)
    yield row(NONE, accounts, [NONE])


def row(title: str, accounts: Sequence[OverlapStats], names: Collection[str]) -> str:
    """Format one table row that combines the named fault kinds."""
    times = [sum(account.played[name] for name in names) for account in accounts]
    here = [[near for near in account.overlaps if near.intersection(names)] for account in accounts]
    alone = [sum(near.issubset(names) for near in overlaps) for overlaps in here]
    return f"| {' | '.join([title, *map(str, [*times, *map(len, here), *alone])])} |"
