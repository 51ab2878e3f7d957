"""The arithmetic of majorities: needed votes, deadlines, medians, and the joint quorums of a change."""

from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leader.protocol.calls import QuorumCompatibilityKey
from leader.protocol.events import NS_PER_MS
from leader.protocol.quorum import (
    JointQuorum,
    LeaseGrant,
    deadline,
    lower_median,
    majority,
    nth_earliest,
    validity_ns,
    votes,
)

LEASE_MS = 1000
NAMES = st.sampled_from(["v", "w", "x", "y", "z"])
GRANTS = st.dictionaries(
    NAMES,
    st.builds(LeaseGrant, st.sampled_from(["1", "2", "3", "4", "5"]), st.integers(0, 10**12)),
    max_size=5,
)
NEEDED = st.integers(1, 3)


@given(st.integers(1, 101))
def test_two_majorities_always_share_an_instance(instances: int) -> None:
    """Which is what the whole protocol stands on."""
    assert 2 * majority(instances) > instances
    assert 2 * (majority(instances) - 1) <= instances


def test_a_grant_is_sure_for_nine_tenths_of_the_lease() -> None:
    """The rest pays for clocks that run at different rates."""
    assert validity_ns(10_000) == 9_000 * NS_PER_MS


@given(GRANTS)
def test_each_process_and_each_name_has_one_vote_at_most(grants: dict[str, LeaseGrant]) -> None:
    """However the grants are spread over names and processes."""
    counted = votes(grants)
    assert len(counted) == len({grant.server for grant in grants.values()})
    assert counted == sorted(counted, reverse=True)


@given(GRANTS, NEEDED)
def test_the_deadline_is_never_later_than_the_q_th_newest_sending_allows(
    grants: dict[str, LeaseGrant], needed: int
) -> None:
    """At least Q processes granted a request that was sent no earlier than 0.9 lease before it."""
    moment = deadline(grants, needed, LEASE_MS)
    if moment is None:
        assert len({grant.server for grant in grants.values()}) < needed
        return
    good = {grant.server for grant in grants.values() if grant.sent_at >= moment - validity_ns(LEASE_MS)}
    better = {grant.server for grant in grants.values() if grant.sent_at > moment - validity_ns(LEASE_MS)}
    assert len(good) >= needed > len(better)


@given(GRANTS, NEEDED, st.integers(0, 10**12), st.sampled_from(["1", "2", "9"]))
def test_one_more_name_never_brings_the_deadline_forward(
    grants: dict[str, LeaseGrant], needed: int, sent_at: int, process: str
) -> None:
    """A further grant, however old and of whatever process, takes nothing away."""
    before = deadline(grants, needed, LEASE_MS)
    after = deadline({**grants, "one more": LeaseGrant(process, sent_at)}, needed, LEASE_MS)
    assert before is None or (after is not None and after >= before)


@given(GRANTS, NEEDED, st.integers(0, 10**12))
def test_a_newer_grant_of_the_same_process_never_brings_the_deadline_forward(
    grants: dict[str, LeaseGrant], needed: int, later: int
) -> None:
    """A renewal can only help."""
    before = deadline(grants, needed, LEASE_MS)
    for name, grant in list(grants.items()):
        renewed = {**grants, name: LeaseGrant(grant.server, grant.sent_at + later)}
        after = deadline(renewed, needed, LEASE_MS)
        assert before is None or (after is not None and after >= before)


@given(st.lists(st.tuples(st.sampled_from("12345"), st.integers(0, 1000)), max_size=8), NEEDED)
def test_the_nth_earliest_waits_for_every_record_of_a_process(
    moments: list[tuple[str, int]], needed: int
) -> None:
    """So many processes are ready then with all that they show, and one fewer a moment before."""
    moment = nth_earliest(moments, needed)
    processes = {process for process, _ in moments}
    if moment is None:
        assert len(processes) < needed
        return
    ready = {p for p in processes if all(at <= moment for q, at in moments if q == p)}
    earlier = {p for p in processes if all(at < moment for q, at in moments if q == p)}
    assert len(ready) >= needed > len(earlier)


@given(st.lists(st.integers(0, 10**13), min_size=1, max_size=9))
def test_the_lower_median_has_no_more_below_it_than_above(values: list[int]) -> None:
    """It is one of the values, and at most half of them are below."""
    median = lower_median(values)
    assert median in values
    assert 2 * sum(value < median for value in values) < len(values)
    assert 2 * sum(value > median for value in values) <= len(values)


def test_the_lower_median_of_nothing_is_0() -> None:
    """An agent that has heard of nobody has no clock to go by."""
    assert lower_median([]) == 0


LIST = st.lists(st.sampled_from("stuvwxyz"), min_size=1, max_size=5, unique=True).map(tuple)


def subsets(names: tuple[str, ...]) -> list[tuple[str, ...]]:
    """Every choice of them."""
    return [chosen for size in range(len(names) + 1) for chosen in combinations(names, size)]


def agreeing(voters: JointQuorum) -> list[set[str]]:
    """Every set of instances that is a quorum, each its own process."""
    choices = subsets(voters.instances)
    return [set(names) for names in choices if voters.has_majority({name: f"of {name}" for name in names})]


@given(LIST, LIST)
def test_the_quorums_of_two_neighbouring_steps_share_an_instance(
    before: tuple[str, ...], after: tuple[str, ...]
) -> None:
    """Whatever the two lists have in common: which is all that a change stands on."""
    joint = agreeing(JointQuorum((after, before)))
    for alone in (before, after):
        assert all(one & other for one in joint for other in agreeing(JointQuorum((alone,))))
    assert all(one & other for one, other in combinations(joint, 2))


@given(LIST, LIST, st.data())
def test_a_joint_deadline_is_the_earlier_one_and_a_joint_opening_the_later(
    before: tuple[str, ...], after: tuple[str, ...], data: st.DataObject
) -> None:
    """None where one list has too few."""
    voters = JointQuorum((after, before))
    moments = data.draw(st.dictionaries(st.sampled_from(voters.instances), st.integers(0, 10**9)))
    grants = {name: LeaseGrant(f"of {name}", at) for name, at in moments.items()}
    openings = {name: (f"of {name}", at) for name, at in moments.items()}
    alone = [JointQuorum((names,)) for names in voters.lists]
    ends = [one.deadline(grants, LEASE_MS) for one in alone]
    begins = [one.majority_ready_at(openings) for one in alone]
    joint_end, joint_begin = voters.deadline(grants, LEASE_MS), voters.majority_ready_at(openings)
    assert joint_end == (None if None in ends else min(end for end in ends if end is not None))
    assert joint_begin == (None if None in begins else max(at for at in begins if at is not None))


@given(LIST, LIST, st.data())
def test_what_can_be_spared_is_the_largest_number_that_may_fail_whichever_they_are(
    before: tuple[str, ...], after: tuple[str, ...], data: st.DataObject
) -> None:
    """One more, chosen badly, leaves no majority."""
    voters = JointQuorum((after, before))
    names = set(data.draw(st.lists(st.sampled_from(voters.instances), unique=True)))
    spare = voters.spare_votes(names)

    def survives(failed: tuple[str, ...]) -> bool:
        return voters.has_majority({name: f"of {name}" for name in names - set(failed)})

    assert (spare >= 0) == survives(())
    if spare >= 0:
        losses = subsets(tuple(names))
        assert all(survives(failed) for failed in losses if len(failed) <= spare)
        assert not all(survives(failed) for failed in losses if len(failed) == spare + 1)


SETTLED = QuorumCompatibilityKey(1, "old", 10_000)
BEGUN = QuorumCompatibilityKey(2, "new", 5_000, "old", 10_000)
ENDED = QuorumCompatibilityKey(3, "new", 5_000)


@pytest.mark.parametrize(
    ("one", "other", "beside"),
    [
        (SETTLED, BEGUN, True),
        (BEGUN, ENDED, True),
        (SETTLED, ENDED, False),
        (SETTLED, SETTLED, False),
        (QuorumCompatibilityKey(1, "other", 10_000), BEGUN, False),
        (QuorumCompatibilityKey(1, "old", 9_000), BEGUN, False),
        (QuorumCompatibilityKey(3, "other", 5_000), BEGUN, False),
        (QuorumCompatibilityKey(3, "new", 10_000), BEGUN, False),
        (QuorumCompatibilityKey(3, "old", 10_000), BEGUN, False),
        (QuorumCompatibilityKey(2, "new", 5_000), SETTLED, False),
        (QuorumCompatibilityKey(3, "newer", 5_000, "new", 5_000), BEGUN, False),
    ],
)
def test_only_neighbouring_steps_of_one_change_may_share_a_quorum(
    one: QuorumCompatibilityKey,
    other: QuorumCompatibilityKey,
    beside: bool,  # noqa: FBT001  # as pytest passes it
) -> None:
    """In either order: generation, list and lease must follow each other."""
    assert (one.is_adjacent_to(other), other.is_adjacent_to(one)) == (beside, beside)


def test_while_the_lease_changes_the_shorter_one_is_held_and_the_longer_one_watched() -> None:
    """Whether it grows or shrinks."""
    assert (BEGUN.held_lease_ms, BEGUN.watched_lease_ms) == (5_000, 10_000)
    grows = QuorumCompatibilityKey(2, "new", 20_000, "old", 10_000)
    assert (grows.held_lease_ms, grows.watched_lease_ms) == (10_000, 20_000)
    assert (ENDED.held_lease_ms, ENDED.watched_lease_ms) == (5_000, 5_000)
