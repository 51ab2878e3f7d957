"""Invariant checkers that observe agents in true time and report which protocol guarantee was violated.

They use the agents' effects, requests and responses, never an elector's internal state.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from leader.election.rules.calls import (
    LeaseHolder,
    LeaseRequest,
    LeaseVerdict,
    ReleaseLease,
    RenewLease,
    ResumeLease,
    TakeLease,
)
from leader.election.rules.coordinator import ElectionWithdrawn
from leader.election.rules.events import (
    CandidateNode,
    EligibilityChanged,
    Instant,
    LeadershipEndCause,
    LeadershipEnded,
    LeadershipGained,
    LeaseClaimFailed,
    LeaseReplyReceived,
    StepDownRequested,
)
from tests.simulation.drains import DrainChecker
from tests.simulation.hooks import HookChecker
from tests.simulation.machine import Disk
from tests.simulation.preferences import PreemptionChecker
from tests.simulation.server import IMPLAUSIBLE_TERM, Server
from tests.simulation.timeline import LEASE_NS, Timeline
lazy from tests.simulation.agent import Agent


class InvariantViolation(Exception):
    """A protocol guarantee was violated."""

    def __init__(self, promise: str, what: str) -> None:
        super().__init__(f"{promise}: {what}")
        self.promise = promise


@dataclass(slots=True)
class ObservedElectorState:
    """Externally observed state of one agent in one election."""

    holder: LeaseHolder | None = None
    """The holder of its most recent leadership."""
    until: int = 0
    """The true time at which its leadership expires, as last reported."""
    sure_until: int = 0
    """Like `until`, but not shortened when the agent steps down early."""
    over: bool = True
    """Whether the agent has emitted `LeadershipEnded`, or has never led."""
    dismissed: bool = False
    """Whether it was requested to step down."""
    forbidden: set[type] = field(default_factory=set)
    """The event types that currently bar it from contending."""
    votes: dict[LeaseHolder, dict[str, tuple[str, Instant, LeaseVerdict]]] = field(default_factory=dict)
    allowed: dict[LeaseHolder, Instant] = field(default_factory=dict)
    """Per holder, the deadline that its votes allow under rule R3."""
    clocks: dict[str, int] = field(default_factory=dict)
    chosen: dict[int, list[int]] = field(default_factory=dict)
    """Per term, the instances' wall clock readings when it was chosen."""
    seen_term: int = 0
    shown_holders: dict[str, tuple[str, int]] = field(default_factory=dict)
    """Per instance, the server and the holder's term in its latest reply."""
    stale_until: Instant | None = None
    """The deadline of a lease that expired while the agent's clock stood still, on that clock."""


@dataclass(frozen=True, slots=True)
class LatestLeadership:
    """The leadership with the highest term so far, and its voters' data loss counts when it began."""

    holder: LeaseHolder
    losses: dict[str, int]


@dataclass(frozen=True, slots=True)
class Claim:
    """A machine's latest claim in an election, and the highest term claimed or seen before it."""

    moment: int
    term: int
    highest_before: int


class InvariantChecker:
    """All invariant checkers of one simulation."""

    def __init__(
        self, time: Timeline, servers: Mapping[str, Server], *, checks_deadline: bool = True
    ) -> None:
        self.time = time
        self.servers = servers
        self.checks_deadline = checks_deadline
        """Whether to check rule R3's deadline formula as well as the invariants that it protects."""
        self.clocks_honest = False
        """Whether at most one instance's wall clock was ever ahead, and none behind."""
        self.calm = False
        """Whether faults have stopped, so that an unplanned loss of leadership is a violation."""
        self.gains: Counter[str] = Counter()
        """Number of leaderships gained, per election."""
        self.preferences = PreemptionChecker()
        self.hooks = HookChecker(self._break)
        self.drains = DrainChecker(self._break)
        self.questions = 0
        self.answered_yes = 0
        self._seats: dict[tuple[Agent, str], ObservedElectorState] = {}
        self._active: dict[str, dict[Agent, ObservedElectorState]] = {}
        self._told: dict[str, dict[int, int]] = {}
        """Per election and term, the true time until which a client may rely on a reported leadership."""
        self._reigns: dict[str, LatestLeadership] = {}
        self._released: set[tuple[str, Disk, int]] = set()
        self._excused: set[tuple[str, Disk, int]] = set()
        """Leaderships (election, disk, term) that unavoidably repeat a term; they may be resumed."""
        self._claims: dict[tuple[Disk, str], Claim] = {}
        self._jobs: set[tuple[Agent, str, int]] = set()
        """Leaderships whose jobs are being stopped."""

    def leader(self, election: str) -> Agent | None:
        """Return the agent that currently reports itself as leader, if any."""
        for agent, seat in self._active.get(election, {}).items():
            if seat.until > self.time.now and agent.electors[election].leads(agent.now):
                return agent
        return None

    def _break(self, promise: str, what: str) -> None:
        self.time.tell(f"BROKEN {promise}: {what}")
        raise InvariantViolation(promise, what)

    # Agent actions.

    def _seat(self, agent: Agent, election: str) -> ObservedElectorState:
        seat = self._seats.get((agent, election))
        if seat is None:
            seat = self._seats[agent, election] = ObservedElectorState()
        return seat

    def told(
        self, agent: Agent, election: str, event: StepDownRequested | EligibilityChanged | ElectionWithdrawn
    ) -> None:
        """Record a step-down, withdrawal or eligibility change before the agent handles it."""
        seat = self._seat(agent, election)
        if isinstance(event, EligibilityChanged) and event.allowed:
            seat.forbidden.discard(EligibilityChanged)
            return
        seat.dismissed = True
        if not isinstance(event, StepDownRequested):
            seat.forbidden.add(type(event))

    def heard(
        self, agent: Agent, election: str, asked: tuple[LeaseRequest, Instant], reply: LeaseReplyReceived
    ) -> None:
        """Record a reply's vote, wall clock and term before the agent handles it."""
        seat = self._seat(agent, election)
        seat.clocks[reply.instance] = reply.wall_ms
        if reply.result.record.term < IMPLAUSIBLE_TERM:
            seat.seen_term = max(seat.seen_term, reply.result.record.term)
        shown = reply.result.record.holder
        seat.shown_holders[reply.instance] = reply.process.partition(":")[0], shown.term if shown else 0
        call, at = asked
        if reply.result.verdict is LeaseVerdict.GRANTED and isinstance(
            call.operation, TakeLease | RenewLease | ResumeLease
        ):
            holder = call.operation.holder
            if isinstance(call.operation, ResumeLease):
                holder = LeaseHolder(holder.node, call.operation.incarnation, holder.term)
            votes = seat.votes.setdefault(holder, {})
            if reply.instance not in votes or votes[reply.instance][1] < at:
                votes[reply.instance] = (reply.process.partition(":")[0], at, reply.result.verdict)
                self._count(agent, seat, holder)

    def sent(self, agent: Agent, call: LeaseRequest) -> None:
        """Record an outgoing claim or release. A released holder must never lead again."""
        match call.operation:
            case TakeLease(holder=holder, incumbent=False):
                before = self._claims.get((agent.disk, call.election), Claim(0, 0, 0))
                if before.moment != self.time.now:
                    seen = self._seat(agent, call.election).seen_term
                    seen = max(seen, before.term, before.highest_before)
                    self._claims[agent.disk, call.election] = Claim(self.time.now, holder.term, seen)
            case ReleaseLease(holder=holder):
                self._released.add((call.election, agent.disk, holder.term))
                seat = self._seat(agent, call.election)
                if seat.dismissed:  # a planned hand-over may cut a reported leadership short
                    self._told.get(call.election, {}).pop(holder.term, None)
                if seat.holder != holder:
                    return
                if not seat.over:
                    self._break("stop first", f"{agent.place} released {holder} while it leads")
                if seat.sure_until > self.time.now:
                    if (agent, call.election, holder.term) in self._jobs:
                        self._break("stop first", f"{agent.place} released {holder} while its jobs run")
                    self.hooks.released(agent, call.election, holder.term)

    def chose(self, agent: Agent, election: str, term: int) -> None:
        """Record the clock readings from which the agent chose a term, before it is saved and claimed."""
        seat = self._seat(agent, election)
        seat.chosen[term] = sorted(seat.clocks.values())

    def jobs(self, agent: Agent, election: str, term: int, *, end: bool) -> None:
        """Record that a leadership's jobs are being stopped or, with `end`, have ended."""
        if end:
            self._jobs.discard((agent, election, term))
        else:
            self._jobs.add((agent, election, term))

    def effect(
        self, agent: Agent, election: str, effect: LeadershipGained | LeadershipEnded | LeaseClaimFailed
    ) -> None:
        """Check the start or end of a leadership."""
        seat = self._seat(agent, election)
        if isinstance(effect, LeadershipGained):
            self._gained(agent, election, seat, effect)
        elif isinstance(effect, LeadershipEnded):
            if effect.cause is LeadershipEndCause.PREEMPTED:
                seat.dismissed = True
                self._made_room(agent, election, effect)
            if (
                effect.cause is LeadershipEndCause.OBSERVES
                and agent.electors[election].settings.priority == 0
            ):
                seat.dismissed = True
            self._lost(agent, seat)

    def shown(self, agent: Agent, election: str, candidates: tuple[CandidateNode, ...]) -> None:
        """Record the candidates that an agent sees, if it has preemption enabled."""
        identity = agent.electors[election].settings
        if identity.preempt:
            own = identity.priority, agent.lease_ns
            self.preferences.shown(agent, election, candidates, own, agent.now)

    def _made_room(self, agent: Agent, election: str, lost: LeadershipEnded) -> None:
        successor, delay_ms = lost.reason.split()[0], agent.electors[election].settings.preempt_delay_ms
        wrong = self.preferences.made_room(agent, election, successor, delay_ms, agent.now)
        self.time.count("a leader made room")
        if self.preferences.in_vain:
            self.time.counts["a leader made room once more, after it had been in vain"] = (
                self.preferences.in_vain
            )
        if wrong:
            self._break("preference", f"{agent.place} made room for {successor}: {wrong}")

    def _gained(
        self, agent: Agent, election: str, seat: ObservedElectorState, gained: LeadershipGained
    ) -> None:
        holder, reign = gained.holder, self._reigns.get(election)
        self.gains[election] += 1
        self.preferences.gained(agent, election, agent.now)
        if (election, agent.disk, holder.term) in self._released:
            self._break("terms grow", f"{agent.place} leads with {holder}, which was released before")
        if gained.resumed:
            is_excused = (election, agent.disk, holder.term) in self._excused
            if reign is not None and reign.holder.term > holder.term and not is_excused:
                self._break("terms grow", f"{agent.place} resumes {holder} after {reign.holder}")
        elif reign is not None and holder.term <= reign.holder.term:
            self._excuse(agent, election, seat, reign, holder)
        self._judge_what_was_told(agent, election, holder)
        if reign is None or holder.term >= reign.holder.term:
            losses = {name: self.servers[name].losses for name in self._voters(seat, holder)}
            self._reigns[election] = LatestLeadership(holder, losses)
        seat.holder, seat.over, seat.stale_until = holder, False, None
        seat.dismissed = seat.dismissed and gained.resumed  # a step-down during a resume applies after it
        seat.until = 0

    def _judge_what_was_told(self, agent: Agent, election: str, holder: LeaseHolder) -> None:
        """Check that no client can still rely on another leadership, even one whose agent has died."""
        told = self._told.setdefault(election, {})
        for term, until in list(told.items()):
            if term != holder.term and until > self.time.now:
                left = (until - self.time.now) / LEASE_NS
                self._break(
                    "one leader",
                    f"{agent.place} leads, and a yes of term {term} holds {left:.3f} leases more",
                )
            if until <= self.time.now:
                del told[term]

    @staticmethod
    def _voters(seat: ObservedElectorState, holder: LeaseHolder) -> set[str]:
        """Return the servers that voted, ignoring aliases: a process ID starts with its server's name."""
        return {process[0] for process, _, _ in seat.votes.get(holder, {}).values()}

    def _excuse(
        self,
        agent: Agent,
        election: str,
        seat: ObservedElectorState,
        reign: LatestLeadership,
        holder: LeaseHolder,
    ) -> None:
        """Accept a repeated term only in the case that the protocol exempts.

        Every voter that both leaderships share has lost its data in between, this agent never saw the
        term, and the clocks that it saw are behind the term.
        """
        what = f"{agent.place} leads with {holder} after {reign.holder}"
        shared = self._voters(seat, holder) & reign.losses.keys()
        forgot = all(self.servers[name].losses > reign.losses[name] for name in shared)
        seen = self._claims[agent.disk, election].highest_before
        known = max(seat.seen_term, agent.disk.terms.get(election, 0))
        if known > holder.term:
            seen = known
        clocks = seat.chosen.get(holder.term) or sorted(seat.clocks.values())
        behind = clocks[(len(clocks) - 1) // 2] <= reign.holder.term
        if self.clocks_honest or not forgot or seen >= reign.holder.term or not behind:
            self._break("terms grow", what)
        self._excused.add((election, agent.disk, holder.term))
        self.time.count("a repeated term that cannot be prevented")

    def _lost(self, agent: Agent, seat: ObservedElectorState) -> None:
        if self.calm and not seat.dismissed:
            self._break("steady", f"{agent.place} lost the lease although nothing was wrong")
        seat.over = True

    def clock_stopped(self, agent: Agent) -> None:
        """Record that an agent's clock stood still, so that it may trust a lease that has expired."""
        for election in agent.electors:
            seat = self._seat(agent, election)
            if not seat.over and seat.until <= self.time.now:
                seat.stale_until, seat.until = self._sure_until(seat), 0
                self._active.get(election, {}).pop(agent, None)

    def agent_died(self, agent: Agent) -> None:
        """Discard the state of a dead agent."""
        self.drains.agent_died(agent)
        for election in agent.electors:
            self._active.get(election, {}).pop(agent, None)
            self._seats.pop((agent, election), None)

    # Leadership queries.

    def question(self, agent: Agent) -> None:
        """Check the agent's leadership status in each of its elections."""
        for election in agent.electors:
            self.look(agent, election)

    def sample(self, agents: Iterable[Agent], elections: tuple[str, ...]) -> None:
        """Check all agents, and count how often there is a leader."""
        for election in elections:
            for agent in agents:
                if election in agent.electors and not agent.frozen:
                    self.look(agent, election)
            self.questions += 1
            self.answered_yes += self.leader(election) is not None

    def look(self, agent: Agent, election: str) -> None:
        """Check the agent's current leadership status, and that no other agent also leads."""
        elector, now = agent.electors[election], agent.now
        active = self._active.setdefault(election, {})
        if not elector.leads(now):
            seat = active.pop(agent, None)
            if seat is not None:
                self._stepped_back(agent, seat)
            return
        seat = self._seat(agent, election)
        if seat.stale_until is not None and now < seat.stale_until and not seat.over:
            self._check_stale_leader(agent, seat)
            return
        remaining = elector.remaining_ns(now)
        if seat.forbidden:
            self._break("contention", f"{agent.place} leads {election}, and was told not to contend")
        if remaining <= 0:
            self._break("deadline", f"{agent.place} answers yes with nothing left of its lease")
        if seat.over:
            self._break("stop first", f"{agent.place} answers yes after it lost {seat.holder}")
        if seat.until and seat.until <= self.time.now:
            self._break("deadline", f"{agent.place} answers yes after its deadline")
        if self.checks_deadline and now + remaining > self._sure_until(seat):
            self._break("deadline", f"{agent.place} is sure of more than its votes allow")
        seat.until = seat.sure_until = agent.clock.when(now + remaining)
        assert seat.holder is not None
        self._told.setdefault(election, {})[seat.holder.term] = seat.until
        active[agent] = seat
        if len(active) > 1:
            self._compare(agent, election, active)

    def _check_stale_leader(self, agent: Agent, seat: ObservedElectorState) -> None:
        """Check the manual's limit for a frozen virtual machine: no yes once it has seen a newer leader."""
        assert seat.holder is not None
        for names in agent.voters.lists:
            shown = [seat.shown_holders[name] for name in names if name in seat.shown_holders]
            if len({server for server, term in shown if term > seat.holder.term}) > len(names) // 2:
                self._break("one leader", f"{agent.place} answers yes after a majority showed a newer leader")

    def _stepped_back(self, agent: Agent, seat: ObservedElectorState) -> None:
        """Check an agent that has stopped reporting itself as leader."""
        if seat.until > self.time.now and not seat.dismissed:
            left = (seat.until - self.time.now) / LEASE_NS
            self._break(
                "steady", f"{agent.place} gave up a lease that it had said was sure for {left:.3f} more"
            )
        seat.until = min(seat.until, self.time.now)

    def _compare(self, agent: Agent, election: str, active: dict[Agent, ObservedElectorState]) -> None:
        for other in list(active):
            if other is agent:
                continue
            if other.electors[election].leads(other.now):
                self._break("one leader", f"{agent.place} and {other.place} both lead {election}")
            del active[other]

    @staticmethod
    def _sure_until(seat: ObservedElectorState) -> Instant:
        """Return rule R3's deadline: the send time of the Q-th newest vote, one per process, plus 0.9 lease.

        It is computed independently of the elector and never decreases. During a quorum change, the list
        with the earlier deadline counts.
        """
        assert seat.holder is not None
        return seat.allowed.get(seat.holder, 0)

    def _count(self, agent: Agent, seat: ObservedElectorState, holder: LeaseHolder) -> None:
        votes = seat.votes[holder]
        until = min(self._sure_by(votes, names, agent.lease_ns) for names in agent.voters.lists)
        seat.allowed[holder] = max(until, seat.allowed.get(holder, 0))

    @staticmethod
    def _sure_by(
        votes: dict[str, tuple[str, Instant, LeaseVerdict]], names: tuple[str, ...], lease_ns: int
    ) -> Instant:
        newest: dict[str, Instant] = {}
        for name in names:
            if name in votes:
                process, at, _ = votes[name]
                newest[process] = max(at, newest.get(process, at))
        sent, needed = sorted(newest.values(), reverse=True), len(names) // 2 + 1
        return sent[needed - 1] + lease_ns * 9 // 10 if len(sent) >= needed else 0
