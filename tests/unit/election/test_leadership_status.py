"""The answer to "does this node lead?", and what a node reports about its view of the election."""

from dataclasses import replace

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.base.snapshot import NO_MAJORITY_SEEN, LeadershipStatus
from leader.election.leadership_status import (
    claim_rejection,
    describe_conflict,
    last_renewal,
    leadership,
    sees_majority,
)
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.events import LeaseClaimBlockReason, LeaseClaimsBlocked
from leader.election.rules.moved_server import MOVED_SERVER
from leader.election.rules.quorum import JointQuorum
from tests.rules.driver import CONFIGURATION, IDENTITY, LEASE_MS, OTHER, VALIDITY_MS, Driver, fresh, held


@pytest.mark.parametrize(
    ("left_ns", "leads", "remaining_ms"),
    [(1_999_999, True, 1), (1_000_000, True, 1), (999_999, False, 0)],
)
def test_leader_reports_its_remaining_lease_in_whole_milliseconds(left_ns, leads, remaining_ms) -> None:
    """The answer never promises time beyond the deadline (R6)."""
    node = Driver()
    term = node.lead().term
    status = leadership(node.elector, VALIDITY_MS * MILLISECOND_NS - left_ns)
    assert status == LeadershipStatus("default", "a", leads, term, "a", remaining_ms)


def test_leader_names_itself_although_the_servers_have_lost_its_record() -> None:
    """Their grants remain valid until the deadline."""
    node = Driver()
    term = node.lead().term
    node.wait(LEASE_MS / 3)
    node.answer_all(fresh())
    status = leadership(node.elector, node.now_ns)
    assert (status.leader, status.holder, status.term) == (True, "a", term)


@pytest.mark.parametrize(
    ("records", "holder", "term", "unknown"),
    [
        ([held(), held()], "b", 7, ""),
        ([fresh(), fresh()], "", 0, ""),
        ([held(), fresh()], "", 0, NO_MAJORITY_SEEN),
    ],
    ids=["another leader", "no leader", "the silent server decides"],
)
def test_follower_reports_the_holder_of_a_majority(records, holder, term, unknown) -> None:
    """Server z does not respond."""
    node = Driver()
    for name, record in zip("xy", records, strict=True):
        node.answer(name, record)
    assert leadership(node.elector, 0) == LeadershipStatus(
        "default", "a", leader=False, term=term, holder=holder, remaining_ms=0, unknown=unknown
    )


def test_node_sees_a_majority_for_half_a_lease_after_its_replies() -> None:
    """The older of the two replies decides."""
    node = Driver()
    node.wait(100)
    node.answer("x", fresh())
    assert not sees_majority(node.elector, node.now_ns)
    node.wait(100)
    node.answer("y", fresh())
    end = (100 + LEASE_MS // 2) * MILLISECOND_NS
    assert (sees_majority(node.elector, end), sees_majority(node.elector, end + 1)) == (True, False)


def test_last_renewal_is_the_newest_record_of_that_holder() -> None:
    """Another holder's newer record does not count."""
    node = Driver()
    for name, holder in zip("xyz", (OTHER, OTHER, LeaseHolder("c", "c-1", 8)), strict=True):
        node.wait(100)
        node.answer(name, held(holder=holder))
    assert last_renewal(node.elector, OTHER) == 200 * MILLISECOND_NS


@pytest.mark.parametrize(("servers", "rejection"), [("xyz", "other-configuration"), ("x", MOVED_SERVER)])
def test_claim_rejection_is_that_of_the_first_blocked_election(servers: str, rejection: str) -> None:
    """A cluster's only server may have a new address."""
    free, blocked = Driver(), Driver(replace(IDENTITY, quorum=JointQuorum((tuple(servers),))))
    blocked.answer("x", held(), configuration=replace(CONFIGURATION, fingerprint="another list"))
    assert claim_rejection([free.elector], 0) == ""
    assert claim_rejection([free.elector, blocked.elector], 0) == rejection


@pytest.mark.parametrize(
    ("block", "remedy"),
    [
        (LeaseClaimsBlocked(LeaseClaimBlockReason.OTHER_CONFIGURATION, "x"), "`leader doctor`"),
        (
            LeaseClaimsBlocked(LeaseClaimBlockReason.OTHER_CONFIGURATION, "x", may_have_moved=True),
            "`DEL leader:prod:configuration`",
        ),
        (LeaseClaimsBlocked(LeaseClaimBlockReason.TWO_SERVERS, "x"), "check its address"),
    ],
)
def test_each_conflict_names_its_remedy(block: LeaseClaimsBlocked, remedy: str) -> None:
    """Deleting the configuration is advised only if the server may have moved."""
    assert remedy in describe_conflict(block, "prod")
