"""The election as a pure state machine that turns events into effects.

It does no I/O. Time, identity and the random generator are passed in, so it is deterministic. See
`leader/protocol/__init__.py` for the safety argument and rules R1 to R10.
"""

from dataclasses import dataclass
from random import Random
from typing import assert_never

from leader.protocol import successors
from leader.protocol.calls import (
    LARGEST_TERM,
    Call,
    Configuration,
    Holder,
    Observe,
    Operation,
    Record,
    Release,
    State,
    Verdict,
)
from leader.protocol.electorate import Electorate
from leader.protocol.events import (
    NS_PER_MS,
    Announced,
    Bar,
    CallUnanswered,
    Candidate,
    Cause,
    ClaimFailed,
    ContentionChanged,
    Effect,
    EndJobs,
    Event,
    Gained,
    HolderNotSaved,
    HolderSaved,
    Instant,
    JobsEnded,
    Lost,
    Noticed,
    RegistrySeen,
    Replied,
    SaveHolder,
    SaveTerm,
    Send,
    StepDownAsked,
    TermNotSaved,
    TermSaved,
    Ticked,
    Unbarred,
)
from leader.protocol.instance_tracker import Pending, Witness
from leader.protocol.quorum import Voters, sure_ns
from leader.protocol.resume import TermDisk
from leader.protocol.snapshot import UNSEEN, Role
from leader.protocol.successors import Heir, Others, Preference
from leader.protocol.tenure import Stage, Tenure


@dataclass(frozen=True, slots=True)
class Identity:
    """The identity and configuration of one node in one election.

    `heartbeat_offset_ns` aligns the heartbeats of an agent's elections so that one script call carries them
    all. The node stops leading `reserve_ms` earlier than rule R3 requires.
    """

    election: str
    node: str
    incarnation: str
    voters: Voters
    configuration: Configuration
    priority: int = 100
    preempt: bool = False
    preempt_delay_ms: int = 30_000
    beat_offset_ns: int = 0
    reserve_ms: int = 0


class Elector:
    """The state machine that claims, renews and releases one election's lease for one node.

    Its tenure moves through these stages (`TenureStage`); "none" means `tenure is None`.

    | from          | on                                            | to            |
    | ------------- | --------------------------------------------- | ------------- |
    | none          | a majority of records may be taken (R1, R2)   | saving term   |
    | none, at start| the file names holders (R5)                   | saving resume |
    | saving term   | `TermSaved`, and all still holds              | claiming      |
    | saving term   | `TermNotSaved`, or it does not hold any more  | none          |
    | saving resume | `HolderSaved`                                 | resuming      |
    | saving resume | `HolderNotSaved`                              | none          |
    | claiming      | a majority of grants (R3)                     | leading       |
    | claiming      | a quarter of the lease without it             | erasing       |
    | resuming      | a majority of grants                          | leading       |
    | resuming      | refused, or too late                          | yielding      |
    | leading       | step-down, pause, stop, a better candidate    | yielding      |
    | leading       | the deadline passes                           | erasing       |
    | yielding      | `JobsEnded`, or the deadline passes (R4)      | erasing       |
    | erasing       | `HolderSaved` without it: it is released      | none          |
    | erasing       | `HolderNotSaved`: it runs out instead         | none          |

    The driver (`leader/agent/election_driver.py`, through `ClusterMember`) calls `start` once, then `handle`.
    It must:

    1. Deliver one event at a time with the current time, and `TimerFired` no later than `wake_at`.
    2. Apply an event's effects in order, before the next event.
    3. Answer each `SendCall` once, with `ReplyReceived` or `CallUnanswered`, and never resend it (R8).
    4. Answer `SaveTerm` and `SaveHolder` when the write has completed or failed.
    5. Answer `EndJobs` with `JobsEnded` when no job process or hook is left.
    6. Answer clients from `leads(now)`, never from a cached result (R6).

    `highest_term` is the highest term ever seen, from the state directory (R9). `resumable` lists the
    holders, all of one term, that this node may resume after a restart (R5).
    """

    def __init__(
        self,
        identity: Identity,
        now: Instant,
        *,
        random: Random,
        highest_term: int = 0,
        resumable: tuple[Holder, ...] = (),
    ) -> None:
        self.identity = identity
        self.electorate = Electorate(identity.voters, identity.configuration, highest_term, now)
        self.lease_ns = self.electorate.lease_ns
        self.beat_ns = self.lease_ns // 3
        self.patience_ns = self.lease_ns // 10
        self.tenure: Tenure | None = None
        self.role_since = now
        self._contention = ContentionChanged(allowed=True, reason="")
        self.reason = ""
        """Why this node may not contend, or why its last leadership ended."""
        self._random = random
        self._disk = TermDisk(highest_term)
        self._failures = 0
        self._hold_back_until = now
        self._rests_until = now
        """End of the cooldown after a step-down; ignored if this node is named as successor."""
        self._preference = (
            Preference(identity.election, identity.priority, identity.preempt_delay_ms, self.lease_ns)
            if identity.preempt
            else None
        )
        self._claim_at: Instant | None = None
        self._barred: Bar | None = None
        self._withheld: set[Holder] = set()
        """Holders that the file may still name, so that they must not be released."""
        self.wake_at = now
        """When the next `TimerFired` is due; a much later event means that the process stalled."""
        self._effects: list[Effect] = []
        if resumable:
            self.tenure = self._resumption(resumable, now)

    # State, computed for each request (rule R6).

    def role(self, now: Instant) -> Role:
        """Return this node's current role in the election."""
        if self.leads(now):
            return Role.HOLDER
        return Role.CANDIDATE if self.identity.priority > 0 else Role.OBSERVER

    def leads(self, now: Instant) -> bool:
        """Return whether this node leads at this moment."""
        return self.tenure is not None and self.tenure.leads(now)

    def remaining_ns(self, now: Instant) -> int:
        """Return the guaranteed remaining lease time, or 0 if this node does not lead."""
        if self.tenure is None or not self.tenure.leads(now):
            return 0
        return (self.tenure.deadline or now) - now

    def disk_fails(self, now: Instant) -> bool:
        """Return whether saving a term fails or outlasts a heartbeat, which blocks claims (rule R9)."""
        tenure = self.tenure
        waits = tenure is not None and tenure.stage is Stage.SAVING_TERM and now - tenure.began > self.beat_ns
        return self._disk.fails or waits

    def heir(self, to: str | None, now: Instant) -> Heir:
        """Choose the successor for a step-down (`to`, or else the best), or explain why there is none."""
        election, node = self.identity.election, self.identity.node
        if not self.leads(now):
            holder = self.electorate.standing_holder(now)
            if holder is None and self.electorate.may_hide_holder(now):
                return Heir("", f"{node} does not lead {election}: who does is unknown: {UNSEEN}")
            who = f"{holder.node} does" if holder and holder.node != node else "nobody does"
            return Heir("", f"{node} does not lead {election}: {who}")
        if to == node:
            return Heir("", f"{node} is the node that leads {election} already")
        return self._others(now).best() if to is None else self._others(now).named(to)

    def can_be_followed(self, since: Instant, watch_ns: int, now: Instant) -> bool:
        """Return whether a node seen since `since` has watched for `watch_ns` and could take over now."""
        return any(candidate.seen_at >= since for candidate in self._others(now).ready(watch_ns))

    def _others(self, now: Instant) -> Others:
        known, identity = self.electorate, self.identity
        return Others(identity.election, identity.node, known.candidates, known.met, now, self.lease_ns)

    @property
    def settled(self) -> bool:
        """Whether no lease is held and no release is pending, so the agent may exit."""
        return self.tenure is None and not any(w.awaits_release() for w in self.electorate.witnesses.values())

    @property
    def allowed(self) -> bool:
        """Whether this node's own state allows it to run for leader."""
        return self._contention.allowed

    @property
    def resumes(self) -> bool:
        """Whether an attempt to resume the previous process's lease is in progress."""
        return self.tenure is not None and self.tenure.stage in (Stage.SAVING_RESUME, Stage.RESUMING)

    @property
    def gives_up(self) -> bool:
        """Whether a hand-over is in progress, or will begin as soon as the lease is resumed."""
        if self.tenure is None:
            return not self.settled
        return self.tenure.stage in (Stage.YIELDING, Stage.STRIKING) or (self.resumes and not self.allowed)

    def _next_wake(self) -> Instant:
        moments = [witness.due for witness in self.electorate.witnesses.values()]
        end = self._claim_at if self.tenure is None else self._stage_end(self.tenure)
        return min(moments) if end is None else min(*moments, end)

    # Entry points.

    def start(self, now: Instant) -> list[Effect]:
        """Return the initial effects: the required writes, then the first calls."""
        self._effects = []
        if self.tenure is not None:
            self._effects.append(SaveHolder((*self.tenure.ancestors, self.tenure.holder)))
        self._advance(now)
        self.wake_at = self._next_wake()
        return self._effects

    def handle(self, event: Event, now: Instant) -> list[Effect]:
        """Process one event and return the effects to apply, in order."""
        self._effects = []
        self._expire(now)
        self._take_in(event, now)
        self._advance(now)
        self.wake_at = self._next_wake()
        return self._effects

    def _take_in(self, event: Event, now: Instant) -> None:  # noqa: C901, PLR0912  # one line per event
        match event:
            case Replied():
                self._on_reply(event, now)
            case CallUnanswered():
                self._on_silence(event)
            case Noticed():
                self._on_notice(event, now)
            case Announced():
                self._foresee_claim(now)
            case Ticked():
                pass
            case TermSaved():
                self._on_term_saved(event.term, now)
            case TermNotSaved():
                self._on_term_not_saved(now)
            case HolderSaved():
                self._on_holder_saved(event.holders, now)
            case HolderNotSaved():
                self._on_holder_not_saved(now)
            case RegistrySeen():
                self._on_registry(event.candidates, now)
            case ContentionChanged():
                self._on_contention(event, now)
            case StepDownAsked():
                self._on_step_down(event, now)
            case JobsEnded():
                self._on_jobs_ended(event.term, now)
            case _:
                assert_never(event)

    def _expire(self, now: Instant) -> None:
        """End an expired leadership. This runs first, so that a late grant cannot revive it."""
        tenure = self.tenure
        if tenure is None or tenure.stage is not Stage.LEADING or tenure.leads(now):
            return
        late_ns = now - self.wake_at
        if late_ns > self.beat_ns:
            self._lose(tenure, f"this node stalled for {late_ns / 1e9:.1f} s", Cause.FROZEN, now)
        else:
            self._lose(tenure, "no majority renewed the lease in time", Cause.QUORUM_LOST, now)
        self._strike(tenure, now)

    def _advance(self, now: Instant) -> None:
        """Perform all state transitions and heartbeats that are due."""
        self._tell_bar(now)
        if self._preference is not None:
            self._make_room(self._preference, now)
        if self.tenure is not None:
            self._settle(self.tenure, now)
        if self.tenure is None:
            self._consider_claim(now)
        for witness in self.electorate.witnesses.values():
            if witness.due <= now:
                self._beat(witness, now)
        if self._disk.lacks(self.electorate.known_term, now):
            self._save_term(self.electorate.known_term, claims=False)

    def _tell_bar(self, now: Instant) -> None:
        """Emit an effect when claims become blocked or unblocked (rules R7, R10)."""
        barred = self.electorate.bar(now)
        bar = barred.bar if barred else None
        if bar is not self._barred:
            self._barred = bar
            self._effects.append(barred or Unbarred())

    # Replies, timeouts and published records.

    def _on_reply(self, reply: Replied, now: Instant) -> None:
        witness = self.electorate.witnesses[reply.instance]
        pending = witness.hear(reply, now)
        if pending is not None and pending.sent_at >= witness.asked_at:
            self.electorate.learn_reply(witness, reply)
        self.electorate.learn_term(witness, reply.answer.record)
        if pending is not None and self.tenure is not None:
            self._count(self.tenure, witness, pending, reply, now)
        self._release_on_sight(witness, now)

    def _on_silence(self, event: CallUnanswered) -> None:
        witness = self.electorate.witnesses[event.instance]
        pending = witness.miss(event.nonce)
        if pending is None or self.tenure is None:
            return
        if self.tenure.stage is Stage.CLAIMING and self.tenure.counts(pending.operation):
            self.tenure.unknown.add(event.instance)

    def _on_notice(self, event: Noticed, now: Instant) -> None:
        witness = self.electorate.witnesses[event.instance]
        if witness.notice(event.record, now):
            self.electorate.learn_term(witness, event.record)
            self._release_on_sight(witness, now)
            if event.record.state is State.RELEASED:
                self._on_released(witness, event.record, now)

    def _on_released(self, witness: Witness, record: Record, now: Instant) -> None:
        """Add a released record to the claim in progress, or prepare to claim as named successor."""
        tenure = self.tenure
        if tenure is not None and tenure.stage is Stage.CLAIMING:
            may_ask = witness.name not in tenure.asked and record.term < tenure.holder.term
            is_one_server = witness.name not in self.electorate.contested(now)
            if may_ask and is_one_server and witness in self.electorate.takeable(now):
                self._ask_for_vote(tenure, witness, now)
        elif record.successor == self.identity.node:
            self._foresee_claim(now)

    def _count(
        self, tenure: Tenure, witness: Witness, pending: Pending, reply: Replied, now: Instant
    ) -> None:
        """Record a reply as a grant or refusal for the current tenure, if it is either."""
        if tenure.counts(pending.operation):
            if reply.answer.verdict is Verdict.GRANTED:
                tenure.grant(witness.name, reply.process, pending.sent_at)
                witness.due = self._next_beat(now)
                return
            if reply.answer.verdict is Verdict.OTHER_CONFIGURATION:
                tenure.refused.add(witness.name)
                return
            if not tenure.is_named_by(witness):
                tenure.refused.add(witness.name)
        if tenure.stage is Stage.RESUMING and not tenure.is_named_by(witness):
            tenure.refused.add(witness.name)
        elif tenure.is_named_by(witness) and witness.name not in tenure.grants:
            witness.due = now

    def _release_on_sight(self, witness: Witness, now: Instant) -> None:
        """Resend a lost release if the record still names a finished holder of this incarnation."""
        record = witness.record
        if record is None or record.state is not State.HELD or record.holder is None:
            return
        holder = record.holder
        ours = holder.incarnation == self.identity.incarnation and holder.node == self.identity.node
        in_use = self.tenure is not None and self.tenure.holder == holder
        if ours and not in_use and holder not in self._withheld and not witness.awaits_release():
            self._send(witness, Release(holder), now)

    # Calls: one per heartbeat and instance.

    def _next_beat(self, now: Instant) -> Instant:
        beats = (now - self.identity.beat_offset_ns) // self.beat_ns
        return (beats + 1) * self.beat_ns + self.identity.beat_offset_ns

    def _send(self, witness: Witness, operation: Operation, now: Instant) -> None:
        nonce = f"{self._random.getrandbits(64):016x}"
        witness.ask(nonce, operation, now)
        call = Call(self.identity.election, nonce, self.electorate.known_term, operation)
        self._effects.append(Send(witness.name, call))

    def _beat(self, witness: Witness, now: Instant) -> None:
        """Send the call that is due at one instance and schedule the next (rule R3)."""
        tenure = self.tenure
        operation = Observe() if tenure is None else tenure.due_operation(witness, now)
        witness.due = self._next_beat(now)
        if not isinstance(operation, Observe):
            witness.due = min(witness.due, now + self.patience_ns)
        self._send(witness, operation, now)

    # Claiming (rules R1, R2, R9).

    def may_contend(self, now: Instant) -> bool:
        """Return whether this node would claim an open election."""
        return self.allowed and self.identity.priority > 0 and self.electorate.bar(now) is None

    def _next_claim(self, now: Instant) -> Instant | None:
        """Return the earliest time at which this node may claim, or None if it cannot.

        The rank delay is added only once the election is open. The caller has just refreshed `_block_reason`.
        """
        is_able = self.allowed and self.identity.priority > 0 and self._barred is None
        opens = self.electorate.opens_at() if is_able else None
        if opens is None or opens > now:
            return opens
        identity = self.identity
        wait = self.electorate.courtesy_ns(identity.election, identity.node, identity.priority, opens)
        rests_until = opens if identity.node in self.electorate.successors() else self._rests_until
        return max(opens + wait, self._hold_back_until, rests_until)

    def _consider_claim(self, now: Instant) -> None:
        self._claim_at = moment = self._next_claim(now)
        if moment is None or moment > now:
            return
        term = self.electorate.next_term()
        if term > LARGEST_TERM:
            self._hold_back_until = self._claim_at = now + self.lease_ns
            return
        self.tenure = self._tenure_of(term, Stage.SAVING_TERM, now)
        if self._disk.holds(term):
            self._ask_for_votes(self.tenure, now)
        elif not self._disk.was_asked(term):
            self._save_term(term, claims=True)

    def _tenure_of(self, term: int, stage: Stage, now: Instant) -> Tenure:
        """Create the tenure for a claim or resumption by this incarnation."""
        identity = self.identity
        holder = Holder(identity.node, identity.incarnation, term)
        reserve_ns = identity.reserve_ms * NS_PER_MS
        return Tenure(holder, stage, now, identity.voters, identity.configuration, reserve_ns=reserve_ns)

    def _foresee_claim(self, now: Instant) -> None:
        """Save the next term early, so that an expected hand-over need not wait for the disk.

        No claim has used this term, since it exceeds all known terms. Like any claimed term it must be near
        the instances' clocks, because this node will remember it (rules R2, R9).
        """
        term = self.electorate.next_term()
        is_free = self.tenure is None and self.may_contend(now) and term <= LARGEST_TERM
        if is_free and self.electorate.knows_clocks() and self._disk.lacks(term, now):
            self._save_term(term, claims=True)

    def _save_term(self, term: int, *, claims: bool) -> None:
        self._disk.asked(term)
        self._effects.append(SaveTerm(term, claims))

    def _on_term_saved(self, term: int, now: Instant) -> None:
        self._disk.saved(term)
        tenure = self.tenure
        if tenure is not None and tenure.stage is Stage.SAVING_TERM and self._disk.holds(tenure.holder.term):
            self._ask_for_votes(tenure, now)

    def _ask_for_votes(self, tenure: Tenure, now: Instant) -> None:
        """Start a claim whose term is saved, if its preconditions still hold."""
        term = tenure.holder.term
        takeable = self.electorate.takeable(now)
        servers = {witness.name: witness.server for witness in takeable}
        is_outdated = term <= self.electorate.known_term
        if is_outdated or not self.identity.voters.agree(servers) or not self.may_contend(now):
            self.tenure = None
            return
        tenure.enter(Stage.CLAIMING, now)
        self.electorate.known_term = term
        for witness in takeable:
            self._ask_for_vote(tenure, witness, now)

    def _ask_for_vote(self, tenure: Tenure, witness: Witness, now: Instant) -> None:
        tenure.asked.add(witness.name)
        self._send(witness, tenure.take(witness, sitting=False), now)

    def _on_term_not_saved(self, now: Instant) -> None:
        self._disk.failed(now + self.beat_ns)
        if self.tenure is not None and self.tenure.stage is Stage.SAVING_TERM:
            self.tenure = None
            self._hold_back_until = now + self.beat_ns

    def _settle(self, tenure: Tenure, now: Instant) -> None:
        """Win or abandon the current attempt, or finish a hand-over that has timed out."""
        end = self._stage_end(tenure)
        if tenure.stage is Stage.YIELDING:
            if end is not None and now >= end:
                self._strike(tenure, now)
            return
        if tenure.stage not in (Stage.CLAIMING, Stage.RESUMING):
            return
        moment = tenure.deadline
        is_unwanted = not self.allowed and tenure.stage is Stage.CLAIMING
        if is_unwanted or tenure.is_hopeless() or (end is not None and now >= end):
            self._give_up(tenure, now)
        elif moment is not None and now < moment:
            self._win(tenure, now)

    def _stage_end(self, tenure: Tenure) -> Instant | None:
        """Return when the current stage times out, or None if it has no timeout."""
        match tenure.stage:
            case Stage.LEADING:
                return tenure.deadline
            case Stage.YIELDING:
                return tenure.yield_until
            case Stage.CLAIMING:
                return tenure.began + self.lease_ns // 4
            case Stage.RESUMING:
                return tenure.began + self.lease_ns
            case Stage.SAVING_TERM | Stage.SAVING_RESUME | Stage.STRIKING:
                return None
            case _:
                assert_never(tenure.stage)

    def _win(self, tenure: Tenure, now: Instant) -> None:
        resumed = tenure.stage is Stage.RESUMING
        tenure.enter(Stage.LEADING, now)
        self.role_since = now
        self.reason = ""
        self._failures = 0
        tenure.filed = True
        self._effects += [SaveHolder((tenure.holder,)), Gained(tenure.holder, resumed)]
        if self.identity.priority == 0:
            self._yield("this node only observes", Cause.OBSERVES, now)
        elif not self.allowed:
            self._yield(self._contention.reason, self._contention.cause, now)

    def _give_up(self, tenure: Tenure, now: Instant) -> None:
        """Abandon a failed attempt: release wherever it may have been granted, and back off."""
        counts = len(tenure.grants), len(tenure.refused), len(tenure.unknown)
        self._effects.append(ClaimFailed(tenure.holder.term, *counts))
        longest = successors.longest_back_off_ns(
            self._failures, self.electorate.round_trip_ns(), self.lease_ns
        )
        self._failures += 1
        self._hold_back_until = max(self._hold_back_until, now + self._random.randint(0, longest))
        if tenure.stage is Stage.RESUMING:
            self._let_jobs_run_out(tenure, now)
        else:
            self._strike(tenure, now)

    # Giving up a lease: stop leading, erase the holder, drop the grants, then release (rule R4).

    def _on_contention(self, event: ContentionChanged, now: Instant) -> None:
        """Hand over if no longer eligible; a resumption finishes first, as ownership is unknown."""
        self._contention = event
        self.reason = event.reason
        if not event.allowed:
            self._yield(event.reason, event.cause, now)

    def _on_step_down(self, event: StepDownAsked, now: Instant) -> None:
        """Hand over if this node leads, optionally with a cooldown of one lease."""
        if self.leads(now):
            if event.rests:
                self._rests_until = now + self.lease_ns
            self._yield(event.reason, event.cause, now, event.successor)

    def _on_registry(self, candidates: tuple[Candidate, ...], now: Instant) -> None:
        self.electorate.learn_candidates(candidates, now)
        if self._preference is not None:
            self._preference.learn(candidates, now)

    def _make_room(self, preference: Preference, now: Instant) -> None:
        """Hand over to a stable higher-priority candidate, without a cooldown in case that fails."""
        if preference.is_tried_out:
            preference.judge(self.electorate.standing_holder(now), now)
        tenure = self.tenure
        if tenure is None or tenure.stage is not Stage.LEADING:
            return
        better = preference.choose(self.electorate.candidates, tenure.began, now)
        if better is not None:
            preference.try_out(better, tenure.holder.term, now)
            self._yield(f"{better} has a higher priority", Cause.PREEMPTED, now, better)

    def _yield(self, reason: str, cause: Cause, now: Instant, successor: str | None = None) -> None:
        """Start a hand-over if this node leads; jobs are stopped first, within the deadline."""
        tenure = self.tenure
        if tenure is None or tenure.stage is not Stage.LEADING:
            return
        tenure.successor = successor or self._others(now).best().node or None
        tenure.yield_until = tenure.deadline or now
        tenure.enter(Stage.YIELDING, now)
        self._lose(tenure, reason, cause, now)
        self._effects.append(EndJobs(tenure.holder.term))

    def _let_jobs_run_out(self, tenure: Tenure, now: Instant) -> None:
        """Wait out the previous incarnation's latest possible deadline, when its jobs end (rule R4)."""
        tenure.yield_until = tenure.began + sure_ns(tenure.lease_ms)
        tenure.enter(Stage.YIELDING, now)
        if now >= tenure.yield_until:
            self._strike(tenure, now)

    def _lose(self, tenure: Tenure, reason: str, cause: Cause, now: Instant) -> None:
        self.role_since = now
        self.reason = reason
        self._effects.append(Lost(tenure.holder, reason, cause))

    def _on_jobs_ended(self, term: int, now: Instant) -> None:
        tenure = self.tenure
        if tenure is not None and tenure.stage is Stage.YIELDING and tenure.holder.term == term:
            self._strike(tenure, now)

    def _strike(self, tenure: Tenure, now: Instant) -> None:
        """Remove the holder from the holder file, if it is there, and then release the lease."""
        tenure.enter(Stage.STRIKING, now)
        if tenure.filed:
            self._effects.append(SaveHolder(()))
        else:
            self._release(tenure, now)

    def _release(self, tenure: Tenure, now: Instant) -> None:
        self.tenure = None
        for name in sorted(tenure.asked):
            self._send(self.electorate.witnesses[name], Release(tenure.holder, tenure.successor), now)

    def _on_holder_saved(self, holders: tuple[Holder, ...], now: Instant) -> None:
        self._withheld.intersection_update(holders)
        tenure = self.tenure
        if tenure is None:
            return
        if tenure.stage is Stage.STRIKING and not holders:
            self._release(tenure, now)
        elif tenure.stage is Stage.SAVING_RESUME:
            tenure.enter(Stage.RESUMING, now)
            for witness in self.electorate.witnesses.values():
                if witness.record is not None:
                    witness.due = now

    def _on_holder_not_saved(self, now: Instant) -> None:
        """Handle a failed write: the file may still name the holder, so let its lease expire."""
        tenure = self.tenure
        if tenure is not None and tenure.stage is Stage.LEADING:
            tenure.filed = bool(tenure.ancestors)  # a resumed holder was saved earlier
        if tenure is None or tenure.stage not in (Stage.STRIKING, Stage.SAVING_RESUME):
            return
        self._withheld.add(tenure.holder)
        self._hold_back_until = max(self._hold_back_until, now + self.beat_ns)
        self.tenure = None

    # Resuming after a restart (rule R5).

    def _resumption(self, resumable: tuple[Holder, ...], now: Instant) -> Tenure:
        tenure = self._tenure_of(resumable[-1].term, Stage.SAVING_RESUME, now)
        tenure.ancestors, tenure.filed = resumable, True
        tenure.asked = set(self.identity.voters.instances)
        return tenure
