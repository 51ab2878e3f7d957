"""The state machine that decides whether one call of `leader once` runs its job.

A call is identified by its nonce. Only the leader claims a tick, at every instance, and wins with a majority
of grants. An instance refuses a claim that does not list all starts it stores. The claimant checks these: a
start called within the gap before or after this call belongs to the same tick. The agent does the I/O. See
`leader/protocol/__init__.py` for the safety argument and `runs.py` for the data.

Two calls are compared by the wall clocks of their nodes. Cron uses the same clocks, so calls of one tick show
the same time even if the clocks differ. An instance's report of a start's age is ignored: its clock may be
set between the start and the first read, unnoticed by an agent that was restarted, frozen or partitioned.
Only the nodes' clocks are required to be nearly right. One bound overrides both: no run was called after this
agent first saw it.
"""

from dataclasses import dataclass, field
from enum import StrEnum

from leader.protocol.calls import Holder, server_of
from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.quorum import Voters
from leader.protocol.runs import (
    FOREVER,
    ClaimTick,
    Job,
    KnownRun,
    Look,
    Memory,
    Report,
    Run,
    RunState,
    TickAnswer,
    TickOperation,
    TickVerdict,
)


@dataclass(slots=True)
class Claim:
    """Count the instances' votes on one claim of a tick."""

    nonce: str
    voters: Voters
    _granted: dict[str, str] = field(default_factory=dict)
    _standing: dict[str, str] = field(default_factory=dict)

    def hear(self, instance: str, process: str, answer: TickAnswer) -> None:
        """Record an instance's reply, replacing its previous vote."""
        server = server_of(process)
        self._granted.pop(instance, None)
        self._standing.pop(instance, None)
        if answer.verdict is TickVerdict.GRANTED:
            self._granted[instance] = server
        elif self._stands(answer):
            self._standing[instance] = server

    def _stands(self, answer: TickAnswer) -> bool:
        """Return whether the instance already stores this claim as running, rather than interrupted."""
        return answer.verdict in (TickVerdict.YOURS, TickVerdict.SEEN) and any(
            run.nonce == self.nonce and run.state is RunState.RUNNING for run in answer.runs
        )

    def lacks(self, instance: str) -> bool:
        """Return whether this instance has not yet granted the claim."""
        return instance not in self._granted and instance not in self._standing

    @property
    def is_written(self) -> bool:
        """Whether any instance is known to store the claim."""
        return bool(self._granted or self._standing)

    def is_won(self, *, leads: bool) -> bool:
        """Return whether a majority stores the claim; new grants count only if the claimant `leads`.

        A claim that a majority already stored was won earlier, and only the response was lost.
        """
        standing = self._standing
        return self.voters.agree(standing | self._granted) and (leads or self.voters.agree(standing))


class Decision(StrEnum):
    """The decision on whether one call of `once` runs its job."""

    YOURS = "yours"
    """Start the job."""
    TAKEN = "taken"
    """Another call has claimed this tick."""
    OVERLAPS = "overlaps"
    """The previous run is still running and overlap is not allowed."""
    MISSED = "missed"
    """The wait timed out and no claim was seen."""


@dataclass(frozen=True, slots=True)
class Wish:
    """A request by `once` to claim one scheduled run; `tick_ms` is the caller's Unix time."""

    job: str
    nonce: str
    node: str
    election: str
    tick_ms: int
    gap_ms: int
    wait_ms: int
    overlaps: bool = True
    reruns_interrupted: bool = False
    called_at: Instant = 0
    """When `once` was called, on the clock it shares with the agent; 0 means now."""
    by_hand: bool = False
    """Whether a user sees the outcome at a terminal, so an unclaimed tick needs no alert."""

    @property
    def of(self) -> Job:
        """The job's name and election."""
        return self.job, self.election

    def run(self, state: RunState, term: int = 0, age_ms: int = 0) -> Run:
        """Build the run record that instances store for this request."""
        return Run(self.job, self.nonce, state, self.node, self.election, term, self.tick_ms, age_ms)


@dataclass(frozen=True, slots=True)
class Ask:
    """An operation on a job's runs, addressed to one instance."""

    instance: str
    operation: TickOperation


@dataclass(frozen=True, slots=True)
class Situation:
    """The current leadership and liveness information needed to decide a claim.

    `holder` is None unless this node leads. `responsive` lists the instances not known to be down, and
    `alive` the nodes seen within a lease. `recently_seen` lists nodes where a job may still run while a
    crashed agent is restarted.
    """

    holder: Holder | None
    answering: frozenset[str]
    alive: frozenset[str]
    seen_lately: frozenset[str]


class Tick:
    """Decide whether one call of `once` runs its job, claiming the tick if this node leads.

    The driver calls `step` after each event and at `wake_at`, sends the returned requests, and answers each
    with `on_reply` or `on_timeout`. It updates the agent's shared `RunCache` first.
    """

    def __init__(self, wish: Wish, voters: Voters, lease_ms: int, now: Instant, memory: Memory) -> None:
        self.wish = wish
        self.decision: Decision | None = None
        self.term = 0
        """The term of the latest claim, possibly by an earlier process, or 0."""
        self.in_the_way: Run | None = None
        """The other call's run that determined the decision."""
        self.ends_at = now + wish.wait_ms * NS_PER_MS
        self.called_at = min(wish.called_at or now, now)
        self._voters = voters
        self._instances = voters.instances
        self._beat_ns = lease_ms * NS_PER_MS // 3
        self._memory = memory
        self._claim = Claim(wish.nonce, voters)
        self._holder: Holder | None = None
        self._due = dict.fromkeys(self._instances, now)
        self._asked: dict[str, tuple[TickOperation, Instant]] = {}
        self._tried: set[str] = set()
        """Instances tried since leadership last changed; the timeout never cuts off a first attempt."""
        self._heard: dict[str, Instant] = {}
        """The send time of each instance's last answered request."""
        self._passed_over: set[str] = set()
        """Interrupted runs that this call may run again, by nonce."""
        self._long_past: set[str] = set()
        """Starts that an instance reported but that newer runs have evicted from the cache."""
        self._claimed_at: dict[str, set[str]] = {}
        """By nonce, the instances that showed a run as running; reports are written everywhere."""

    @property
    def wake_at(self) -> Instant:
        """When `step` is due next, at the latest."""
        moments = [self._due[instance] for instance in self._instances if self._may_ask(instance)]
        if not self._asked:
            moments.append(self.ends_at)
        return min(moments, default=FOREVER)

    @property
    def is_at_stake(self) -> bool:
        """Whether a claim is in flight, or written but undecided; a hand-over waits for it."""
        is_claiming = any(isinstance(operation, ClaimTick) for operation, _ in self._asked.values())
        return self.decision is None and (is_claiming or self._claim.is_written)

    # Inputs.

    def hear(self, instance: str, process: str, answer: TickAnswer, now: Instant) -> None:
        """Process a reply whose runs are already in the cache."""
        operation, self._heard[instance] = self._asked.pop(instance, (None, now))
        for run in answer.runs:
            if run.nonce == self.wish.nonce:
                self.term = max(self.term, run.term)
            elif run.state.is_start and self._memory.find(run) is None:
                self._long_past.add(run.nonce)
            if run.state is RunState.RUNNING:
                self._claimed_at.setdefault(run.nonce, set()).add(instance)
        self._claim.hear(instance, process, answer)
        is_refused = self._holder is not None and self._claim.lacks(instance)
        self._due[instance] = now + (self._beat_ns // 10 if is_refused else self._beat_ns)
        if isinstance(operation, ClaimTick) and answer.verdict is TickVerdict.STARTED:
            shown = {run.nonce for run in answer.runs if run.state.is_start}
            if shown <= self._judged() and not shown <= {*operation.judged}:
                self._due[instance] = now  # its starts are cleared now, so retry
                self._tried.discard(instance)
        if isinstance(operation, Look) and self._holder is not None and self._has_looked():
            self._due = dict.fromkeys(self._instances, now)  # enough was seen to claim

    def miss(self, instance: str, now: Instant) -> None:
        """Record a timeout; the instance may still have executed the request (rule R8)."""
        self._asked.pop(instance, None)
        self._due[instance] = max(now, self._due[instance])

    def notice(self, run: Run, now: Instant) -> None:
        """Query the instances immediately if a newly published run may belong to the same tick."""
        if run.nonce == self.wish.nonce:
            self.term = max(self.term, run.term)
            return
        known = self._memory.find(run)
        if known is not None and self._is_same_tick(known) and self._start() is None:
            self._due = {instance: min(due, now) for instance, due in self._due.items()}

    def _age_ms(self, now: Instant) -> int:
        """Return the time since `once` was called."""
        return (now - self.called_at) // NS_PER_MS

    # Other starts.

    def _starts(self) -> tuple[KnownRun, ...]:
        """Return the cached starts of this job by other calls."""
        runs = self._memory.of(*self.wish.of)
        return tuple(k for k in runs if k.run.state.is_start and k.run.nonce != self.wish.nonce)

    def _is_same_tick(self, known: KnownRun) -> bool:
        """Return whether a run was called within the gap of this call and is not being rerun."""
        by_callers = self.called_at - (self.wish.tick_ms - known.run.tick_ms) * NS_PER_MS
        since = min(by_callers, known.noticed_at)
        is_near = abs(since - self.called_at) < self.wish.gap_ms * NS_PER_MS
        return is_near and known.run.nonce not in self._passed_over

    def _start(self) -> Run | None:
        """Return a start of the same tick, once a majority of instances has been read.

        A start that was only published counts after a later read, which may reveal its outcome.
        """
        for known in self._starts():
            if self._is_same_tick(known) and self._has_looked(-1 if known.is_shown else known.noticed_at):
                return known.run
        return None

    def _judged(self) -> set[str]:
        """Return the nonces of all starts that do not conflict with this claim."""
        judged = {known.run.nonce for known in self._starts() if not self._is_same_tick(known)}
        return judged | self._long_past

    # Decisions.

    def step(self, around: Situation, now: Instant) -> list[Ask]:
        """Reach a decision if possible; otherwise return the requests to send now."""
        if self.decision is None and around.holder != self._holder:
            self._begin(around.holder, now)
        self.decision = self.decision or self._judge(around, now)
        if self.decision is not None:
            return []
        return [
            self._ask(instance, around, now) for instance in self._instances if self._is_due(instance, now)
        ]

    def report(self, now: Instant) -> Report | None:
        """Return the report to store for a call that did not start its job, if one is needed.

        A partly written claim that did not win is reported as interrupted, unless the conflicting run
        definitely started or will itself be reported as interrupted.
        """
        seen = self._memory.find(self.wish.run(RunState.RUNNING))
        is_written = self._claim.is_written or (seen is not None and seen.run.state.is_start)
        is_lost = self.decision is Decision.MISSED or is_written
        if self.decision in (None, Decision.YOURS) or not is_lost:
            return None
        state = RunState.MISSED
        if is_written:
            state = RunState.TAKEN if self._is_run_by_another() else RunState.INTERRUPTED
        elif self.wish.by_hand:
            return None
        return Report(self.wish.run(state, self.term, self._age_ms(now)), self.wish.gap_ms)

    def _is_run_by_another(self) -> bool:
        """Return whether another call's claim won; two that block each other are both interrupted."""
        start = self._start()
        if self.decision is not Decision.TAKEN or start is None:
            return False
        is_won = self._voters.spare(self._claimed_at.get(start.nonce, ())) >= 0
        return start.state.is_end or (is_won and start.state is not RunState.TAKEN)

    def _begin(self, holder: Holder | None, now: Instant) -> None:
        """Restart the claim after a leadership change, discarding earlier grants."""
        self._holder = holder
        self._claim = Claim(self.wish.nonce, self._voters)
        self._tried.clear()
        for instance in self._instances:
            self._due[instance] = now

    def _judge(self, around: Situation, now: Instant) -> Decision | None:
        """Return the decision if one is possible now, and set `conflicting_run`."""
        if self.wish.reruns_interrupted:
            self._pass_over_interrupted(around)
        start = self._start()
        untried = any(self._claim.lacks(instance) for instance in around.answering - self._tried)
        is_asking = untried or bool(self._asked.keys() & around.answering)
        self.in_the_way = start or self._running(around)
        if start is not None and not self._may_be_rerun(start):
            return Decision.TAKEN
        if start is None and self._claim.is_won(leads=around.holder is not None):
            return None if is_asking else Decision.YOURS
        if start is None and self.in_the_way:
            return Decision.OVERLAPS
        if now < self.ends_at or is_asking:
            return None
        self.in_the_way = start or next((k.run for k in self._starts() if self._is_same_tick(k)), None)
        return Decision.TAKEN if self.in_the_way else Decision.MISSED

    def _may_be_rerun(self, start: Run) -> bool:
        """Return whether reruns are enabled and this start is, or may become, interrupted."""
        return self.wish.reruns_interrupted and start.state in (RunState.RUNNING, RunState.INTERRUPTED)

    def _pass_over_interrupted(self, around: Situation) -> None:
        start = self._start()
        if start is None:
            return
        is_dead = start.state is RunState.RUNNING and start.node not in around.alive
        if start.state is RunState.INTERRUPTED or is_dead:
            self._passed_over.add(start.nonce)

    def _running(self, around: Situation) -> Run | None:
        """Return an unfinished run on a possibly live node, if overlap is not allowed.

        An instance must have shown the run. If all lost it, its result may be lost too, and a live node would
        rewrite it.
        """
        if self.wish.overlaps or not self._has_looked():
            return None
        running = (known.run for known in self._starts() if known.run.state is RunState.RUNNING)
        shown = (run for run in running if run.nonce in self._claimed_at)
        return next((run for run in shown if run.node in around.seen_lately), None)

    def _has_looked(self, since: Instant = -1) -> bool:
        """Return whether a majority has answered requests sent after `since`."""
        return self._voters.spare(name for name, at in self._heard.items() if at > since) >= 0

    def _is_due(self, instance: str, now: Instant) -> bool:
        return self._may_ask(instance) and self._due[instance] <= now

    def _may_ask(self, instance: str) -> bool:
        return instance not in self._asked and (self._holder is None or self._claim.lacks(instance))

    def _ask(self, instance: str, around: Situation, now: Instant) -> Ask:
        """Build a claim if this node leads, else a read; without overlap, always read first.

        The next attempt is delayed, so an immediate failure does not cause a busy loop.
        """
        operation: TickOperation = Look()
        if around.holder is not None and (self.wish.overlaps or self._has_looked()):
            self.term = around.holder.term
            run = self.wish.run(RunState.RUNNING, self.term, self._age_ms(now))
            operation = ClaimTick(around.holder, run, self.wish.gap_ms, tuple(sorted(self._judged())))
        if around.holder is None or isinstance(operation, ClaimTick):
            self._tried.add(instance)
        self._asked[instance] = operation, now
        self._due[instance] = now + self._beat_ns // 10
        return Ask(instance, operation)
