"""Many runs are fetched rarely, unless messages may have been lost."""

import pytest

from leader.agent.run_refresh import RunCacheRefreshSchedule
from leader.clock import SECOND_NS
from leader.protocol.quorum import JointQuorum

SERVERS = ("a", "b", "c")


@pytest.mark.parametrize(
    ("run_count", "outages", "expected"),
    [
        (300, {}, list(range(0, 1000, 60))),
        (5000, {}, [0, 900]),
        (5000, {130: ("a", "b")}, [0, 180]),
        (5000, {120: ("a", "b")}, [0, 120, 180]),
        (5000, {0: ("a",)}, [0, 10, 910]),
    ],
)
def test_fetch_times(run_count: int, outages: dict[int, tuple[str, ...]], expected: list[int]) -> None:
    """`outages` has the remaining servers by second. Records are synced every minute in any case."""
    schedule, fetches, synced_s = RunCacheRefreshSchedule(JointQuorum((SERVERS,))), [], 0
    for second in range(0, 1000, 10):
        now, responding = second * SECOND_NS, outages.get(second, SERVERS)
        due = schedule.poll(now, responding, frozenset())
        synced_s = second if due.records else synced_s
        assert second - synced_s < 60
        if due.runs:
            fetches.append(second)
            schedule.on_refreshed(now, responding, frozenset(), run_count)
    assert fetches == expected
