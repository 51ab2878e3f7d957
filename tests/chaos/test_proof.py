"""A chaos run reports the scenarios that it did not cover."""

from dataclasses import replace

import pytest

from tests.chaos.history import CHANGED, History
from tests.chaos.history_examples import fault_interval, valid_history, with_later_run, yes
from tests.chaos.proof import changes_of_leader, coverage_gaps


def complete_history() -> History:
    """Build a valid history that also has an alerted failure."""
    history = valid_history()
    with_later_run("failed", (70, "other"))(history)
    return history


def test_complete_run_has_no_coverage_gaps() -> None:
    """Every fault kind ran, the leader changed, a tick was guaranteed, and a failure was alerted."""
    assert list(coverage_gaps(complete_history(), {"agent killed"})) == []
    assert changes_of_leader(complete_history()) == 2


@pytest.mark.parametrize(
    ("history", "kinds", "sentence"),
    [
        (complete_history(), {"agent killed", "jitter", "cut off"}, "never ran: cut off, jitter"),
        (
            replace(complete_history(), faults=[fault_interval(CHANGED, 110, 900, "agent:a")]),
            {CHANGED},
            "no change of the quorum came to its end",
        ),
        (
            replace(complete_history(), ticks=complete_history().ticks[1:]),
            {"agent killed"},
            "no tick was promised to start exactly once",
        ),
        (valid_history(), {"agent killed"}, "no lost or failed run was alerted"),
        (
            replace(complete_history(), answers=[yes("c", 3, 4100), yes("c", 4, 5100)]),
            {"agent killed"},
            "the leadership never passed from one node to another",
        ),
    ],
)
def test_missing_scenario_is_reported_as_coverage_gap(
    history: History, kinds: set[str], sentence: str
) -> None:
    """A gap fails a long run, which would otherwise prove too little."""
    assert list(coverage_gaps(history, kinds)) == [sentence]
