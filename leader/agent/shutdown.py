"""How does an agent's process end its part? One value, and whoever has to know asks for it.

    asked by                              keeps                                 is_followed
    SIGTERM, SIGINT                       nothing                               no
    SIGHUP                                the elections of both configurations  yes
    SIGHUP, with another quorum, cluster  nothing                               yes
    or name of the node

What is not kept is handed over; what is kept is renewed until the very end, and resumed by the process that
takes this one's place (rule R5). `leave` has the steps, for the agent and for a simulation of it; so has
`drain` for a single leadership that is to end once its jobs have.

A planned hand-over waits for the guards of an election (rule R4): connections of `leader run`, each of which
is told when its job must end, and leaves when nothing of it is left.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Protocol, TypeVar

from leader import clock
from leader.agent.logs import Listener
from leader.protocol.events import Instant
from leader.protocol.member import Member, MemberEvent, Withdrawn

HandedOver = TypeVar("HandedOver")


@dataclass(frozen=True, slots=True)
class Leaving:
    """Why this process goes, which elections the next one resumes, whether that one comes at once."""

    why: str
    keeps: frozenset[str] = frozenset()
    is_followed: bool = False


class Departure:
    """Whether this agent leaves, and how: `leaving` is None until it does."""

    def __init__(self) -> None:
        self.leaving: Leaving | None = None
        self._begun = asyncio.Event()

    def begin(self, leaving: Leaving) -> None:
        """Let all who wait know."""
        self.leaving = leaving
        self._begun.set()

    async def wait(self) -> Leaving:
        """Return once this agent leaves."""
        await self._begun.wait()
        assert self.leaving is not None
        return self.leaving


class Elections(Protocol):
    """The elections of the process that goes, and whoever drives them."""

    @property
    def member(self) -> Member:
        """All of them."""

    def feed_each(self, events: Iterable[tuple[str, MemberEvent]]) -> None:
        """Give them these events."""

    async def until(self, holds: Callable[[], bool]) -> None:
        """Return when this holds."""


async def leave(
    leaving: Leaving,
    elections: Elections,
    answered: Callable[[], Awaitable[None]],
    see_off: Callable[[], Awaitable[None]],
) -> None:
    """Let a process go: the steps, in the order of time.

    `answered` returns when no instance has a call to answer, `see_off` when clients had their last answers.
    """
    member = elections.member

    def withdraw(names: Iterable[str], reason: str) -> None:
        elections.feed_each([(name, Withdrawn(reason)) for name in names])

    dropped = [name for name in member.electors if name not in leaving.keeps]
    withdraw(dropped, "it was taken out of this node's configuration" if leaving.keeps else leaving.why)
    await answered()
    while not member.is_at_rest:
        await elections.until(lambda: member.is_at_rest)
        await answered()
    withdraw(member.unfiled, leaving.why)
    await see_off()
    await elections.until(lambda: member.is_at_rest)  # clients may have asked for a hand-over last


async def drain(
    election: str,
    member: Member,
    runs: Callable[[], bool],
    leaves: Callable[[], bool],
    until: Callable[[Callable[[], bool]], Awaitable[None]],
    hand_over: Callable[[], HandedOver],
) -> HandedOver | None:
    """Let nothing new begin in an election, and hand it over as soon as nothing `runs` there.

    None if the process `leaves` before: the next one knows nothing of it. A drain that is given up, by an
    error of `until` or `hand_over` or by whoever waits, leaves no trace.
    """
    member.begin_drain(election)
    try:
        await until(lambda: leaves() or not runs())
        return None if runs() else hand_over()
    finally:
        member.end_drain(election)


class Guards:
    """All guards of one agent; `ended` is called with election and term when all that must end are gone."""

    def __init__(self, *, returning_until: Instant = 0) -> None:
        """Until that instant, guards of the process before this one may still be on their way back."""
        self.ended: Callable[[str, int], None] = lambda _election, _term: None
        self._returning_until = returning_until
        self._guards: defaultdict[str, list[Listener]] = defaultdict(list)
        self._terms: dict[str, int] = {}
        """The leaderships whose jobs must end."""

    def join(self, election: str, listener: Listener) -> Callable[[], None]:
        """Wait for this guard at a hand-over, until what is returned is called."""
        self._guards[election].append(listener)
        if election in self._terms:
            listener(_must_end(election, self._terms[election]))

        def leave() -> None:
            self._guards[election].remove(listener)
            self._look(election)

        return leave

    def begin(self, election: str) -> None:
        """A new leadership begins: nobody waits for the jobs of the last one any more."""
        self._terms.pop(election, None)

    def end(self, election: str, term: int) -> None:
        """Tell all guards of an election that their jobs must end."""
        self._terms[election] = term
        for listener in tuple(self._guards[election]):
            listener(_must_end(election, term))
        left_ns = self._returning_until - clock.now_ns()
        if left_ns > 0:
            asyncio.get_running_loop().call_later(left_ns / 1e9, self._look, election)
        self._look(election)

    def _look(self, election: str) -> None:
        """Say so, if the jobs of a leadership had to end and have."""
        if election in self._terms and self.are_gone(election):
            self.ended(election, self._terms[election])

    def count(self, election: str) -> int:
        """How many there are."""
        return len(self._guards[election])

    def are_gone(self, election: str) -> bool:
        """Whether no guard of this election is left, nor may still come back."""
        return not self._guards[election] and clock.now_ns() >= self._returning_until


def _must_end(election: str, term: int) -> dict[str, object]:
    return {"event": "ends", "election": election, "term": term}
