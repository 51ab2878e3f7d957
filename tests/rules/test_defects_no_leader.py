"""Defects that left a cluster without a leader in other projects do not occur here.

Each docstring names the source of the report. Other cases are in the tests of the rules and, if they need
processes and real servers, in the integration tests.
"""

from dataclasses import replace
from random import Random

from leader.config.quorum import DEFAULT_LEASE_MS
from leader.election.leadership_status import leadership
from leader.election.rules.calls import LeaseVerdict, ObserveLease, ReleaseLease, RenewLease, TakeLease
from leader.election.rules.events import (
    CandidateNode,
    LeadershipEnded,
    LeadershipGained,
    LeaseClaimFailed,
    NodeRegistryRead,
)
from tests.rules.driver import (
    HEARTBEAT_MS,
    IDENTITY,
    LEASE_MS,
    OTHER,
    VALIDITY_MS,
    Driver,
    fresh,
    held,
    released,
)


def test_failed_renewals_do_not_end_a_valid_lease() -> None:
    """A failed renewal is retried immediately, and the last retry before the deadline keeps the leadership.

    Source: redlock-rb, aioredlock.
    """
    node = Driver()
    node.lead()
    while node.now_ms < VALIDITY_MS - LEASE_MS / 10:
        node.wait(LEASE_MS / 10)
        for name in ("x", "y"):
            node.miss(node.newest(name))
        assert node.leads()
    assert len(node.calls(RenewLease, "x")) >= 5
    node.renew("x", "y")
    node.wait_until(VALIDITY_MS + 1)
    assert node.leads()


def test_leader_reacquires_restarted_server() -> None:
    """The leader takes the record after one lease, so that the next server failure is tolerated.

    Source: redsync#147.
    """
    node = Driver()
    holder = node.lead()
    node.prompt = {"x", "y"}
    node.answer("z", fresh(process="restarted"))
    node.wait(LEASE_MS - 1)
    assert not node.calls(TakeLease, "z"), "like any candidate, the leader watches it first"
    node.wait(1)
    [take] = node.operations(TakeLease, "z")
    assert take.incumbent
    assert take.holder == holder
    node.grant("z", process="restarted")
    node.prompt = {"y", "z"}
    node.wait(2 * LEASE_MS)
    assert node.leads()


def test_node_claims_again_after_failed_claim() -> None:
    """The next claim has a higher term and wins.

    Source: kuberhealthy#1533.
    """
    node = Driver()
    failed = node.claim()
    for name in ("x", "y"):
        node.answer(node.calls(TakeLease, name)[-1], released(2), LeaseVerdict.CHANGED)
    assert node.did(LeaseClaimFailed)
    for name in ("x", "y"):
        node.answer(node.calls(ReleaseLease, name)[-1], released(2), LeaseVerdict.NOT_HOLDER)
    node.wait(LEASE_MS)
    node.grant("x")
    node.grant("y")
    assert node.leads()
    assert node.did(LeadershipGained)[-1].holder.term > failed.term


def test_dead_server_does_not_delay_renewals() -> None:
    """Each other server gets one renewal per heartbeat, which is a third of the lease.

    Source: redlock-py (3.4 s, and both keys leaked), redsync#140, redlock-rb#129.
    """
    node = Driver()
    node.lead()
    node.prompt = {"x", "y"}
    for _ in range(12):
        node.wait(HEARTBEAT_MS)
        node.miss("z")
    sent = [asked.sent_ms for asked in node.calls(RenewLease, "x")]
    assert sent == [HEARTBEAT_MS * (beat + 1) for beat in range(12)]


def first_claim_ms(name: str, names: str) -> float:
    """Return when this node, one of `names`, claims an election that opens now."""
    node = Driver(replace(IDENTITY, node=name, incarnation=f"{name}-1"))
    rivals = [
        CandidateNode(other, 100, contends=True, sees_majority=True, seen_at=0)
        for other in names
        if other != name
    ]
    node.handle(NodeRegistryRead(tuple(rivals)))
    node.answer_all(released())
    node.wait(LEASE_MS / 5)
    return node.calls(TakeLease)[0].sent_ms


def test_candidates_stagger_their_claims() -> None:
    """When an election opens, one claims immediately and the others follow one step apart.

    Source: consul#9469.
    """
    names = "abcdefgh"
    moments = sorted(first_claim_ms(name, names) for name in names)
    assert moments == [10 * place for place in range(len(names))]


def second_claim_ms(seed: int) -> float:
    """Return when a node with this seed claims again after all servers refused its first claim."""
    node = Driver()
    node.elector._random = Random(seed)
    node.claim()
    for name in ("x", "y"):
        node.answer(node.calls(TakeLease, name)[-1], released(2), LeaseVerdict.CHANGED)
    for name in ("x", "y"):
        node.answer(node.calls(ReleaseLease, name)[-1], released(2), LeaseVerdict.NOT_HOLDER)
    assert len(node.calls(TakeLease)) == 2, "the next claim waits for the backoff"
    node.wait(LEASE_MS / 2)
    return node.calls(TakeLease, "x")[1].sent_ms


def test_backoff_after_split_vote_is_randomized() -> None:
    """Nodes that failed at the same moment retry at different moments.

    Source: consul#9469.
    """
    moments = [second_claim_ms(seed) for seed in range(10)]
    assert len(set(moments)) == len(moments)
    assert max(moments) - min(moments) > 1


def test_default_lease_tolerates_slow_servers() -> None:
    """By default, the leader keeps its lease if every reply takes nearly a second.

    Source: kubernetes#74340 (250 restarts).
    """
    assert DEFAULT_LEASE_MS == 10_000
    slowness_ms = 900 / DEFAULT_LEASE_MS * LEASE_MS
    node = Driver()
    node.lead()
    for _ in range(30):
        before = len(node.calls(RenewLease, "x"))
        while len(node.calls(RenewLease, "x")) == before:
            node.wait(LEASE_MS / 100)
        node.wait(slowness_ms)
        node.renew("x", "y")
        assert node.leads()
    assert not node.did(LeadershipEnded)
    assert len(node.calls(RenewLease, "x")) <= 31, "no renewal was sent twice"


def test_observer_knows_the_leader_and_never_claims() -> None:
    """Every node can report the leader, even one that only observes.

    Source: keepalived PR#41.
    """
    node = Driver(replace(IDENTITY, priority=0))
    node.answer_all(held())
    assert leadership(node.elector, node.now_ns).holder == OTHER.node
    node.wait(2 * LEASE_MS)
    assert not node.calls(TakeLease)
    assert node.calls(ObserveLease)
