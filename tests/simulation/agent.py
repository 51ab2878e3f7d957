"""The simulated agent, which drives a node's elections with disks, delays, hooks, jobs and crashes.

It stands in for `leader/agent`, and uses the same `NodeElectionCoordinator` and shutdown steps. Its disks can
be slow or fail, and it may freeze or crash between two effects.
"""

from collections import deque
from collections.abc import Callable, Coroutine, Iterable
from dataclasses import dataclass
from random import Random
from types import coroutine
from typing import Any, assert_never

from leader.base.durations import MILLISECOND_NS
from leader.election.rules import resume
from leader.election.rules.calls import LeaseHolder, LeaseRequest, PublishedLeaseRecord
from leader.election.rules.coordinator import (
    ElectionWithdrawn,
    HooksEnded,
    MemberEffect,
    MemberEvent,
    NodeElectionCoordinator,
    RunLeadershipHooks,
)
from leader.election.rules.elector import Elector, ElectorSettings
from leader.election.rules.events import (
    ElectorEvent,
    EligibilityChanged,
    Instant,
    LeaderJobsEnded,
    LeadershipEnded,
    LeadershipGained,
    LeaseClaimFailed,
    LeaseClaimsBlocked,
    LeaseClaimsUnblocked,
    LeaseHolderSaved,
    LeaseHolderSaveFailed,
    LeaseRecordPublished,
    LeaseReplyReceived,
    LeaseRequestUnanswered,
    NodeRegistryRead,
    SaveLeaseHolder,
    SaveTerm,
    SendLeaseRequest,
    StepDownRequested,
    StopLeaderJobs,
    TermNotSaved,
    TermSaved,
    TimerFired,
)
from leader.election.shutdown import ShutdownPlan, shut_down
from leader.jobs.cron_failover.policy import CronHandoverPolicy
from leader.model.runs import RunRecord
from tests.simulation import registry
from tests.simulation.clock import BootClock
from tests.simulation.instance import Request, ScriptResult
from tests.simulation.machine import AgentSettings, Disk, describe_effect, outcome
from tests.simulation.network import InFlightRequest, Network
from tests.simulation.promises import InvariantChecker
from tests.simulation.timeline import LEASE_NS
from tests.simulation.work import Workload

HEARTBEAT_NS = LEASE_NS // 3
REQUEST_TIMEOUT_NS = LEASE_NS // 10
SEEN_TERMS_WAIT_NS = LEASE_NS // 20


@dataclass(slots=True)
class QueuedEvent:
    """An event for one elector. For a reply, `asked` holds the request and its creation time."""

    election: str
    event: MemberEvent
    asked: tuple[LeaseRequest, Instant] | None = None


@coroutine
def _pause() -> Any:
    """Yield until the next event."""
    yield


class Agent:
    """One incarnation of one node's agent."""

    def __init__(
        self, setup: AgentSettings, place: str, network: Network, promises: InvariantChecker, disk: Disk
    ) -> None:
        self.setup = setup
        self.place = place
        self.voters, self.names = setup.voters, setup.voters.instances
        self.lease_ns = setup.configuration.held_lease_ms * MILLISECOND_NS
        self.clock = setup.clock
        self._rate, self._offset = setup.clock.rate, setup.clock.offset
        self.frozen = False
        self.dead = False
        self.allowed = True
        self.fit = True
        self.electors: dict[str, Elector] = {}
        self.member: NodeElectionCoordinator
        self.leaving: ShutdownPlan | None = None
        self.disk = disk
        self._network = network
        self._time = network.time
        self._promises = promises
        self._holders: dict[str, tuple[LeaseHolder, ...]] = {}
        self._set_up: dict[str, int] = {}
        self._events: deque[QueuedEvent] = deque()
        self._outbox: dict[str, list[tuple[LeaseRequest, Instant]]] = {}
        self._missed: list[Callable[[], None]] = []
        self._draining = False
        self._steps: Coroutine[Any, Any, None] | None = None
        """The coroutine with the remaining shutdown steps."""
        self._clients_are_gone = False
        self._unanswered = 0
        """The number of requests that have neither a reply nor a timeout yet."""
        self._running: list[tuple[str, RunLeadershipHooks]] = []
        """The running hooks, each with its election."""
        self.work = Workload(self, network.time, promises.drains, self._whenever_awake)
        self._tick_at: int | None = None
        self._disk_free_at = 0
        self._unsaved: deque[tuple[str, int]] = deque()
        self._registered: dict[str, int] = {}
        self._registry_seen = -LEASE_NS
        self._answered: dict[str, tuple[int, str]] = {}
        self._said: tuple[bool, bool, list[tuple[str, str]]] | None = None
        self._entry = ""
        """The last registry entry; `_said` holds its inputs."""

    @property
    def now(self) -> Instant:
        """The time on this host's clock."""
        return self._offset + self._time.now * self._rate // 1000

    # Lifecycle.

    def start(self) -> None:
        """Create the electors and execute their initial effects."""
        setup = self.setup
        self._holders = resume.resumable_holders(self.disk.runtime, setup.resume_place)
        self._set_up = resume.read_hook_terms(self.disk.runtime, setup.resume_place, setup.hooked)
        if not self._holders:
            self._write_runtime()
        for election in setup.elections:
            self.electors[election] = Elector(
                ElectorSettings(
                    election,
                    setup.node,
                    setup.incarnation,
                    setup.voters,
                    setup.configuration,
                    setup.priority,
                    setup.preempt,
                    setup.preempt_delay_ms,
                ),
                self.now,
                random=Random(self._time.random.getrandbits(64)),
                policy=CronHandoverPolicy(election, setup.node, self.lease_ns),
                highest_term=self.disk.terms.get(election, 0),
                resumable=self._holders.get(election, ()),
            )
        self.member = NodeElectionCoordinator(self.electors, self._set_up)
        for election in self.electors:
            self._carry_out(election, self.member.start(election, self.now))
        self._drain()

    def die(self) -> None:
        """Exit immediately; queued requests may or may not be sent."""
        if self._outbox and self.setup.habits.sends_at_death():
            self._flush()
        self.dead = True
        if self._steps is not None and not self._steps.cr_running:
            self._steps.close()
        self.work.die()
        self._promises.agent_died(self)

    def freeze(self) -> None:
        """Pause as if by SIGSTOP, queueing incoming events."""
        self.frozen = True
        self._time.tell(f"{self.place} freezes")

    def set_clock(self, clock: BootClock) -> None:
        """Replace the boot clock of a frozen agent."""
        self.clock, self._rate, self._offset = clock, clock.rate, clock.offset
        self._tick_at = None
        self._promises.clock_stopped(self)

    def thaw(self) -> None:
        """Resume: answer leadership queries first, then handle the queued events."""
        if self.dead or not self.frozen:
            return
        self.frozen = False
        self._time.tell(f"{self.place} thaws")
        self._promises.question(self)
        missed, self._missed = self._missed, []
        if self._time.chance(0.3):
            self._time.random.shuffle(missed)
        if self._time.chance(0.5):
            missed.insert(0, self._tick)
        self._drain()
        for arrival in (*missed, self._tick):
            self._whenever_awake(arrival)

    def _whenever_awake(self, action: Callable[[], None]) -> None:
        if self.frozen:
            self._missed.append(action)
        elif not self.dead:
            action()

    # Graceful shutdown.

    def leave(self, leaving: ShutdownPlan, gone: Callable[[], None]) -> None:
        """Run the real agent's shutdown steps, then call `gone`."""

        def begin() -> None:
            if self.leaving is None:
                self.leaving = leaving
                self._steps = self._leave(leaving, gone)
                self._go_on()

        self._whenever_awake(begin)

    async def _leave(self, leaving: ShutdownPlan, gone: Callable[[], None]) -> None:
        await shut_down(leaving, self, self._calls_answered, self._see_off)
        gone()

    def _go_on(self) -> None:
        """Advance the shutdown and any waiting work."""
        if self._steps is not None and not (self._steps.cr_running or self.dead or self.frozen):
            try:
                self._steps.send(None)
            except StopIteration:
                self._steps = None
        self.work.go_on()

    def feed_each(self, events: Iterable[tuple[str, MemberEvent]]) -> None:
        """Handle locally generated (election, event) pairs."""
        self._feed([QueuedEvent(election, event) for election, event in events])

    async def wait_until(self, condition: Callable[[], bool]) -> None:
        """Wait until the condition holds, checking it after each event."""
        while not condition():
            await _pause()

    async def _calls_answered(self) -> None:
        """Wait until no request is pending, for at most a quarter of a lease."""
        await self._pass(LEASE_NS // 4, lambda: not self._unanswered)

    async def _see_off(self) -> None:
        """Wait until clients have received their last responses."""
        self._clients_are_gone = False
        await self._pass(self._flush_duration_ns(), lambda: self._clients_are_gone)

    def _flush_duration_ns(self) -> int:
        """Return how long the last responses take. The election rules must tolerate any duration."""
        return self.setup.habits.clients_ns()

    async def _pass(self, longest_ns: int, holds: Callable[[], bool]) -> None:
        end = self._time.now + longest_ns
        self._time.at(end, self._go_on)
        await self.wait_until(lambda: holds() or self._time.now >= end)

    # Incoming events.

    def tell(self, event: ElectorEvent) -> None:
        """Pass an external event, such as an operator's request, to every elector."""
        self._whenever_awake(lambda: self._feed([QueuedEvent(election, event) for election in self.electors]))

    def ask_to_step_down(self, to: str | None) -> None:
        """Hand over each election that this agent leads and has a successor for."""

        def take_in() -> None:
            for election in self.electors:
                self.hand_over(election, to)

        self._whenever_awake(take_in)

    def hand_over(self, election: str, to: str | None) -> bool:
        """Hand over an election; return False if this agent does not lead or has no successor."""
        heir = self.electors[election].choose_successor(to, self.now)
        self._time.count(f"step-down: {'accepted' if heir.node else 'refused'}")
        if heir.node:
            self._feed([QueuedEvent(election, StepDownRequested("asked", heir.node))])
        return bool(heir.node)

    def receive(self, sent: InFlightRequest, executed: ScriptResult) -> None:
        """Handle a reply, even a late one."""
        if sent.awaited and self._time.now > sent.expires_at:
            self._time.count("reply after patience ended")
        self._unanswered -= not sent.answered
        sent.answered = True
        self._whenever_awake(lambda: self._take_reply(sent, executed))

    def _take_reply(self, sent: InFlightRequest, executed: ScriptResult) -> None:
        reply = executed.reply
        if executed.eligibility != "ok":
            self._feed_unanswered(sent)
            return
        self._answered[sent.name] = (self._time.now, reply.process)
        own_wall_ms = self.setup.wall_ms + self._time.now // MILLISECOND_NS
        heard = []
        for asked, answer in zip(sent.calls, reply.results, strict=True):
            call = asked[0]
            self._time.counts[outcome(type(call.operation), answer.verdict)] += 1
            event = LeaseReplyReceived(
                sent.name,
                call.nonce,
                reply.process,
                reply.wall_ms,
                own_wall_ms,
                reply.configuration,
                reply.configured_by,
                answer,
            )
            heard.append(QueuedEvent(call.election, event, asked))
        if executed.registry and self._time.now - self._registry_seen > HEARTBEAT_NS // 2:
            self._registry_seen = self._time.now
            seen = NodeRegistryRead(registry.candidates(executed.registry, self.setup.node, self.now))
            heard += [QueuedEvent(election, seen) for election in self.electors]
        self._feed(heard)

    def give_up(self, sent: InFlightRequest) -> None:
        """Stop waiting for a reply."""
        if not sent.answered:
            self._unanswered -= bool(sent.calls)
            sent.answered = True
            self._whenever_awake(lambda: self._take_silence(sent))

    def _take_silence(self, sent: InFlightRequest) -> None:
        self._time.count("call unanswered")
        self._feed_unanswered(sent)

    def _feed_unanswered(self, sent: InFlightRequest) -> None:
        self._feed(
            [
                QueuedEvent(call.election, LeaseRequestUnanswered(sent.name, call.nonce))
                for call, _ in sent.calls
            ]
        )

    def notice(self, name: str, notices: tuple[PublishedLeaseRecord, ...] | tuple[RunRecord, ...]) -> None:
        """Handle the lease records that an instance published, ignoring job runs."""
        heard = [
            QueuedEvent(n.election, LeaseRecordPublished(name, n.record))
            for n in notices
            if isinstance(n, PublishedLeaseRecord) and n.election in self.electors
        ]
        self._whenever_awake(lambda: self._feed(heard))

    def _feed(self, heard: Iterable[QueuedEvent]) -> None:
        if not self.dead:
            self._events.extend(heard)
            self._drain()

    def _drain(self) -> None:
        """Handle all queued events, send the queued requests and set the timer."""
        if self._draining or self.frozen:
            return
        self._draining = True
        while self._events and not self.dead and not self.frozen:
            heard = self._events.popleft()
            if heard.asked is not None and isinstance(heard.event, LeaseReplyReceived):
                self._promises.heard(self, heard.election, heard.asked, heard.event)
            if isinstance(heard.event, NodeRegistryRead):
                self._promises.shown(self, heard.election, heard.event.candidates)
            if isinstance(heard.event, StepDownRequested | EligibilityChanged | ElectionWithdrawn):
                self._promises.told(self, heard.election, heard.event)
            effects = self.member.handle(heard.election, heard.event, self.now)
            if effects:
                self._carry_out(heard.election, effects)
            if not self.dead:
                self._promises.look(self, heard.election)
        self._draining = False
        if not self.dead and not self.frozen:
            self._flush()
            self._arm()
            self._go_on()

    # The timer.

    def _arm(self) -> None:
        wake = self.clock.when(self.member.wake_at)
        if wake <= self._time.now:
            wake = self._time.now + MILLISECOND_NS
        if self._tick_at is None or wake < self._tick_at:
            self._tick_at = wake
            self._time.at(wake, self._on_timer, wake)

    def _on_timer(self, moment: int) -> None:
        if moment == self._tick_at:
            self._tick_at = None
            if not self.frozen:
                self._tick()

    def _tick(self) -> None:
        if not self.dead:
            self._feed([QueuedEvent(election, TimerFired()) for election in self.member.due(self.now)])

    # Effects.

    def _carry_out(self, election: str, effects: list[MemberEffect]) -> None:
        strike = self.setup.habits.strike
        for effect in effects:
            if strike is not None:
                strike(self.place, effect)
                if self.dead:
                    return
            self._do(election, effect)

    def _do(self, election: str, effect: MemberEffect) -> None:
        match effect:
            case SendLeaseRequest():
                self._outbox.setdefault(effect.instance, []).append((effect.call, self.now))
            case SaveTerm():
                if effect.urgent:
                    self._save_term(election, effect.term)
                else:
                    self._time.after(SEEN_TERMS_WAIT_NS, self._save_seen_term, election, effect.term)
            case SaveLeaseHolder():
                self._events.append(QueuedEvent(election, self._save_holder(election, effect.holders)))
            case StopLeaderJobs():
                self._count(effect)
                self._time.count("role: hands over")
                self._promises.jobs(self, election, effect.term, end=False)
                self._time.after(self.setup.habits.jobs_ns(), self._jobs_ended, election, effect.term)
            case RunLeadershipHooks():
                self._time.count(f"hooks: {effect.event}")
                self._time.tell(f"{self.place} {election}: on_{effect.event} of {effect.term} runs")
                self._set_up[election] = effect.hook_term
                if self.disk.runtime_writable:
                    self._write_runtime()
                self._promises.hooks.begin(self, election, effect)
                self._running.append((election, effect))
                self._time.after(self.setup.habits.hooks_ns(), self._hooks_ended, election, effect)
            case LeadershipGained() | LeadershipEnded() | LeaseClaimFailed():
                self._count(effect)
                self._time.tell(f"{self.place} {election}: {describe_effect(effect)}")
                self._on_role_change(election, effect)
                self._promises.effect(self, election, effect)
            case LeaseClaimsBlocked() | LeaseClaimsUnblocked():
                self._count(effect)
            case _:
                assert_never(effect)

    def _count(self, effect: MemberEffect) -> None:
        self._time.counts[f"effect: {type(effect).__name__}"] += 1

    def _on_role_change(
        self, _election: str, effect: LeadershipGained | LeadershipEnded | LeaseClaimFailed
    ) -> None:
        if isinstance(effect, LeadershipGained):
            self._time.count("role: resumes" if effect.resumed else "role: leads")
        elif isinstance(effect, LeadershipEnded):
            self._time.count("role: leads no more")

    def _jobs_ended(self, election: str, term: int) -> None:
        self._promises.jobs(self, election, term, end=True)
        self._whenever_awake(lambda: self.work.end_all(election))
        self._whenever_awake(lambda: self._feed([QueuedEvent(election, LeaderJobsEnded(term))]))

    def _hooks_ended(self, election: str, hooks: RunLeadershipHooks) -> None:
        if (election, hooks) in self._running:
            self._running.remove((election, hooks))
            self._promises.hooks.end(self, election)
            self._whenever_awake(lambda: self._feed([QueuedEvent(election, HooksEnded())]))

    def finish_all(self) -> None:
        """Complete all pending disk writes, hooks and client work now."""
        self.finish_writing()
        for election, hooks in tuple(self._running):
            self._hooks_ended(election, hooks)
        self._clients_are_gone = True
        self._go_on()
        self._whenever_awake(self.work.finish)

    def _save_holder(self, election: str, holders: tuple[LeaseHolder, ...]) -> ElectorEvent:
        if not self.disk.runtime_writable:
            self._time.count("effect: holder not saved")
            return LeaseHolderSaveFailed()
        self._time.count("effect: holder saved")
        self._holders = {**self._holders, election: holders}
        self._write_runtime()
        return LeaseHolderSaved(holders)

    def _write_runtime(self) -> None:
        self.disk.runtime = resume.encode_holder_file(self.setup.resume_place, self._holders, self._set_up)

    def _save_seen_term(self, election: str, term: int) -> None:
        if not self.dead:
            self._save_term(election, term)

    def _save_term(self, election: str, term: int) -> None:
        """Queue a term for writing. Writes are sequential, and each has its own latency."""
        self._promises.chose(self, election, term)
        self._unsaved.append((election, term))
        self._disk_free_at = max(self._disk_free_at, self._time.now) + self.setup.habits.term_ns()
        self._time.at(self._disk_free_at, self._write_term)

    def finish_writing(self) -> None:
        """Complete all pending term writes now."""
        while self._unsaved:
            self._write_term()
        self._disk_free_at = 0

    def _write_term(self) -> None:
        if not self._unsaved:
            return
        election, term = self._unsaved.popleft()
        writes = self.disk.terms_writable
        if self.dead and self._time.chance(0.5):
            return
        if writes:
            self.disk.terms[election] = max(term, self.disk.terms.get(election, 0))
        self._time.count(f"effect: term {'' if writes else 'not '}saved")
        event = TermSaved(term) if writes else TermNotSaved(term)
        self._whenever_awake(lambda: self._feed([QueuedEvent(election, event)]))

    # Sending.

    def _flush(self) -> None:
        if not self._outbox:
            return
        outbox, self._outbox = self._outbox, {}
        patience = REQUEST_TIMEOUT_NS * 1000 // self.clock.rate
        for name, calls in outbox.items():
            for call, _ in calls:
                self._promises.sent(self, call)
            request = self._request(name, tuple(call for call, _ in calls))
            self._unanswered += 1
            expires_at = self._time.now + patience
            self._network.request(
                InFlightRequest(self, name, request, tuple(calls), expires_at, self._network.epoch)
            )

    def _request(self, name: str, calls: tuple[LeaseRequest, ...]) -> Request:
        """Build the script call, including this node's registration about once per heartbeat."""
        now, setup = self._time.now, self.setup
        if now - self._registered.get(name, -LEASE_NS) < HEARTBEAT_NS * 3 // 4:
            return Request(setup.configuration, setup.node, calls)
        self._registered[name] = now
        wants = now - self._registry_seen > HEARTBEAT_NS * 3 // 4
        return Request(setup.configuration, setup.node, calls, self._registration(now), wants)

    def _registration(self, now: int) -> str:
        lately = [(name, process) for name, (at, process) in self._answered.items() if now - at < LEASE_NS]
        allowed = self.allowed and (self.leaving is None or bool(self.leaving.kept_elections))
        said = allowed, self.fit, lately
        if said != self._said:
            self._said = said
            self._entry = registry.write(
                registry.RegistryEntry(
                    incarnation=self.setup.incarnation,
                    priority=self.setup.priority,
                    contends=allowed and self.fit,
                    fit=self.fit,
                    sees_majority=self.setup.voters.spare_votes(name for name, _ in lately) >= 0,
                    generation=self.setup.configuration.generation,
                    processes=tuple(lately),
                )
            )
        return self._entry
