"""The exhaustive search finds no invariant violation in the protocol, and finds one in each mutant."""

from collections.abc import Callable

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.election.rules import quorum
from leader.election.rules.calls import LeaseState
from leader.election.rules.election_state import ElectionStateTracker
from leader.election.rules.events import Instant
from leader.election.rules.instance_tracker import ServerLeaseTracker
from tests.simulation.exhaustive import StateSearch
from tests.simulation.small_state import FaultBudget
from tests.simulation.small_world import begin_led

pytestmark = pytest.mark.stage("model")

MAX_STATES = 1500


@pytest.mark.parametrize(
    "budget",
    [
        FaultBudget(faults=1, restarts=0, crashes=0, hand_overs=0),
        FaultBudget(faults=0, restarts=1, crashes=0, hand_overs=0),
    ],
    ids=["a late or lost message, or a pause", "a restart of an instance"],
)
def test_full_search_with_one_fault_finds_no_violation(
    budget: FaultBudget, figures: Callable[[str], None]
) -> None:
    """Every reachable state is visited."""
    result = StateSearch(begin_led(budget)).run()
    figures(str(result))
    assert result.broken is None, result.broken
    assert result.complete == 1, str(result)
    assert result.states > 1000


@pytest.mark.parametrize(
    "budget",
    [
        FaultBudget(faults=0, restarts=0, crashes=1, hand_overs=0),
        FaultBudget(faults=0, restarts=0, crashes=0, hand_overs=1),
        FaultBudget(faults=2, restarts=1, crashes=1, hand_overs=1),
    ],
    ids=["a crash and its resume", "a hand-over", "everything"],
)
def test_bounded_search_finds_no_violation(budget: FaultBudget, figures: Callable[[str], None]) -> None:
    """States with the fewest faults are visited first. `make soak` searches further."""
    result = StateSearch(begin_led(budget)).run(states=MAX_STATES)
    figures(str(result))
    assert result.broken is None, result.broken
    assert result.states >= MAX_STATES


def watch_too_short(tracker: ServerLeaseTracker, lease_ms: int) -> Instant | None:
    """Mutant of rule R1: two thirds of a lease are enough."""
    return None if tracker.record is None else tracker.unchanged_since + lease_ms * MILLISECOND_NS * 2 // 3


def fresh_as_released(tracker: ServerLeaseTracker, lease_ms: int) -> Instant | None:
    """Mutant of rule R1: a fresh record is taken without waiting for a lease."""
    if tracker.record is None:
        return None
    watch_ns = 0 if tracker.record.state is not LeaseState.HELD else lease_ms * MILLISECOND_NS
    return tracker.unchanged_since + watch_ns


def half_as_majority(instances: int) -> int:
    """Mutant of rule R2: half of the instances are enough."""
    return instances // 2


MUTANTS: dict[str, tuple[object, str, object, FaultBudget]] = {
    "watch too short": (ServerLeaseTracker, "takeable_at", watch_too_short, FaultBudget(2, 0, 0, 0)),
    "fresh as released": (ServerLeaseTracker, "takeable_at", fresh_as_released, FaultBudget(0, 2, 0, 0)),
    "half as majority": (quorum, "majority", half_as_majority, FaultBudget(0, 1, 0, 0)),
}


@pytest.mark.stage("mutants")
@pytest.mark.parametrize("name", MUTANTS)
def test_search_finds_two_leaders_in_each_mutant(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """This shows that the search can fail."""
    place, attribute, mutant, budget = MUTANTS[name]
    monkeypatch.setattr(place, attribute, mutant)
    # A leader that sees its rival's records stops early, which hides the overlap unless a message is late.
    monkeypatch.setattr(ElectionStateTracker, "is_superseded", lambda _self, _term: False)
    result = StateSearch(begin_led(budget)).run()
    assert result.broken is not None, str(result)
    assert result.broken[0] == "two leaders"
