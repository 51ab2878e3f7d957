"""The coordination of a node's elections with its hooks, its jobs and its process."""

from dataclasses import dataclass, field
from typing import cast

from leader.election.rules.calls import LeaseHolder, QuorumCompatibilityKey
from leader.election.rules.coordinator import (
    ElectionWithdrawn,
    HooksEnded,
    NodeElectionCoordinator,
    RunLeadershipHooks,
)
from leader.election.rules.drains import Drain, DrainPhase
from leader.election.rules.elector import Elector
from leader.election.rules.events import (
    ElectorEffect,
    ElectorEvent,
    EligibilityChanged,
    LeaderJobsEnded,
    LeadershipEndCause,
    LeadershipEnded,
    SaveLeaseHolder,
    TimerFired,
)
from leader.election.rules.quorum import JointQuorum
from leader.election.rules.tenure import LeaseTenure, TenureStage

GAINED, LOST = RunLeadershipHooks("gained", 7), RunLeadershipHooks("lost", 7, "asked")


def tenure(term: int, stage: TenureStage) -> LeaseTenure:
    """Build a tenure in this stage that is saved in the holder file."""
    result = LeaseTenure(
        LeaseHolder("a", "a-1", term), stage, 0, JointQuorum((("x",),)), QuorumCompatibilityKey(1, "x", 1)
    )
    result.persisted = True
    return result


@dataclass
class FakeElector:
    """An elector whose state the test sets, and which records the events that it receives."""

    tenure: LeaseTenure | None = None
    is_resuming: bool = False
    is_handing_over: bool = False
    wake_at: int = 0
    received: list[ElectorEvent] = field(default_factory=list)

    def start(self, _now: int) -> list[ElectorEffect]:
        return []

    def handle(self, event: ElectorEvent, _now: int) -> list[ElectorEffect]:
        self.received.append(event)
        is_lost = self.tenure is not None and self.tenure.stage is TenureStage.YIELDING
        return (
            [LeadershipEnded(self.tenure.holder, "asked", LeadershipEndCause.HANDED_OVER)] if is_lost else []
        )


def make_coordinator(hook_term: int = 0, **state: object) -> tuple[NodeElectionCoordinator, FakeElector]:
    """Return a coordinator for one election with hooks, and its elector."""
    elector = FakeElector(**state)
    return NodeElectionCoordinator({"default": cast(Elector, elector)}, {"default": hook_term}), elector


def deliver(
    member: NodeElectionCoordinator, event: ElectorEvent | HooksEnded | ElectionWithdrawn
) -> list[object]:
    """Deliver an event and return the effects, without the elector's own."""
    return [
        effect for effect in member.handle("default", event, 0) if not isinstance(effect, LeadershipEnded)
    ]


def test_resumed_leadership_runs_no_hooks() -> None:
    """The setup by `on_gained` is still valid. No hook runs while the resume is undecided either."""
    member, elector = make_coordinator(7, tenure=tenure(7, TenureStage.RESUMING), is_resuming=True)
    assert member.start("default", 0) == []
    elector.tenure, elector.is_resuming = tenure(7, TenureStage.LEADING), False
    assert deliver(member, TimerFired()) == []


def test_on_lost_runs_if_leadership_cannot_be_resumed_after_restart() -> None:
    """The setup by `on_gained` must be undone, although the process that led is gone."""
    member, _ = make_coordinator(7)
    hooks = RunLeadershipHooks("lost", 7, "it could not be resumed after a restart")
    assert member.start("default", 0) == [SaveLeaseHolder(()), hooks]


def test_on_gained_runs_after_resume_if_previous_process_died_before_it() -> None:
    """The holder file already named the leadership, which is resumed."""
    member, _ = make_coordinator(0, tenure=tenure(7, TenureStage.LEADING))
    assert deliver(member, TimerFired()) == [GAINED]


def test_handover_waits_for_jobs_and_for_all_hooks() -> None:
    """`on_lost` starts when `on_gained` has finished. Until then, a restart may still resume."""
    member, elector = make_coordinator(tenure=tenure(7, TenureStage.LEADING))
    assert deliver(member, TimerFired()) == [GAINED]
    elector.tenure = tenure(7, TenureStage.YIELDING)
    assert deliver(member, TimerFired()) == []
    assert deliver(member, LeaderJobsEnded(7)) == []
    assert deliver(member, HooksEnded()) == [SaveLeaseHolder(()), LOST]
    assert LeaderJobsEnded(7) not in elector.received
    assert not member.is_quiescent
    deliver(member, HooksEnded())
    assert elector.received[-1] == LeaderJobsEnded(7)
    assert member.is_quiescent


def test_holder_is_erased_before_on_lost_if_earlier_erase_failed() -> None:
    """The disk was full when the lease expired, so a restart could still have resumed it."""
    member, elector = make_coordinator(7, tenure=tenure(7, TenureStage.LEADING))
    elector.tenure = None
    assert deliver(member, TimerFired())[0] == SaveLeaseHolder(())


def test_delayed_on_lost_does_not_erase_holder_of_later_term() -> None:
    """While `on_gained` was running, the lease expired and the node won again."""
    member, elector = make_coordinator(tenure=tenure(7, TenureStage.LEADING))
    deliver(member, TimerFired())
    elector.tenure = tenure(7, TenureStage.YIELDING)
    deliver(member, TimerFired())
    elector.tenure = tenure(8, TenureStage.LEADING)
    assert deliver(member, HooksEnded()) == [LOST]
    assert deliver(member, HooksEnded()) == [RunLeadershipHooks("gained", 8)]


def test_delayed_on_lost_erases_old_holder_if_later_term_was_not_saved() -> None:
    """The disk was full both when the leadership was lost and when the node won again."""
    member, elector = make_coordinator(7, tenure=tenure(8, TenureStage.LEADING))
    elector.tenure.persisted = False
    assert deliver(member, TimerFired())[0] == SaveLeaseHolder(())


def test_withdrawn_election_ignores_restored_eligibility() -> None:
    """The next process could not continue a claim."""
    member, elector = make_coordinator()
    deliver(member, ElectionWithdrawn("it is stopped"))
    deliver(member, EligibilityChanged(allowed=True, reason=""))
    assert elector.received == [EligibilityChanged(allowed=False, reason="it is stopped")]


def test_election_is_draining_until_every_drain_has_ended() -> None:
    """Two clients may request a drain, and one of them may cancel."""
    member, _ = make_coordinator()
    stopping = Drain(frozenset({"default"}), frozenset(), DrainPhase.STOPPING_SERVICES)
    waiting = Drain(frozenset({"default"}), frozenset({"run"}))
    member.begin_drain(stopping)
    member.begin_drain(waiting)
    assert (member.drain_phase("default"), member.drain_phase("other")) == (stopping.phase, None)
    member.end_drain(stopping)
    assert member.drain_phase("default") is DrainPhase.WAITING_FOR_JOBS
    assert (member.is_awaited_by_drain("run"), member.is_awaited_by_drain("later")) == (True, False)
    member.end_drain(waiting)
    assert (member.drain_phase("default"), member.is_awaited_by_drain("run")) == (None, False)


def test_drain_awaits_only_the_jobs_that_ran_when_it_was_requested() -> None:
    """Waiting for later runs too could take forever."""
    drain = Drain(frozenset({"default"}), frozenset({"first run", "ended run"}))
    assert drain.awaited_jobs({"first run": "backup", "later run": "report"}) == {"backup"}


def test_earliest_timer_of_all_elections_is_due_first() -> None:
    """An election is due from its own moment on."""
    member = NodeElectionCoordinator({"late": FakeElector(wake_at=20), "early": FakeElector(wake_at=10)}, {})
    assert (member.wake_at, member.due(9), member.due(10)) == (10, [], ["early"])


def test_node_is_not_quiescent_while_one_of_its_elections_hands_over() -> None:
    """A restart would interrupt that hand-over."""
    electors = {"default": FakeElector(), "reports": FakeElector(is_handing_over=True)}
    assert not NodeElectionCoordinator(electors, {}).is_quiescent
