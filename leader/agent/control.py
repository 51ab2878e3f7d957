"""Operator commands: step down, pause, resume and forget a node.

The protocol chooses the successor; the guard registry and the job coordinator know which jobs still run.
Each command is logged with the client's uid and pid.
"""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from dataclasses import dataclass, replace
from typing import Any, TypeVar

from leader import clock
from leader.agent.election_driver import Conductor
from leader.agent.eligibility import Contention
from leader.agent.event_bus import Changes
from leader.agent.logs import log
from leader.agent.membership import Registry
from leader.agent.pause import Pause, PauseStore
from leader.agent.runs import Jobs
from leader.agent.scheduling import happens, on_a_thread
from leader.agent.shutdown import Departure, drain
from leader.clock import SECOND_MS
from leader.durations import format_duration
from leader.errors import Refused
from leader.protocol import successors
from leader.protocol.calls import Holder
from leader.protocol.events import Cause, Instant, StepDownAsked
from leader.server.peers import Peer
from leader.server.source import HandedOver, Paused, StepDown, Work

LOOK_S = 0.05
"""How often a drain checks whether the jobs have finished."""

LONGEST_SLEEP_S = 60.0
"""The maximum interval between checks of a pause's expiry, since the wall clock may be set."""


Done = TypeVar("Done")

Forget = Callable[[str], Awaitable[dict[str, str]]]
"""Removes a node from every Redis server's registry and returns error messages by server name."""

Announce = Callable[[Mapping[str, str]], Awaitable[None]]
"""Notifies the successors, given by election, so that they can prepare for a handover."""


@dataclass(frozen=True, slots=True)
class Steered:
    """The components that operator commands act on. A node seen within `lease_ns` is alive."""

    node: str
    conductor: Conductor
    contention: Contention
    jobs: Jobs
    registry: Registry
    changes: Changes
    forget: Forget
    lease_ns: int
    announce: Announce
    departure: Departure


class Steering:
    """Execute step-down, pause, resume and forget commands on the agent."""

    def __init__(self, steered: Steered, store: PauseStore) -> None:
        """Load the saved pause, if any.

        Raises:
            ConfigurationError: the pause file cannot be read.
        """
        self._steered = steered
        self._store = store
        self._changed = asyncio.Event()
        self._turn = asyncio.Lock()
        """Serializes changes to the pause, so that file and memory agree."""
        self._working: set[asyncio.Task[Any]] = set()
        self.pause_now = store.load()

    # Lifecycle.

    def begin(self) -> None:
        """Apply a pause that was saved before the agent started."""
        if self.pause_now is not None and not self.pause_now.is_over:
            self._steered.contention.forbid(Cause.PAUSED, self.pause_now.sentence)

    async def run(self) -> None:
        """End each pause when it expires, until cancelled."""
        while True:
            self._changed.clear()
            pause = self.pause_now
            if pause is not None and pause.is_over:
                await self._time_is_over(pause)
                continue
            left_ms = pause.left_ms if pause is not None else None
            sleep_s = None if left_ms is None else min(left_ms / SECOND_MS, LONGEST_SLEEP_S)
            await happens(self._changed, sleep_s)

    async def _time_is_over(self, pause: Pause) -> None:
        """End an expired pause unless it was replaced. A leftover file is harmless by now."""
        async with self._turn:
            if self.pause_now is not pause:
                return
            try:
                await on_a_thread(self._store.remove)
            except OSError as error:
                log.warning("%s; the pause has expired and has no effect", _not_kept("ended", error))
            self._contend("the pause expired")

    # Stepping down.

    async def step_down(self, order: StepDown, peer: Peer) -> HandedOver:
        """Hand over leadership, draining jobs first if requested. Cancelling a drain keeps leadership.

        Raises:
            Refused: the step-down is not possible; nothing has changed.
        """
        await self._look_round(order.election)
        try:
            heir = self._heir(order)
            if order.drains:
                holder, successor = await self._drain(order, peer)
            else:
                if heir:
                    await self._steered.announce({order.election: heir})
                holder, successor = self._hand_over(order, peer)
        except Refused as error:
            self.deny(f"to step down from {order.election}", str(error), peer)
            raise
        await self._steered.conductor.over(order.election, holder)
        return HandedOver(order.election, self._steered.node, holder.term, successor)

    def _hand_over(self, order: StepDown, peer: Peer) -> tuple[Holder, str]:
        """Start the handover; return the outgoing holder and the successor's name.

        Raises:
            Refused: this node does not lead, or there is no successor.
        """
        successor = self._heir(order)
        tenure = self._steered.conductor.electors[order.election].tenure
        assert tenure is not None
        self._steered.changes.tell(
            "step-down",
            "this node was asked to step down",
            election=order.election,
            to=successor,
            uid=peer.uid,
            pid=peer.pid,
        )
        self._steered.conductor.feed(
            order.election, StepDownAsked(f"{_who(peer)} asked this node to step down", successor or None)
        )
        return tenure.holder, successor

    async def _look_round(self, election: str) -> None:
        """Wait until a restarted agent has resumed its leadership and read the node registry."""
        await self._steered.conductor.resumed(election)
        with contextlib.suppress(TimeoutError):  # the registry may be unreadable everywhere
            async with asyncio.timeout(self._steered.lease_ns / 1e9):
                await self._steered.conductor.until(lambda: bool(self._steered.registry.nodes()))

    def _heir(self, order: StepDown) -> str:
        """Return the successor's name, which may be empty for a forced step-down.

        Raises:
            Refused: this node does not lead, or there is no successor.
        """
        elector = self._steered.conductor.electors[order.election]
        now = clock.now_ns()
        heir = elector.heir(order.to, now)
        if heir.node:
            return heir.node
        if not elector.leads(now):
            holder = elector.electorate.standing_holder(now)
            where = f"; run this on {holder.node}" if holder and holder.node != self._steered.node else ""
            raise Refused(f"{heir.refusal}{where}")
        others = {candidate.node for candidate in elector.electorate.candidates}
        if order.to is not None and order.to not in others:
            raise Refused(heir.refusal)
        if not order.is_forced:
            raise Refused(f"{heir.refusal}; --force steps down anyway")
        return order.to or ""

    async def _drain(self, order: StepDown, peer: Peer) -> tuple[Holder, str]:
        """Block new jobs, wait for the running ones to finish, then hand over.

        Raises:
            Refused: the drain timed out, the agent is shutting down, or no successor is left.
        """
        election, departure = order.election, self._steered.departure
        fields = {"fields": {"election": election, "uid": peer.uid, "pid": peer.pid}}
        try:
            handed_over = await drain(
                election,
                self._steered.conductor.member,
                runs=lambda: bool(self._other_work(order)),
                leaves=lambda: departure.leaving is not None,
                until=lambda holds: self._wait(order, holds, fields),
                hand_over=lambda: self._hand_over(order, peer),
            )
        except asyncio.CancelledError:
            log.warning("the drain is cancelled: the command that requested it has exited", extra=fields)
            raise
        finally:
            self._steered.jobs.look_again()
        if handed_over is None:
            assert departure.leaving is not None
            raise Refused(
                f"{departure.leaving.why}, and no longer waits for jobs of {election}: "
                "check the leader with `leader status`, and retry if necessary"
            )
        return handed_over

    async def _wait(self, order: StepDown, holds: Callable[[], bool], fields: Mapping[str, object]) -> None:
        """Poll until the condition is true, because guards, runs and claims end in many places.

        Raises:
            Refused: the drain timed out.
        """
        await self._steered.jobs.look()  # includes runs from before a restart
        log.info("draining: no new jobs start here until the running ones finish", extra=fields)
        try:
            async with asyncio.timeout(order.timeout_ms / SECOND_MS):
                while not holds():
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(LOOK_S):
                            await self._steered.departure.wait()
        except TimeoutError:
            raise Refused(
                f"after {format_duration(order.timeout_ms)} the drain is still waiting for "
                f"{self._other_work(order)}; "
                f"{self._steered.node} remains the leader of {order.election}; end it, "
                "or use a longer --timeout"
            ) from None

    def _other_work(self, order: StepDown) -> Work:
        """Return the jobs that a drain waits for, excluding the one that requested the drain."""
        work, tenure = self.work(order.election), self._steered.conductor.electors[order.election].tenure
        if tenure is None or tenure.holder.term != order.within_term:
            return work
        if order.within_job:
            return replace(work, jobs=tuple(job for job in work.jobs if job != order.within_job))
        return replace(work, guarded=max(0, work.guarded - 1))

    def work(self, election: str) -> Work:
        """Return the jobs running on this node under its leadership of an election."""
        guards = self._steered.conductor.guards
        count = guards.count(election)
        is_returning = count == 0 and not guards.are_gone(election)
        return Work(election, count, self._steered.jobs.running(election), is_returning)

    def drains(self, election: str) -> bool:
        """Return whether a drain currently blocks new jobs in the election."""
        return self._steered.conductor.member.drains(election)

    # Pausing.

    async def pause(self, reason: str, for_ms: int | None, peer: Peer) -> Paused:
        """Withdraw this node from all elections, replacing any existing pause.

        Raises:
            Refused: the pause cannot be saved to disk.
        """
        return await self._carried_through(self._pause(reason, for_ms, peer))

    async def _pause(self, reason: str, for_ms: int | None, peer: Peer) -> Paused:
        now_ms = clock.wall_ms()
        pause = Pause(reason, _who(peer), now_ms, None if for_ms is None else now_ms + for_ms)
        async with self._turn:
            try:
                await on_a_thread(lambda: self._store.save(pause))
            except OSError as error:
                raise Refused(_not_kept("saved", error)) from error
            self.pause_now = pause
            self._changed.set()
            self._steered.changes.tell(
                "paused",
                "this node is paused" + (f" for {format_duration(for_ms)}" if for_ms else ""),
                level=logging.WARNING,
                reason=reason,
                uid=peer.uid,
                pid=peer.pid,
            )
            warning = self._nobody_else()
            self._steered.contention.forbid(Cause.PAUSED, pause.sentence)
        return Paused(pause.view(), warning)

    async def resume(self, peer: Peer) -> bool:
        """End the pause; return False if there was none.

        Raises:
            Refused: the pause file cannot be removed, so the pause continues.
        """
        return await self._carried_through(self._resume(peer))

    async def _resume(self, peer: Peer) -> bool:
        async with self._turn:
            if self.pause_now is None:
                return False
            try:
                await on_a_thread(self._store.remove)
            except OSError as error:
                raise Refused(_not_kept("ended", error)) from error
            self._contend("resumed", uid=peer.uid, pid=peer.pid)
            return True

    async def _carried_through(self, work: Coroutine[Any, Any, Done]) -> Done:
        """Run a coroutine to completion even if the caller is cancelled, and return its result."""
        task = asyncio.create_task(work)
        self._working.add(task)
        task.add_done_callback(self._working.discard)
        return await asyncio.shield(task)

    def _contend(self, why: str, **by: int) -> None:
        """Clear the pause and rejoin the elections."""
        self.pause_now = None
        self._changed.set()
        self._steered.contention.allow(Cause.PAUSED)
        self._steered.changes.tell("resumed", "this node is no longer paused", reason=why, **by)

    def _nobody_else(self) -> str:
        """Return a warning if an election is known to have no other candidate, else an empty string."""
        if not self._steered.registry.nodes():
            return ""
        now = clock.now_ns()
        left = [
            election
            for election, elector in self._steered.conductor.electors.items()
            if elector.identity.priority > 0
            and not successors.live(elector.electorate.candidates, now, self._steered.lease_ns)
        ]
        return f"no other node is able to lead {', '.join(left)}: nobody will" if left else ""

    # Forgetting.

    async def forget(self, node: str, peer: Peer) -> None:
        """Remove a dead node from the registry.

        Raises:
            Refused: the node is alive or unknown, or some Redis server did not remove it.
        """
        nodes = self._steered.registry.nodes()
        try:
            self._check_gone(node, nodes, clock.now_ns())
            self._check_dropped(node, await self._steered.forget(node))
        except Refused as error:
            self.deny(f"to forget {node}", str(error), peer)
            raise
        self._steered.registry.drop(node)
        self._steered.changes.tell(
            "forgotten", f"{node} was removed from the registry", dropped=node, uid=peer.uid, pid=peer.pid
        )

    def _check_gone(self, node: str, nodes: Mapping[str, tuple[Instant, object]], now: Instant) -> None:
        if node not in nodes:
            raise Refused(
                f"no node is called {node}: the known nodes are {', '.join(sorted(nodes)) or 'none'}"
            )
        unseen_ns = now - nodes[node][0]
        if unseen_ns < self._steered.lease_ns or node == self._steered.node:
            raise Refused(f"{node} is alive, and would reappear at once: stop its agent first")

    @staticmethod
    def _check_dropped(node: str, failures: Mapping[str, str]) -> None:
        if failures:
            why = "; ".join(failures.values())
            raise Refused(f"{node} could not be removed from every Redis server, so try again later: {why}")

    def deny(self, what: str, why: str, peer: Peer | None) -> None:
        """Log a refused command with the client's uid and pid."""
        log.warning(
            "refused %s: %s",
            what,
            why,
            extra={
                "fields": {"uid": peer.uid if peer else "unknown", "pid": peer.pid if peer else "unknown"}
            },
        )


def _not_kept(what: str, error: OSError) -> str:
    return f"the pause cannot be {what} ({error.strerror}): make the state directory writable, and try again"


def _who(peer: Peer) -> str:
    return f"uid {peer.uid}, pid {peer.pid}"
