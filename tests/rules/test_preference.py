"""Preemption: a leader yields only to a stable candidate, and backs off when that fails."""

from dataclasses import replace

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import LeaseHolder, ReleaseLease, TakeLease
from leader.election.rules.events import (
    CandidateNode,
    LeadershipEndCause,
    LeadershipEnded,
    LeadershipGained,
    NodeRegistryRead,
    StepDownRequested,
)
from tests.rules.driver import HEARTBEAT_MS, IDENTITY, LEASE_MS, Driver, held, released

DELAY_MS = 3 * LEASE_MS
PREEMPT_SETTINGS = replace(IDENTITY, preempt=True, preempt_delay_ms=DELAY_MS)
HIGHER_PRIORITY = CandidateNode("b", 200, contends=True, sees_majority=True, seen_at=0, incarnation="b-1")


def preemptible_leader() -> Driver:
    """Return a leader with `preempt` set, whose instances grant every renewal immediately."""
    node = Driver(PREEMPT_SETTINGS)
    node.prompt = {"x", "y"}
    node.lead()
    return node


def run_with(node: Driver, duration_ms: float, *others: CandidateNode) -> None:
    """Advance time while the registry shows these other nodes at every heartbeat."""
    end = node.now_ms + duration_ms
    while node.now_ms < end:
        now = round(node.now_ms * MILLISECOND_NS)
        node.handle(NodeRegistryRead(tuple(replace(other, seen_at=now) for other in others)))
        node.wait(min(HEARTBEAT_MS, end - node.now_ms))
    now = round(node.now_ms * MILLISECOND_NS)
    node.handle(NodeRegistryRead(tuple(replace(other, seen_at=now) for other in others)))


def reclaim(node: Driver) -> None:
    """Leave the records released until this node claims them again, and grant the claim."""
    claims = len(node.calls(TakeLease))
    sequence = len(node.asked) + 10
    for name in ("x", "y"):
        node.notice(name, released(sequence, node.did(LeadershipEnded)[-1].holder, successor="b"))
    while len(node.calls(TakeLease)) == claims:
        node.wait(100)
    node.grant("x")
    node.grant("y")
    assert node.leads()


def time_to_preemption(node: Driver) -> float:
    """Return for how many milliseconds the leader keeps leading beside a higher-priority node."""
    began, preempted = node.now_ms, len(node.did(LeadershipEnded))
    while len(node.did(LeadershipEnded)) == preempted:
        run_with(node, HEARTBEAT_MS, HIGHER_PRIORITY)
        assert node.now_ms < began + 20 * DELAY_MS, "it never makes room"
    return node.now_ms - began


def test_stable_higher_priority_node_preempts_leader_after_delay() -> None:
    """The cause is "preempted", and the release names that node."""
    node = preemptible_leader()
    run_with(node, DELAY_MS - 1, HIGHER_PRIORITY)
    assert node.leads()
    run_with(node, 1, HIGHER_PRIORITY)
    assert [lost.cause for lost in node.did(LeadershipEnded)] == [LeadershipEndCause.PREEMPTED]
    assert {release.successor for release in node.operations(ReleaseLease)} == {"b"}


def test_only_eligible_node_with_strictly_higher_priority_preempts() -> None:
    """It does not matter how long another node has been present."""
    for other in (
        replace(HIGHER_PRIORITY, priority=100),
        replace(HIGHER_PRIORITY, contends=False),
        replace(HIGHER_PRIORITY, sees_majority=False),
    ):
        node = preemptible_leader()
        run_with(node, 2 * DELAY_MS, other)
        assert node.leads()


def test_leader_is_not_preempted_unless_preempt_is_enabled() -> None:
    """Without `preempt`, priority matters only in elections."""
    node = Driver()
    node.prompt = {"x", "y"}
    node.lead()
    run_with(node, 2 * DELAY_MS, HIGHER_PRIORITY)
    assert node.leads()


def test_candidate_restart_or_ineligibility_restarts_preempt_delay() -> None:
    """The candidate must be able to lead for the whole delay, without interruption."""
    for broken in (
        [replace(HIGHER_PRIORITY, incarnation="b-2")],
        [replace(HIGHER_PRIORITY, contends=False), HIGHER_PRIORITY],
        [replace(HIGHER_PRIORITY, sees_majority=False), HIGHER_PRIORITY],
    ):
        node = preemptible_leader()
        run_with(node, DELAY_MS - HEARTBEAT_MS, HIGHER_PRIORITY)
        for other in broken:
            run_with(node, HEARTBEAT_MS, other)
        run_with(node, DELAY_MS - 2 * HEARTBEAT_MS, broken[-1])
        assert node.leads()
        run_with(node, 3 * HEARTBEAT_MS, broken[-1])
        assert not node.leads()


def test_candidate_unseen_for_a_lease_restarts_preempt_delay() -> None:
    """Its state during that time is unknown."""
    node = preemptible_leader()
    run_with(node, DELAY_MS - LEASE_MS, HIGHER_PRIORITY)
    node.wait(LEASE_MS)
    run_with(node, DELAY_MS - HEARTBEAT_MS, HIGHER_PRIORITY)
    assert node.leads()
    run_with(node, HEARTBEAT_MS, HIGHER_PRIORITY)
    assert not node.leads()


def test_new_leader_is_not_preempted_before_the_delay() -> None:
    """The better node was present all along, but an operator may have moved the leadership on purpose."""
    node = Driver(PREEMPT_SETTINGS)
    node.prompt = {"x", "y"}
    run_with(node, 2 * DELAY_MS, HIGHER_PRIORITY)
    node.lead()
    run_with(node, DELAY_MS - 1, HIGHER_PRIORITY)
    assert node.leads()
    run_with(node, 1, HIGHER_PRIORITY)
    assert not node.leads()


def test_each_failed_preemption_doubles_the_delay() -> None:
    """The successor did not claim, so this node had to claim again."""
    node = preemptible_leader()
    waits = [time_to_preemption(node)]
    for _ in range(3):
        reclaim(node)
        waits.append(time_to_preemption(node))
    for number, wait in enumerate(waits):
        assert DELAY_MS << number <= wait <= (DELAY_MS << number) + 2 * HEARTBEAT_MS, waits


def test_preempt_backoff_resets_only_if_successor_keeps_leading() -> None:
    """The successor must still lead when the delay has passed."""
    for stays, expected in ((True, DELAY_MS), (False, 4 * DELAY_MS)):
        node = preemptible_leader()
        time_to_preemption(node)
        reclaim(node)
        time_to_preemption(node)
        theirs = LeaseHolder("b", "b-1", node.did(LeadershipEnded)[-1].holder.term + 1)
        leads_for = 2 * DELAY_MS + LEASE_MS if stays else LEASE_MS
        for number in range(leads_for // HEARTBEAT_MS):
            for name in ("x", "y"):
                node.notice(name, held(10_000 + number, theirs))
            run_with(node, HEARTBEAT_MS, HIGHER_PRIORITY)
        if stays:
            node.notice("x", released(20_000, theirs))
            node.notice("y", released(20_000, theirs))
        while not node.leads():
            claims = len(node.calls(TakeLease))
            while len(node.calls(TakeLease)) == claims:
                node.wait(100)
            node.grant("x")
            node.grant("y")
        assert expected <= time_to_preemption(node) <= expected + 2 * HEARTBEAT_MS


def test_cooldown_applies_after_step_down_but_not_after_preemption() -> None:
    """Otherwise a cluster of these two nodes would have no leader for a lease."""
    node = preemptible_leader()
    time_to_preemption(node)
    lost_at = node.now_ms
    reclaim(node)
    assert node.now_ms - lost_at <= LEASE_MS / 10 + 500
    node.handle(StepDownRequested("asked", "b"))
    lost_at = node.now_ms
    reclaim(node)
    assert node.now_ms - lost_at >= LEASE_MS


def test_named_successor_skips_its_step_down_cooldown() -> None:
    """The node has just stepped down, and the current leader names it as successor."""
    node = preemptible_leader()
    node.handle(StepDownRequested("asked", "b"))
    theirs = LeaseHolder("b", "b-1", node.did(LeadershipEnded)[-1].holder.term + 1)
    gained = len(node.did(LeadershipGained))
    for name in ("x", "y"):
        node.notice(name, released(20_000, theirs, successor="a"))
    node.grant("x")
    node.grant("y")
    assert len(node.did(LeadershipGained)) == gained + 1


def test_step_down_on_follower_starts_no_cooldown() -> None:
    """The node has no leadership to give up."""
    node = Driver()
    node.handle(StepDownRequested("asked"))
    node.lead()
