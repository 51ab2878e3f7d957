"""The I/O around a node's elections: events go in, and effects are executed in order.

Effects send requests, save terms and holders, run hooks and publish events. This module makes no decisions;
they belong in `leader/protocol/member.py`.
"""

import asyncio
import contextlib
import logging
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from typing import assert_never

from leader import clock
from leader.agent.event_bus import Changes
from leader.agent.hooks import Hooks
from leader.agent.instance_worker import Lane
from leader.agent.lease_files import Leases, SureUntil
from leader.agent.logs import log
from leader.agent.shutdown import Guards
from leader.agent.store import HolderStore, TermStore, TermWriter
from leader.agent.view import bar_sentence
from leader.errors import UnsavedTerm
from leader.protocol.calls import Holder
from leader.protocol.elector import Elector
from leader.protocol.events import (
    Barred,
    ClaimFailed,
    EndJobs,
    Event,
    Gained,
    HolderNotSaved,
    HolderSaved,
    Instant,
    JobsEnded,
    Lost,
    SaveHolder,
    SaveTerm,
    Send,
    TermNotSaved,
    TermSaved,
    Ticked,
    Unbarred,
)
from leader.protocol.member import HooksEnded, Member, MemberEffect, MemberEvent, RunHooks


class Conductor:
    """Feed events to the election state machines and execute the resulting effects."""

    def __init__(
        self,
        electors: Mapping[str, Elector],
        stores: tuple[TermStore, HolderStore, Leases],
        jobs: tuple[Guards, Hooks],
        changes: Changes,
    ) -> None:
        terms, holders, self._leases = stores
        self.guards, self.hooks = jobs
        self.guards.ended = lambda election, term: self._soon(election, JobsEnded(term))
        self.hooks.ended = lambda election: self._soon(election, HooksEnded())
        self.member = Member(electors, holders.set_up)
        self.electors = electors
        self.lanes: dict[str, Lane] = {}
        self.changed: Callable[[], None] | None = None
        """Called after each batch of events has been fully processed."""
        self._holders = holders
        self._changes = changes
        self._events: deque[tuple[str, MemberEvent]] = deque()
        self._writer = TermWriter(terms, self._term_written)
        self._timer: asyncio.TimerHandle | None = None
        self._armed_for: Instant = 0
        self._due = asyncio.Event()
        self._progress = asyncio.Event()
        self._draining = False
        self._disk_fails = False

    def start(self, lanes: Mapping[str, Lane]) -> None:
        """Start the electors, sending their requests through the given workers."""
        self.lanes = dict(lanes)
        self._writer.start()
        for election in self.electors:
            self._carry_out(election, self.member.start(election, clock.now_ns()))
        self._drain()

    def feed(self, election: str, event: MemberEvent) -> None:
        """Pass an event to one elector and execute all resulting effects."""
        self.feed_each([(election, event)])

    def feed_each(self, events: Iterable[tuple[str, MemberEvent]]) -> None:
        """Pass (election, event) pairs to the electors in order and execute all resulting effects."""
        self._events.extend(events)
        self._drain()

    def feed_all(self, event: Event) -> None:
        """Give every elector the same event."""
        self.feed_each((election, event) for election in self.electors)

    def _soon(self, election: str, event: MemberEvent) -> None:
        """Queue an event for a later loop iteration, since the caller may not be reentrant."""
        self._events.append((election, event))
        self._due.set()

    def _drain(self) -> None:
        if self._draining:
            return
        self._draining = True
        moved = set()
        try:
            while self._events:
                election, event = self._events.popleft()
                self._carry_out(election, self.member.handle(election, event, clock.now_ns()))
                moved.add(election)
        finally:
            self._draining = False
        now = clock.now_ns()
        self._leases.show({election: sure(self.electors[election], now) for election in moved})
        self._progress.set()
        if self.changed is not None:
            self.changed()
        self._arm()

    def _arm(self) -> None:
        """Set the timer to the earliest elector deadline, which most events leave unchanged."""
        wake_at = self.wake_at
        if self._timer is not None:
            if wake_at == self._armed_for:
                return
            self._timer.cancel()
        self._armed_for = wake_at
        delay_ns = wake_at - clock.now_ns()
        self._timer = asyncio.get_running_loop().call_later(max(0, delay_ns) / 1e9, self._ring)

    def _ring(self) -> None:
        self._timer = None
        self._due.set()

    @property
    def wake_at(self) -> Instant:
        """The earliest time at which an elector needs a timer event."""
        return self.member.wake_at

    async def keep_time(self) -> None:
        """Deliver timer events to the electors when due, until cancelled."""
        while True:
            await self._due.wait()
            self._due.clear()
            self.feed_each((election, Ticked()) for election in self.member.due(clock.now_ns()))

    async def until(self, holds: Callable[[], bool]) -> None:
        """Wait until the condition is true, checking it after each batch of events."""
        while not holds():
            self._progress.clear()
            await self._progress.wait()

    async def resumed(self, election: str) -> None:
        """Wait until resuming leadership after a restart has succeeded or failed."""
        await self.until(lambda: not self.resumes(election))

    def resumes(self, election: str) -> bool:
        """Return whether this node is still trying to resume its leadership after a restart."""
        return self.electors[election].resumes

    async def over(self, election: str, holder: Holder) -> None:
        """Wait until this node has released or lost the given leadership."""
        elector = self.electors[election]
        await self.until(lambda: elector.tenure is None or elector.tenure.holder != holder)

    def save_seen_terms(self) -> None:
        """Queue all deferred terms for writing now."""
        self._writer.hurry()

    def close(self) -> None:
        """Cancel the timer and stop the term writer without waiting for it."""
        if self._timer is not None:
            self._timer.cancel()
        self._writer.close()

    def file_again(self, directory: str) -> None:
        """Rewrite the holders file after the runtime directory was recreated.

        Raises:
            OSError: the file cannot be written.
        """
        self._holders.move(directory)

    def take_leases_away(self) -> None:
        """Remove all lease files."""
        self._leases.close()

    def _carry_out(self, election: str, effects: list[MemberEffect]) -> None:
        for effect in effects:
            match effect:
                case Send():
                    self.lanes[effect.instance].put(effect.call)
                case SaveTerm():
                    self._writer.save(election, effect.term, at_once=effect.claims)
                case SaveHolder():
                    self._events.append((election, self._save_holder(election, effect)))
                case EndJobs():
                    self.guards.end(election, effect.term)
                case RunHooks():
                    with contextlib.suppress(OSError):  # `_save_holder` logs write errors for the same file
                        self._holders.save_hooks(election, effect.set_up)
                    self.hooks.begin(election, effect)
                case Gained() | Lost() | ClaimFailed() | Barred() | Unbarred():
                    if isinstance(effect, Gained):
                        self.guards.begin(election)
                    elif isinstance(effect, Lost):
                        self._leases.show({election: None})
                    self._tell(election, effect)
                case _:
                    assert_never(effect)

    def _save_holder(self, election: str, effect: SaveHolder) -> Event:
        try:
            self._leases.withdraw(election)
        except OSError as error:
            log.error(
                "the lease file of %s cannot be removed (%s): this node's lease expires instead of being "
                "released; let this agent's user write beside its socket",
                election,
                error.strerror,
            )
            return HolderNotSaved()
        try:
            self._holders.save(election, effect.holders)
        except OSError as error:
            log.error(
                "the holders file cannot be written (%s): a restart of this agent will not resume, and "
                "its lease expires instead of being released; free up space in the runtime directory",
                error.strerror,
            )
            return HolderNotSaved()
        return HolderSaved(effect.holders)

    def _term_written(self, election: str, term: int, error: UnsavedTerm | None) -> None:
        if error is not None and not self._disk_fails:
            log.error("%s", error)
        self._disk_fails = error is not None
        self.feed(election, TermNotSaved(term) if error else TermSaved(term))

    def _tell(self, election: str, effect: Gained | Lost | ClaimFailed | Barred | Unbarred) -> None:
        match effect:
            case Gained(holder, resumed):
                how = "resumed the leadership after a restart" if resumed else "leads"
                self._changes.tell(
                    "gained", f"this node {how}", election=election, term=holder.term, resumed=resumed
                )
            case Lost(holder, reason, cause):
                self._changes.tell(
                    "lost",
                    "this node no longer leads",
                    level=logging.WARNING,
                    election=election,
                    term=holder.term,
                    reason=reason,
                    cause=str(cause),
                )
            case ClaimFailed(term, granted, refused, unknown):
                self._changes.tell(
                    "claim-failed",
                    "a claim did not reach a majority and will be retried",
                    election=election,
                    term=term,
                    granted=granted,
                    refused=refused,
                    unknown=unknown,
                )
            case Barred(bar, instance):
                self._changes.tell(
                    "barred",
                    f"this node cannot become leader: {bar_sentence(effect)}",
                    level=logging.WARNING,
                    election=election,
                    why=str(bar),
                    instance=instance,
                )
            case Unbarred():
                self._changes.tell("unbarred", "this node can become leader again", election=election)


def sure(elector: Elector, now: Instant) -> SureUntil | None:
    """Return the term and deadline for the lease file, or None if this node does not lead (rule R6)."""
    tenure = elector.tenure
    until = tenure.told_until(now) if tenure is not None else None
    return SureUntil(tenure.holder.term, until) if tenure is not None and until is not None else None
