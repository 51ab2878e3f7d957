"""Rule R7, one server, one vote: grants count per process, and an ambiguous server name blocks claims."""

from dataclasses import replace

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import TakeLease
from leader.election.rules.events import (
    CandidateNode,
    LeaseClaimBlockReason,
    LeaseClaimsBlocked,
    LeaseClaimsUnblocked,
    NodeRegistryRead,
    SaveTerm,
    TermSaved,
)
from tests.rules.driver import (
    HEARTBEAT_MS,
    IDENTITY,
    LEASE_MS,
    VALIDITY_MS,
    Disk,
    Driver,
    fresh,
    held,
    released,
)
from tests.rules.quorum import Quorum


def test_two_grants_from_one_server_process_are_one_vote() -> None:
    """Two names for one server do not make a majority of three."""
    node = Driver()
    for name in ("x", "y"):
        node.answer(name, fresh(process=f"{name} for now"))
    node.wait(LEASE_MS)
    node.grant("x", process="the one server")
    node.grant("y", process="the one server")
    assert not node.leads()


def test_two_records_from_one_server_process_do_not_open_election() -> None:
    """A claim needs takeable records on a majority of servers, not of names."""
    node = Driver()
    for name in ("x", "y"):
        node.answer(name, released(process="the one server"))
    node.wait(2 * LEASE_MS)
    assert not node.calls(TakeLease)


def test_claim_is_aborted_if_two_names_become_one_server_during_term_save() -> None:
    """The majority of servers is counted again before the first request of the claim."""
    node = Driver()
    node.term_disk = Disk.HANGS
    node.answer_all(released(), "x", "y")
    node.wait(LEASE_MS // 3)
    node.answer("y", released(process="process-x"))
    node.handle(TermSaved(node.did(SaveTerm)[-1].term))
    assert not node.calls(TakeLease)


def test_name_redirected_to_another_listed_server_does_not_count_twice() -> None:
    """At every computation of the deadline only the newest grant of a process counts."""
    node = Driver()
    node.lead()
    node.wait(LEASE_MS // 3)
    node.grant("x", process="process-y")
    node.grant("y", process="process-y")
    assert node.remaining_ms <= VALIDITY_MS - LEASE_MS // 3


def peer_sees(node: Driver, process: str, *, name: str = "z", contends: bool = True) -> NodeRegistryRead:
    """Build a registry event in which another agent reports the process that it sees behind a name."""
    seen_at = round(node.now_ms * 1_000_000)
    return NodeRegistryRead((CandidateNode("b", 100, contends, True, seen_at, ((name, process),)),))


def test_server_name_that_two_agents_resolve_differently_blocks_claims() -> None:
    """If two agents see different servers behind one name for a lease, their majorities may not overlap."""
    node = Driver()
    node.answer_all(fresh())
    for _ in range(4):
        node.handle(peer_sees(node, "another server"))
        node.wait(LEASE_MS // 3)
    assert not node.calls(TakeLease)
    assert node.did(LeaseClaimsBlocked) == [LeaseClaimsBlocked(LeaseClaimBlockReason.TWO_SERVERS, "z")], (
        "it is told, once"
    )


def test_claims_resume_once_both_agents_see_the_same_server() -> None:
    """A resolved conflict no longer blocks claims."""
    node = Driver()
    node.answer_all(fresh())
    for _ in range(4):
        node.handle(peer_sees(node, "another server"))
        node.wait(LEASE_MS // 3)
    node.handle(peer_sees(node, "process-z", contends=False))
    assert len(node.did(LeaseClaimsUnblocked)) == 1
    node.wait(LEASE_MS // 3)
    assert node.calls(TakeLease)


def test_server_restart_seen_first_by_one_agent_is_not_a_conflict() -> None:
    """Two agents may see different processes behind one name for less than a lease, as one of them lags."""
    node = Driver()
    node.answer_all(fresh())
    node.wait(LEASE_MS - 10)
    node.handle(peer_sees(node, "restarted", contends=False))
    node.wait(20)
    assert node.calls(TakeLease)


def test_stale_view_of_unresponsive_server_is_not_a_conflict() -> None:
    """An unreachable server may have restarted, so only the current views of both agents are compared."""
    node = Driver()
    node.answer_all(fresh())
    node.wait(LEASE_MS // 3)
    node.miss("z")
    for _ in range(3):
        node.handle(peer_sees(node, "restarted", contends=False))
        node.wait(LEASE_MS // 3)
    assert node.calls(TakeLease)


def restart_server_each_heartbeat(node: Driver, beats: int) -> None:
    """Restart z more than once per heartbeat, so each agent reports a process that the other never saw."""
    for beat in range(beats):
        node.answer("z", fresh(process=f"start {2 * beat + 1}"))
        node.handle(peer_sees(node, f"start {2 * beat}", contends=False))
        node.wait(LEASE_MS // 3)


def test_server_in_restart_loop_is_not_a_conflict() -> None:
    """It does not vote while it is new, so claims need not wait for two agents to see the same process."""
    node = Driver()
    node.answer_all(fresh(), "x", "y")
    restart_server_each_heartbeat(node, 6)
    assert {asked.instance for asked in node.calls(TakeLease)} == {"x", "y"}
    assert not node.did(LeaseClaimsBlocked)


def test_ambiguous_server_name_blocks_claims_only_once_it_may_vote() -> None:
    """A new server behind an ambiguous name blocks nothing until its record is unchanged for a lease."""
    node = Driver()
    node.answer_all(held(), "x", "y")
    restart_server_each_heartbeat(node, 3)
    node.handle(peer_sees(node, "another server"))
    node.wait(LEASE_MS * 2 // 3 - 10)
    assert not node.did(LeaseClaimsBlocked)
    node.wait(20)
    assert node.did(LeaseClaimsBlocked) == [LeaseClaimsBlocked(LeaseClaimBlockReason.TWO_SERVERS, "z")]


def test_ambiguous_server_released_during_claim_gets_no_take() -> None:
    """A claim that started without its vote is won without it."""
    node = Driver()
    node.answer_all(held(), "x", "y")
    restart_server_each_heartbeat(node, 4)
    node.claim()
    node.notice("z", released(2, process="start 7"))
    assert {asked.instance for asked in node.calls(TakeLease)} == {"x", "y"}


def run_with_restarts(quorum: Quorum, leases: int) -> None:
    """Restart instance z every second, with its data. Nodes see each other's view of it a heartbeat late."""
    instance = quorum.instances["z"]
    for _ in range(3 * leases):
        registered = [as_candidate(node) for node in quorum.nodes]
        for _ in range(int(HEARTBEAT_MS // 1000)):
            instance.restart(instance.snapshot())
            quorum.run(1000)
        for node in quorum.nodes:
            others = [one for one in registered if one.node != node.elector.settings.node]
            node.handle(NodeRegistryRead(tuple(others)))


def as_candidate(node: Driver) -> CandidateNode:
    """Return the node's current registry entry."""
    identity, now = node.elector.settings, round(node.now_ms * MILLISECOND_NS)
    processes = tuple((name, seen.process) for name, seen in node.elector.election_state.trackers.items())
    return CandidateNode(
        identity.node, identity.priority, node.elector.may_contend(now), True, now, processes
    )


def test_leadership_and_failover_survive_server_restart_loop() -> None:
    """It affects neither the current leader nor its successors."""
    quorum = Quorum(*(Driver(replace(IDENTITY, node=name, incarnation=f"{name}-1")) for name in "abc"))
    run_with_restarts(quorum, leases=4)
    assert len(quorum.leaders) == 1
    quorum.nodes.remove(quorum.leaders[0])
    run_with_restarts(quorum, leases=2)
    assert len(quorum.leaders) == 2
