"""A leader whose clock stood still stops once a majority shows a newer holder, and never for less."""

from dataclasses import replace

import pytest

from leader.election.rules.calls import LeaseHolder, LeaseRecord, LeaseVerdict, ReleaseLease
from leader.election.rules.events import (
    LeaderJobsEnded,
    LeadershipEndCause,
    LeadershipEnded,
    StopLeaderJobs,
)
from leader.election.rules.quorum import JointQuorum
from tests.rules.driver import IDENTITY, LEASE_MS, OTHER, WALL_MS, Driver, fresh, held, released

NEWER = LeaseHolder("b", "b-1", WALL_MS + 60_000)
NEWEST = LeaseHolder("c", "c-1", WALL_MS + 120_000)


def refuse_renewals(node: Driver, **records: LeaseRecord) -> None:
    """Wait for the next heartbeat, and answer it with the given record from each named instance."""
    node.wait(LEASE_MS // 3)
    for name, record in records.items():
        node.answer(name, record, LeaseVerdict.NOT_HOLDER)


@pytest.mark.parametrize(
    "second",
    [held(9, NEWER), held(9, NEWEST), released(9, NEWER)],
    ids=["same holder", "another holder", "released"],
)
def test_majority_with_newer_holders_ends_leadership(second: LeaseRecord) -> None:
    """The newer leader may have handed over or stopped meanwhile."""
    node = Driver()
    node.lead()
    refuse_renewals(node, x=held(9, NEWER), y=second)
    assert not node.leads()
    assert [ended.cause for ended in node.did(LeadershipEnded)] == [LeadershipEndCause.FROZEN]


def test_superseded_leader_stops_its_jobs_before_it_releases() -> None:
    """Rule R4 applies as in any other early end."""
    node = Driver()
    node.jobs_end_at_once = False
    holder = node.lead()
    refuse_renewals(node, x=held(9, NEWER), y=held(9, NEWER))
    assert node.did(StopLeaderJobs) == [StopLeaderJobs(holder.term)]
    assert not node.calls(ReleaseLease)
    node.handle(LeaderJobsEnded(holder.term))
    assert {release.holder for release in node.operations(ReleaseLease)} == {holder}


@pytest.mark.parametrize(
    "lagging",
    [held(9, OTHER), held(9, OTHER, term=NEWER.term), fresh(9, term=NEWER.term)],
    ids=["older holder", "older holder with a copied term", "restarted"],
)
def test_hostile_server_and_lagging_server_do_not_end_leadership(lagging: LeaseRecord) -> None:
    """Together they are a majority that refuses, but only one of them names a newer holder."""
    node = Driver()
    node.lead()
    refuse_renewals(node, x=held(9, NEWER), z=lagging)
    assert node.leads()


def test_one_server_under_two_names_does_not_end_leadership() -> None:
    """Servers count by run ID (rule R7)."""
    node = Driver()
    node.lead()
    refuse_renewals(node, x=held(9, NEWER, process="one:a"), z=held(9, NEWER, process="one:b"))
    assert node.leads()


@pytest.mark.parametrize(("names", "leads"), [("xy", False), ("uv", False), ("xu", True)])
def test_majority_of_either_list_ends_leadership_in_joint_quorum(names: str, *, leads: bool) -> None:
    """A node at an adjacent step is elected by one list. One server of each list is no majority."""
    node = Driver(replace(IDENTITY, quorum=JointQuorum((("x", "y", "z"), ("u", "v", "w")))))
    node.answer_all(released(), *"xyuv")
    for name in "xyuv":
        node.grant(name)
    assert node.leads()
    refuse_renewals(node, **dict.fromkeys(names, held(9, NEWER)))
    assert node.leads() is leads
