"""When the elector sends requests and which ones: heartbeats, claims, resumptions and releases."""

from dataclasses import replace
from itertools import pairwise

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import (
    MAX_TERM,
    LeaseHolder,
    LeaseRequest,
    LeaseVerdict,
    ObserveLease,
    QuorumCompatibilityKey,
    ReleaseLease,
    RenewLease,
    ResumeLease,
    TakeLease,
)
from leader.election.rules.events import (
    EligibilityChanged,
    HandoverAnnounced,
    LeaderJobsEnded,
    LeadershipEnded,
    LeadershipGained,
    LeaseClaimFailed,
    LeaseHolderSaved,
    LeaseHolderSaveFailed,
    SaveTerm,
    StepDownRequested,
    TermSaved,
)
from tests.rules.driver import (
    CONFIGURATION,
    HEARTBEAT_MS,
    IDENTITY,
    LEASE_MS,
    OTHER,
    VALIDITY_MS,
    WALL_MS,
    Disk,
    Driver,
    SentRequest,
    fresh,
    held,
    released,
)

PAUSED = EligibilityChanged(allowed=False, reason="paused")
FOREIGN = replace(CONFIGURATION, fingerprint="another list")
OLD = LeaseHolder("a", "a-0", 42)


def restarted(holder_disk: Disk = Disk.WORKS) -> Driver:
    """Return an agent that found its previous incarnation's holder in the file."""
    return Driver(resumable=(OLD,), highest_term=OLD.term, holder_disk=holder_disk)


def send_times_ms(node: Driver, server: str) -> list[float]:
    """Return when each request was sent to a server."""
    return [request.sent_ms for request in node.asked if request.instance == server]


# Heartbeats.


def test_heartbeats_are_aligned_to_the_agents_offset() -> None:
    """All elections of an agent thus share one request."""
    node = Driver(replace(IDENTITY, heartbeat_offset_ns=1500 * MILLISECOND_NS))
    node.wait(2 * HEARTBEAT_MS)
    assert send_times_ms(node, "x") == [0, 1500, 1500 + HEARTBEAT_MS]


def test_each_server_keeps_its_own_schedule_after_the_leadership_has_ended() -> None:
    """The renewal on x is unanswered, so x is asked again before the next heartbeat."""
    node = Driver()
    node.lead()
    node.wait(HEARTBEAT_MS)
    node.handle(PAUSED)
    node.wait(HEARTBEAT_MS - 1)
    assert send_times_ms(node, "x")[-1] == HEARTBEAT_MS + LEASE_MS // 10
    assert send_times_ms(node, "z")[-1] == HEARTBEAT_MS


def test_leader_renews_on_a_server_that_has_granted_until_it_refuses() -> None:
    """A notification shows another holder, but only the server's verdict counts (R8)."""
    node = Driver()
    node.lead()
    node.notice("x", held(9))
    node.wait(HEARTBEAT_MS)
    assert isinstance(node.newest("x").call.operation, RenewLease)
    node.answer("x", held(9), LeaseVerdict.NOT_HOLDER)
    node.wait(HEARTBEAT_MS)
    assert isinstance(node.newest("x").call.operation, ObserveLease)


def test_own_name_on_a_server_triggers_a_renewal_only_without_its_grant() -> None:
    """Server z was never asked for its vote. Once it has been, it gets the release too."""
    node = Driver()
    node.wait(HEARTBEAT_MS)
    first_observation = node.calls(ObserveLease, "x")[0]
    holder = node.lead()
    node.answer(first_observation, held(2, holder))
    node.answer("z", held(2, holder))
    assert [request.instance for request in node.calls(RenewLease)] == ["z"]
    node.handle(StepDownRequested("asked"))
    assert [request.instance for request in node.calls(ReleaseLease)] == ["x", "y", "z"]


def test_renewal_that_is_refused_for_its_configuration_is_not_repeated_at_once() -> None:
    """The record still names this holder, but the next request would only be refused again."""
    node = Driver()
    holder = node.lead()
    node.answer("z", held(2, holder))
    node.answer("z", held(2, holder), LeaseVerdict.OTHER_CONFIGURATION, configuration=FOREIGN)
    assert len(node.calls(RenewLease, "z")) == 1


# Unexpected replies.


def test_reply_or_timeout_of_an_unknown_request_changes_nothing() -> None:
    """The request may have been dropped from a hung server's backlog. Server z has never replied."""
    unknown = SentRequest("z", LeaseRequest("default", "unknown", 0, ObserveLease()), 0)
    follower, candidate = Driver(), Driver()
    candidate.claim()
    for node in (follower, candidate):
        requests = len(node.asked)
        node.answer(unknown, held())
        node.miss(unknown)
        assert (len(node.asked), node.elector.election_state.trackers["z"].record) == (requests, None)


@pytest.mark.parametrize("record", [held(), released(successor="a")], ids=["held", "released"])
def test_record_without_a_holder_names_neither_a_leader_nor_a_successor(record) -> None:
    """No agent writes one, but anybody with the password can."""
    node = Driver(replace(IDENTITY, priority=0))
    node.answer_all(replace(record, holder=None))
    state = node.elector.election_state
    assert (state.current_holder(0), state.may_have_unseen_holder(0)) == (None, False)
    assert (state.successors(), state.trackers["x"].is_held_by_node("b")) == (set(), False)


# Claims.


def test_candidates_take_is_not_flagged_as_an_incumbents() -> None:
    """The server would otherwise accept too low a term, and let it overwrite another configuration."""
    node = Driver()
    holder = node.claim()
    assert node.operations(TakeLease, "x") == [TakeLease(released().version, holder, LEASE_MS, released=True)]


def test_take_updates_the_configuration_only_on_an_outdated_server() -> None:
    """Server x has missed a quorum change (R10)."""
    current = QuorumCompatibilityKey(3, "new list", LEASE_MS)
    node = Driver(replace(IDENTITY, configuration=current))
    for name, stored in (("x", CONFIGURATION), ("y", current), ("z", current)):
        node.answer(name, released(), configuration=stored)
    assert [take.updates_configuration for take in node.operations(TakeLease)] == [True, False, False]


@pytest.mark.parametrize(
    ("obstacle", "may_contend"),
    [("none", True), ("paused", False), ("observer", False), ("another configuration", False)],
)
def test_only_a_node_that_may_contend_saves_its_term_for_an_announced_handover(obstacle, may_contend) -> None:
    """The clocks of a bare majority are enough."""
    node = Driver(replace(IDENTITY, priority=0 if obstacle == "observer" else 1))
    for name in "xy":
        node.answer(name, held(), configuration=FOREIGN if obstacle == "another configuration" else None)
    if obstacle == "paused":
        node.handle(PAUSED)
    assert node.elector.may_contend(0) is may_contend
    assert node.handle(HandoverAnnounced()) == [SaveTerm(WALL_MS, urgent=True)] * may_contend


def test_max_term_is_saved_early_and_claimed() -> None:
    """It is the last term that Lua represents exactly."""
    node = Driver(highest_term=MAX_TERM - 1)
    node.answer_all(held())
    assert node.handle(HandoverAnnounced()) == [SaveTerm(MAX_TERM, urgent=True)]
    for name in "xy":
        node.notice(name, released(2))
    assert node.operations(TakeLease)[0].holder.term == MAX_TERM


def test_node_that_is_paused_while_saving_its_term_sends_no_take_and_ends_no_leadership() -> None:
    """Every condition is checked again after the write."""
    node = Driver()
    node.term_disk = Disk.HANGS
    node.answer_all(released(), "x", "y")
    node.handle(PAUSED)
    node.handle(TermSaved(WALL_MS))
    assert (node.calls(TakeLease), node.did(LeadershipEnded), node.settled()) == ([], [], True)


def test_timeout_of_an_earlier_observation_does_not_count_against_a_claim() -> None:
    """The take on that server is still in flight."""
    node = Driver()
    node.wait(HEARTBEAT_MS)
    node.claim()
    node.miss(node.calls(ObserveLease, "x")[0])
    assert node.did(LeaseClaimFailed) == []


def test_backoff_grows_with_each_failed_claim_and_is_reset_by_a_win() -> None:
    """It is random, up to 10 ms after the first failure and up to twice as long after each further one."""
    node = Driver()

    def fail_claim() -> None:
        takes = len(node.calls(TakeLease))
        node.answer(node.calls(TakeLease, "x")[-1], released(takes), LeaseVerdict.CHANGED)
        while len(node.calls(TakeLease)) == takes:
            assert node.now_ms < LEASE_MS, "the node does not claim again"
            node.wait(1)

    def backoffs_ms() -> list[float]:
        return [later.sent_ms - first.sent_ms for first, later in pairwise(node.calls(TakeLease, "x"))]

    node.claim()
    for _ in range(7):
        fail_claim()
    assert max(backoffs_ms()) > 40
    node.grant("x")
    node.grant("y")
    holder = node.elector.tenure.holder
    node.handle(StepDownRequested("asked", cooldown=False))
    for name in "xy":
        node.answer(node.calls(ReleaseLease, name)[-1], released(50, holder))
    fail_claim()
    assert backoffs_ms()[-1] <= 11


# Resumption (rule R5).


def test_resumption_starts_as_soon_as_the_holder_file_is_written() -> None:
    """Server z has not replied yet, so there is nothing to resume there."""
    node = restarted(Disk.HANGS)
    node.answer_all(held(5, OLD), "x", "y")
    effects = node.handle(LeaseHolderSaved((OLD, replace(OLD, incarnation="a-1"))))
    assert [(effect.instance, type(effect.call.operation)) for effect in effects] == [
        ("x", ResumeLease),
        ("y", ResumeLease),
    ]


def test_resumption_survives_timeouts() -> None:
    """Unlike a claim, it is retried for a whole lease, since nobody else can lead meanwhile."""
    node = restarted()
    node.answer_all(held(5, OLD), "x", "y")
    for name in "xy":
        node.miss(name)
    assert (node.elector.is_resuming, node.did(LeaseClaimFailed)) == (True, [])


@pytest.mark.parametrize(("delay_ms", "wins"), [(VALIDITY_MS - 1, True), (VALIDITY_MS, False)])
def test_majority_of_expired_grants_resumes_nothing(delay_ms: int, *, wins: bool) -> None:
    """A grant counts from its request (R3). The leadership is not even announced."""
    node = restarted()
    node.answer_all(held(5, OLD), "x", "y")
    first_requests = node.calls(ResumeLease)
    node.wait(delay_ms)
    for request in first_requests:
        node.grant(request)
    assert bool(node.did(LeadershipGained)) is wins


@pytest.mark.parametrize(
    ("refused_ms", "released_ms"), [(100, VALIDITY_MS), (VALIDITY_MS, VALIDITY_MS), (LEASE_MS, LEASE_MS)]
)
def test_failed_resumption_is_reported_once_and_released_at_the_old_deadline(refused_ms, released_ms) -> None:
    """Jobs of the previous process may run until then (R4). Without replies, it fails after a lease."""
    node = restarted()
    node.wait(refused_ms)
    node.answer_all(fresh(), "x", "y")
    node.wait_until(LEASE_MS)
    assert len(node.did(LeaseClaimFailed)) == 1
    assert {request.sent_ms for request in node.calls(ReleaseLease)} == {released_ms}


# Releases (rule R4).


@pytest.mark.parametrize("event", [EligibilityChanged(allowed=True, reason=""), LeaderJobsEnded(WALL_MS)])
def test_leader_keeps_leading_after_an_event_that_asks_for_no_handover(event) -> None:
    """The end of its jobs matters only once it has told them to stop."""
    node = Driver()
    assert node.lead().term == WALL_MS
    assert (node.handle(event), node.leads()) == ([], True)


def test_release_waits_for_the_write_that_erases_the_holder() -> None:
    """The earlier write, which lists the holder, completes first."""
    node = Driver(holder_disk=Disk.HANGS)
    holder = node.lead()
    node.handle(StepDownRequested("asked"))
    node.handle(LeaseHolderSaved((holder,)))
    assert node.calls(ReleaseLease) == []
    node.handle(LeaseHolderSaved(()))
    assert len(node.calls(ReleaseLease)) == 2


def test_failed_write_during_a_handover_does_not_make_the_holder_count_as_erased() -> None:
    """That write precedes `on_lost`. The file still lists the holder, so a restart could resume it."""
    node = Driver()
    holder = node.lead()
    node.jobs_end_at_once, node.holder_disk = False, Disk.FAILS
    for event in (StepDownRequested("asked"), LeaseHolderSaveFailed(), LeaderJobsEnded(holder.term)):
        node.handle(event)
    assert node.calls(ReleaseLease) == []


def test_notification_of_a_given_up_lease_triggers_one_release_at_a_time() -> None:
    """A delayed renewal was executed after the release had timed out."""
    node = Driver()
    holder = node.lead()
    node.handle(PAUSED)
    node.miss("x")
    for sequence in (8, 9):
        node.notice("x", held(sequence, holder))
    assert len(node.calls(ReleaseLease, "x")) == 2


def test_lease_of_another_node_with_the_same_incarnation_is_not_released() -> None:
    """A virtual machine may have been cloned while its agent was running."""
    node = Driver()
    node.answer_all(held(holder=replace(OTHER, incarnation=IDENTITY.incarnation)))
    assert node.calls(ReleaseLease) == []
