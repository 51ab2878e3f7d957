"""Once-only ticks: one call of `leader once` at one agent, from its arrival to its decision.

A tick is a call, known by its nonce. Only the leader claims one, at every instance; each keeps the last
runs of each job, and refuses a claim that does not name all starts that it knows. This call judges them: a
start that was called within the gap before or after it is of the same tick. It is won when a majority has
granted it. Pure, like the elector: who asks whom, and when, is the agent's business. Why it holds stands in
`leader/protocol/__init__.py`; runs and what is remembered of them are in `runs.py`.

Which clock says how far apart two calls are? Each call brings the wall time of its own node, and these two
are compared. Cron goes by the same clock, so calls of one tick show the same time even where clocks differ.
What an instance says of a start's age does not count: its clock may be set between the start and the first
look at it, and an agent that was restarted, frozen or cut off cannot know that. Nodes' clocks are promised to
be nearly right, instances' are not. One thing is surer than both: nothing was called after this agent had
heard of it.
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
    """One claim of one tick, and what the instances have answered to it."""

    nonce: str
    voters: Voters
    _granted: dict[str, str] = field(default_factory=dict)
    _standing: dict[str, str] = field(default_factory=dict)

    def hear(self, instance: str, process: str, answer: TickAnswer) -> None:
        """Take in what one instance answered; the newest answer of each counts."""
        server = server_of(process)
        self._granted.pop(instance, None)
        self._standing.pop(instance, None)
        if answer.verdict is TickVerdict.GRANTED:
            self._granted[instance] = server
        elif self._stands(answer):
            self._standing[instance] = server

    def _stands(self, answer: TickAnswer) -> bool:
        """Whether the claim itself stands there, written before; a report that it was cut off is no claim."""
        return answer.verdict in (TickVerdict.YOURS, TickVerdict.SEEN) and any(
            run.nonce == self.nonce and run.state is RunState.RUNNING for run in answer.runs
        )

    def lacks(self, instance: str) -> bool:
        """Whether this instance has yet to grant it."""
        return instance not in self._granted and instance not in self._standing

    @property
    def is_written(self) -> bool:
        """Whether any instance is known to keep it."""
        return bool(self._granted or self._standing)

    def is_won(self, *, leads: bool) -> bool:
        """Whether a majority keeps it, given whether this node leads now, with the holder that claimed.

        A claim that stood at a majority before was won already, only the answer was lost.
        """
        standing = self._standing
        return self.voters.agree(standing | self._granted) and (leads or self.voters.agree(standing))


class Decision(StrEnum):
    """What is answered to one call of `once`."""

    YOURS = "yours"
    """Start the job."""
    TAKEN = "taken"
    """Another call has claimed this tick."""
    OVERLAPS = "overlaps"
    """The last run still runs, and is not to be overlapped."""
    MISSED = "missed"
    """Patience ended, and no claim of it was seen."""


@dataclass(frozen=True, slots=True)
class Wish:
    """What a call of `once` asks for; durations are milliseconds, `tick_ms` is wall time since 1970."""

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
    """When `once` was called, on the clock of its host, which is the agent's; 0: only now."""
    by_hand: bool = False
    """Somebody at a terminal is told what becomes of it, so that it is no alarm if nobody claims it."""

    @property
    def of(self) -> Job:
        """The job that this is a tick of."""
        return self.job, self.election

    def run(self, state: RunState, term: int = 0, age_ms: int = 0) -> Run:
        """This tick, as an instance is to keep it, called so long ago."""
        return Run(self.job, self.nonce, state, self.node, self.election, term, self.tick_ms, age_ms)


@dataclass(frozen=True, slots=True)
class Ask:
    """One call to one instance."""

    instance: str
    operation: TickOperation


@dataclass(frozen=True, slots=True)
class Situation:
    """What a tick needs to know beside the answers, at one moment.

    `holder` is the leadership of this node, None if it does not lead now; `answering` are the instances that
    are not known to be silent; `alive` the nodes whose agents were seen within a lease; `seen_lately` those
    where a job may run on, since an agent that died alone is started again.
    """

    holder: Holder | None
    answering: frozenset[str]
    alive: frozenset[str]
    seen_lately: frozenset[str]


class Tick:
    """One call of `once` at one agent, from its arrival to its decision.

    The shell calls `step` whenever something happened or `wake_at` has come, carries out what it asks for,
    and answers each with `hear` or `miss`. All ticks of an agent share its memory, which learns first.
    """

    def __init__(self, wish: Wish, voters: Voters, lease_ms: int, now: Instant, memory: Memory) -> None:
        self.wish = wish
        self.decision: Decision | None = None
        self.term = 0
        """The term of the leadership that claimed it last, be it through an earlier process; 0 if none."""
        self.in_the_way: Run | None = None
        """The run of another call that decided it."""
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
        """Who was asked since the last change of leadership: the end of patience cuts no first try."""
        self._heard: dict[str, Instant] = {}
        """Who has answered, and when that was asked."""
        self._passed_over: set[str] = set()
        """Interrupted runs that this call may run again, by nonce."""
        self._long_past: set[str] = set()
        """Starts that an instance showed and the memory has forgotten, for it knows so many later ones."""
        self._claimed_at: dict[str, set[str]] = {}
        """Which instances have shown a run as claimed, by its nonce: a report stands everywhere."""

    @property
    def wake_at(self) -> Instant:
        """When `step` is due next, at the latest."""
        moments = [self._due[instance] for instance in self._instances if self._may_ask(instance)]
        if not self._asked:
            moments.append(self.ends_at)
        return min(moments, default=FOREVER)

    @property
    def is_at_stake(self) -> bool:
        """Whether a claim is on its way, or written and not decided: a hand-over waits for that."""
        is_claiming = any(isinstance(operation, ClaimTick) for operation, _ in self._asked.values())
        return self.decision is None and (is_claiming or self._claim.is_written)

    # What arrives.

    def hear(self, instance: str, process: str, answer: TickAnswer, now: Instant) -> None:
        """Take in an answer, whose runs the memory has learned."""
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
                self._due[instance] = now  # what it showed is judged, so it may grant the claim now
                self._tried.discard(instance)
        if isinstance(operation, Look) and self._holder is not None and self._has_looked():
            self._due = dict.fromkeys(self._instances, now)  # enough was seen to claim

    def miss(self, instance: str, now: Instant) -> None:
        """Note that an instance did not answer in time; it may have done what it was asked (rule R8)."""
        self._asked.pop(instance, None)
        self._due[instance] = max(now, self._due[instance])

    def notice(self, run: Run, now: Instant) -> None:
        """Ask at once, since the memory has just learned of this run, which may be of the same tick."""
        if run.nonce == self.wish.nonce:
            self.term = max(self.term, run.term)
            return
        known = self._memory.find(run)
        if known is not None and self._is_same_tick(known) and self._start() is None:
            self._due = {instance: min(due, now) for instance, due in self._due.items()}

    def _age_ms(self, now: Instant) -> int:
        """How long ago `once` was called, at this moment."""
        return (now - self.called_at) // NS_PER_MS

    # What is known of other starts.

    def _starts(self) -> tuple[KnownRun, ...]:
        """Every start of another call of this job that this agent remembers."""
        runs = self._memory.of(*self.wish.of)
        return tuple(k for k in runs if k.run.state.is_start and k.run.nonce != self.wish.nonce)

    def _is_same_tick(self, known: KnownRun) -> bool:
        """Whether it was called within the gap before or after this call, and is not to be run again."""
        by_callers = self.called_at - (self.wish.tick_ms - known.run.tick_ms) * NS_PER_MS
        since = min(by_callers, known.noticed_at)
        is_near = abs(since - self.called_at) < self.wish.gap_ms * NS_PER_MS
        return is_near and known.run.nonce not in self._passed_over

    def _start(self) -> Run | None:
        """The start that stands in the way, by all that enough instances have shown.

        What was only published stands in the way once they were asked since: they may know what became of it.
        """
        for known in self._starts():
            if self._is_same_tick(known) and self._has_looked(-1 if known.is_shown else known.noticed_at):
                return known.run
        return None

    def _judged(self) -> set[str]:
        """The nonces of all starts that do not stand in its way."""
        judged = {known.run.nonce for known in self._starts() if not self._is_same_tick(known)}
        return judged | self._long_past

    # What follows from it.

    def step(self, around: Situation, now: Instant) -> list[Ask]:
        """Decide, if that can be; else return what is to be asked now."""
        if self.decision is None and around.holder != self._holder:
            self._begin(around.holder, now)
        self.decision = self.decision or self._judge(around, now)
        if self.decision is not None:
            return []
        return [
            self._ask(instance, around, now) for instance in self._instances if self._is_due(instance, now)
        ]

    def report(self, now: Instant) -> Report | None:
        """What is to be written down of a tick that was not started; nothing if another call has taken it.

        A claim that is written at some instances, but was not won, is told as interrupted: unless what stands
        in its way was started for sure, or will be told as interrupted itself.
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
        """Whether another call's claim was won: two that cut each other off are both interrupted."""
        start = self._start()
        if self.decision is not Decision.TAKEN or start is None:
            return False
        is_won = self._voters.spare(self._claimed_at.get(start.nonce, ())) >= 0
        return start.state.is_end or (is_won and start.state is not RunState.TAKEN)

    def _begin(self, holder: Holder | None, now: Instant) -> None:
        """A leadership has begun or ended: what was granted under another one is asked for again."""
        self._holder = holder
        self._claim = Claim(self.wish.nonce, self._voters)
        self._tried.clear()
        for instance in self._instances:
            self._due[instance] = now

    def _judge(self, around: Situation, now: Instant) -> Decision | None:
        """What can be decided now; the run that decided it is `in_the_way`."""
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
        """Whether the start that stands in the way may yet turn out to have been interrupted."""
        return self.wish.reruns_interrupted and start.state in (RunState.RUNNING, RunState.INTERRUPTED)

    def _pass_over_interrupted(self, around: Situation) -> None:
        start = self._start()
        if start is None:
            return
        is_dead = start.state is RunState.RUNNING and start.node not in around.alive
        if start.state is RunState.INTERRUPTED or is_dead:
            self._passed_over.add(start.nonce)

    def _running(self, around: Situation) -> Run | None:
        """A run that is not to be overlapped: of another call, not ended, on a node that may live.

        An instance has to show it: if all have lost it, its end may be lost as well, and a node that lives
        writes it again.
        """
        if self.wish.overlaps or not self._has_looked():
            return None
        running = (known.run for known in self._starts() if known.run.state is RunState.RUNNING)
        shown = (run for run in running if run.nonce in self._claimed_at)
        return next((run for run in shown if run.node in around.seen_lately), None)

    def _has_looked(self, since: Instant = -1) -> bool:
        """Whether enough instances were asked since then to know of every run that is known at all."""
        return self._voters.spare(name for name, at in self._heard.items() if at > since) >= 0

    def _is_due(self, instance: str, now: Instant) -> bool:
        return self._may_ask(instance) and self._due[instance] <= now

    def _may_ask(self, instance: str) -> bool:
        return instance not in self._asked and (self._holder is None or self._claim.lacks(instance))

    def _ask(self, instance: str, around: Situation, now: Instant) -> Ask:
        """A claim by the leader, else a look; who must not overlap looks first.

        Who fails at once is not asked again at once.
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
