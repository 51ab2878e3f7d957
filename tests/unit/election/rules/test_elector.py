"""For any sequence of events, the elector is deterministic, never spins and always schedules a wake-up."""

from dataclasses import dataclass
from random import Random

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.base.snapshot import ElectionRole
from leader.election.rules.calls import (
    LeaseHolder,
    LeaseOperationResult,
    LeaseRecord,
    LeaseRecordVersion,
    LeaseState,
    LeaseVerdict,
    ObserveLease,
    QuorumCompatibilityKey,
    ResumeLease,
)
from leader.election.rules.elector import Elector, ElectorSettings
from leader.election.rules.events import (
    CandidateNode,
    ElectorEffect,
    ElectorEvent,
    EligibilityChanged,
    LeaderJobsEnded,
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
from leader.election.rules.quorum import JointQuorum
from leader.election.rules.tenure import TenureStage

LEASE_MS = 1000
NAMES = ("x", "y", "z")
OWN = QuorumCompatibilityKey(1, "list", LEASE_MS)
WALL_MS = 1_790_000_000_000
STEPS = 300


@dataclass
class ElectorFuzzer:
    """Feeds seeded random events to one elector."""

    seed: int

    def __post_init__(self) -> None:
        self.random = Random(self.seed)
        self.now = 0
        self.writes = 0
        self.sent: list[SendLeaseRequest] = []
        self.pending_results: list[ElectorEvent] = []
        """The pending results of disk writes and job stops."""
        resumable = (LeaseHolder("a", "a-0", 7),) if self.random.random() < 0.5 else ()
        identity = ElectorSettings("default", "a", "a-1", JointQuorum((NAMES,)), OWN)
        self.elector = Elector(identity, 0, random=Random(self.seed), highest_term=7, resumable=resumable)
        self.record_effects(self.elector.start(0))

    def record_effects(self, effects: list[ElectorEffect]) -> list[ElectorEffect]:
        """Record the sent requests, and queue the results of disk writes and job stops."""
        for effect in effects:
            match effect:
                case SendLeaseRequest():
                    self.sent.append(effect)
                case SaveTerm():
                    self.pending_results.append(
                        self.either(TermSaved(effect.term), TermNotSaved(effect.term))
                    )
                case SaveLeaseHolder():
                    self.pending_results.append(
                        self.either(LeaseHolderSaved(effect.holders), LeaseHolderSaveFailed())
                    )
                case StopLeaderJobs():
                    self.pending_results.append(self.either(LeaderJobsEnded(effect.term), TimerFired()))
                case _:
                    pass
        return effects

    def either(self, good: ElectorEvent, bad: ElectorEvent) -> ElectorEvent:
        """Return the good event nine times out of ten."""
        return good if self.random.random() < 0.9 else bad

    def step(self) -> list[ElectorEffect]:
        """Deliver one event after a delay: none, up to the wake time, or beyond it."""
        wake = max(0, self.elector.wake_at - self.now)
        self.now += self.random.choice((0, 0, 1, MILLISECOND_NS, wake, LEASE_MS * MILLISECOND_NS // 7))
        return self.record_effects(self.elector.handle(self.event(), self.now))

    def event(self) -> ElectorEvent:
        """Return a pending result, or else a reply, a timer event or occasionally a rare event."""
        if self.pending_results:
            return self.pending_results.pop(0)
        chance = self.random.random()
        if chance < 0.7 and self.sent:
            return self.reply(self.sent.pop(self.random.randrange(len(self.sent))))
        return TimerFired() if chance < 0.9 else self.rare_event()

    def rare_event(self) -> ElectorEvent:
        """Return any other event, with plausible or implausible content."""
        tenure = self.elector.tenure
        holder = tenure.holder if tenure else LeaseHolder("a", "a-1", 7)
        instance = self.random.choice(NAMES)
        events: list[ElectorEvent] = [
            LeaseRecordPublished(instance, self.record(instance, holder)),
            TermSaved(holder.term),
            TermNotSaved(holder.term),
            LeaseHolderSaved((holder,)),
            LeaseHolderSaveFailed(),
            NodeRegistryRead((self.candidate(),)),
            EligibilityChanged(self.random.random() < 0.9, "by chance"),
            LeaderJobsEnded(holder.term),
        ]
        if self.sent:
            sent = self.random.choice(self.sent)
            events.append(LeaseRequestUnanswered(sent.instance, sent.call.nonce))
        if self.random.random() < 0.2:
            events.append(StepDownRequested("by chance"))
        return self.random.choice(events)

    def candidate(self) -> CandidateNode:
        """Build another node, which sees the same or different server processes."""
        name = self.random.choice(NAMES)
        processes = ((name, self.random.choice((name, name, "another"))),)
        return CandidateNode("b", self.random.choice((0, 50)), True, True, self.now, processes)

    def reply(self, sent: SendLeaseRequest) -> ElectorEvent:
        """Build a reply: usually a grant of the request, or a takeable record."""
        operation = sent.call.operation
        named = LeaseHolder("b", "b-1", 9) if isinstance(operation, ObserveLease) else operation.holder
        if isinstance(operation, ResumeLease):
            named = LeaseHolder("a", operation.incarnation, named.term)
        good = LeaseVerdict.OBSERVED if isinstance(operation, ObserveLease) else LeaseVerdict.GRANTED
        verdict = good if self.random.random() < 0.8 else self.random.choice(list(LeaseVerdict))
        record = self.record(sent.instance, named, granted=verdict is LeaseVerdict.GRANTED)
        configuration = None if self.random.random() < 0.98 else QuorumCompatibilityKey(2, "other", LEASE_MS)
        answer = LeaseOperationResult(verdict, record)
        return LeaseReplyReceived(
            sent.instance, sent.call.nonce, record.process, WALL_MS, WALL_MS, configuration, "b", answer
        )

    def record(self, instance: str, holder: LeaseHolder, *, granted: bool = False) -> LeaseRecord:
        """Build a record that this instance might return."""
        state = LeaseState.HELD if granted else self.random.choice((*LeaseState, LeaseState.RELEASED))
        self.writes += self.random.choice((0, 1, 1))
        process = instance if self.random.random() < 0.98 else "another"
        named = None if state is LeaseState.FRESH else holder
        return LeaseRecord(process, LeaseRecordVersion(self.writes, "n"), state, holder.term, named, LEASE_MS)


@pytest.mark.parametrize("seed", range(100))
def test_elector_never_spins_and_always_schedules_a_wakeup(seed: int) -> None:
    """After every event, the wake time is at most a heartbeat ahead and all due requests have been sent."""
    run_random_events(seed)


def test_random_events_reach_every_tenure_stage() -> None:
    """Otherwise these tests would say nothing about the stages that are not reached."""
    missing = {None, *TenureStage}
    for seed in range(100):
        missing -= run_random_events(seed)
        if not missing:
            break
    assert not missing


def run_random_events(seed: int) -> set[TenureStage | None]:
    """Return the stages that one seed reaches, and check that no wake time is in the past."""
    fuzzer = ElectorFuzzer(seed)
    stages = {stage_of(fuzzer.elector)}
    for _ in range(STEPS):
        effects = fuzzer.step()
        assert fuzzer.now < fuzzer.elector.wake_at <= fuzzer.now + fuzzer.elector.heartbeat_ns
        assert len(effects) <= 20
        stages.add(stage_of(fuzzer.elector))
    return stages


def stage_of(elector: Elector) -> TenureStage | None:
    """Return the stage of the elector's tenure, if it has one."""
    return None if elector.tenure is None else elector.tenure.stage


@pytest.mark.parametrize("seed", range(10))
def test_elector_is_deterministic(seed: int) -> None:
    """Any log of events can be replayed as a test."""
    one, other = ElectorFuzzer(seed), ElectorFuzzer(seed)
    for _ in range(STEPS):
        assert one.step() == other.step()


@pytest.mark.parametrize("seed", range(20))
def test_elector_role_leads_and_remaining_time_are_consistent(seed: int) -> None:
    """At every moment the elector is the holder, leads and has time left, or none of the three."""
    fuzzer = ElectorFuzzer(seed)
    for _ in range(STEPS):
        fuzzer.step()
        elector, now = fuzzer.elector, fuzzer.now
        assert (
            elector.leads(now)
            == (elector.role(now) is ElectionRole.HOLDER)
            == (elector.remaining_ns(now) > 0)
        )


def test_elector_with_priority_zero_is_an_observer() -> None:
    """Only the priority distinguishes an observer from a candidate."""
    identity = ElectorSettings("default", "a", "a-1", JointQuorum((NAMES,)), OWN, priority=0)
    assert Elector(identity, 0, random=Random(1)).role(0) is ElectionRole.OBSERVER
