"""What joins a node's elections to its hooks, its jobs and its process."""

from dataclasses import dataclass, field
from typing import cast

from leader.protocol.calls import LeaseHolder, QuorumCompatibilityKey
from leader.protocol.elector import Elector
from leader.protocol.events import (
    ElectorEffect,
    ElectorEvent,
    EligibilityChanged,
    LeaderJobsEnded,
    LeadershipEndCause,
    LeadershipEnded,
    SaveLeaseHolder,
    TimerFired,
)
from leader.protocol.member import ElectionWithdrawn, HooksEnded, NodeElectionCoordinator, RunLeadershipHooks
from leader.protocol.quorum import JointQuorum
from leader.protocol.tenure import LeaseTenure, TenureStage

GAINED, LOST = RunLeadershipHooks("gained", 7), RunLeadershipHooks("lost", 7, "asked")


def tenure(term: int, stage: TenureStage) -> LeaseTenure:
    """A leadership that has come so far, and stands in the file of holders."""
    made = LeaseTenure(
        LeaseHolder("a", "a-1", term), stage, 0, JointQuorum((("x",),)), QuorumCompatibilityKey(1, "x", 1)
    )
    made.persisted = True
    return made


@dataclass
class Scripted:
    """An elector that is where a test wants it, and keeps what it heard."""

    tenure: LeaseTenure | None = None
    is_resuming: bool = False
    is_handing_over: bool = False
    heard: list[ElectorEvent] = field(default_factory=list)

    def start(self, _now: int) -> list[ElectorEffect]:
        return []

    def handle(self, event: ElectorEvent, _now: int) -> list[ElectorEffect]:
        self.heard.append(event)
        is_lost = self.tenure is not None and self.tenure.stage is TenureStage.YIELDING
        return (
            [LeadershipEnded(self.tenure.holder, "asked", LeadershipEndCause.HANDED_OVER)] if is_lost else []
        )


def made(set_up: int = 0, **state: object) -> tuple[NodeElectionCoordinator, Scripted]:
    """A node with one election, for which there are hooks, and that."""
    elector = Scripted(**state)
    return NodeElectionCoordinator({"default": cast(Elector, elector)}, {"default": set_up}), elector


def tell(
    member: NodeElectionCoordinator, event: ElectorEvent | HooksEnded | ElectionWithdrawn
) -> list[object]:
    """What is to be done then, but for what the elector says itself."""
    return [
        effect for effect in member.handle("default", event, 0) if not isinstance(effect, LeadershipEnded)
    ]


def test_a_leadership_that_is_resumed_runs_no_hooks() -> None:
    """What `on_gained` set up stands; it is not even asked while that is open."""
    member, elector = made(7, tenure=tenure(7, TenureStage.RESUMING), is_resuming=True)
    assert member.start("default", 0) == []
    elector.tenure, elector.is_resuming = tenure(7, TenureStage.LEADING), False
    assert tell(member, TimerFired()) == []


def test_a_leadership_that_a_restart_cannot_resume_was_lost() -> None:
    """What `on_gained` set up has to be taken down, although the process that led is gone."""
    member, _ = made(7)
    hooks = RunLeadershipHooks("lost", 7, "it could not be resumed after a restart")
    assert member.start("default", 0) == [SaveLeaseHolder(()), hooks]


def test_on_gained_runs_late_if_the_process_that_won_was_killed_before() -> None:
    """The file of holders named the leadership already, and it is resumed."""
    member, _ = made(0, tenure=tenure(7, TenureStage.LEADING))
    assert tell(member, TimerFired()) == [GAINED]


def test_a_hand_over_waits_for_jobs_and_for_all_hooks() -> None:
    """`on_lost` begins when `on_gained` has ended; until then a restart may still resume."""
    member, elector = made(tenure=tenure(7, TenureStage.LEADING))
    assert tell(member, TimerFired()) == [GAINED]
    elector.tenure = tenure(7, TenureStage.YIELDING)
    assert tell(member, TimerFired()) == []
    assert tell(member, LeaderJobsEnded(7)) == []
    assert tell(member, HooksEnded()) == [SaveLeaseHolder(()), LOST]
    assert LeaderJobsEnded(7) not in elector.heard
    assert not member.is_quiescent
    tell(member, HooksEnded())
    assert elector.heard[-1] == LeaderJobsEnded(7)
    assert member.is_quiescent


def test_on_lost_strikes_what_could_not_be_struck_when_it_was_lost() -> None:
    """The disk was full then; the lease ran out, and a restart could still have resumed it."""
    member, elector = made(7, tenure=tenure(7, TenureStage.LEADING))
    elector.tenure = None
    assert tell(member, TimerFired())[0] == SaveLeaseHolder(())


def test_hooks_that_begin_late_strike_no_later_leadership() -> None:
    """It was lost by its deadline, and won again, while `on_gained` ran."""
    member, elector = made(tenure=tenure(7, TenureStage.LEADING))
    tell(member, TimerFired())
    elector.tenure = tenure(7, TenureStage.YIELDING)
    tell(member, TimerFired())
    elector.tenure = tenure(8, TenureStage.LEADING)
    assert tell(member, HooksEnded()) == [LOST]
    assert tell(member, HooksEnded()) == [RunLeadershipHooks("gained", 8)]


def test_hooks_that_begin_late_strike_what_no_later_leadership_has_replaced() -> None:
    """The disk was full when it was lost, and when this node led anew."""
    member, elector = made(7, tenure=tenure(8, TenureStage.LEADING))
    elector.tenure.persisted = False
    assert tell(member, TimerFired())[0] == SaveLeaseHolder(())


def test_a_node_that_may_contend_again_claims_nothing_that_its_process_withdrew_from() -> None:
    """The next process could not go on with a claim."""
    member, elector = made()
    tell(member, ElectionWithdrawn("it is stopped"))
    tell(member, EligibilityChanged(allowed=True, reason=""))
    assert elector.heard == [EligibilityChanged(allowed=False, reason="it is stopped")]


def test_nothing_begins_until_every_drain_is_over() -> None:
    """Two may ask for one, and one of them give up."""
    member, _ = made()
    member.begin_drain("default")
    member.begin_drain("default")
    member.end_drain("default")
    assert member.is_draining("default")
    member.end_drain("default")
    assert not member.is_draining("default")
