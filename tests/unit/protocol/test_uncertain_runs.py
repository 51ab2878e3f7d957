"""The time in which a leader's cron was broken counts as time without a leader."""

import pytest

from leader.protocol.cron_readiness import CronReadiness
from leader.protocol.uncertain_runs import LeaderCronOutageTracker, LeaderlessPeriod


def outages(node, state, seen_s):
    """Return the outages in seconds if a leads from 20 to 100, b afterwards, and a node shows this state."""
    tracker, periods = LeaderCronOutageTracker(10_000), []
    for now_s in range(20, 200):
        if change := {20: "ca", 100: "ab"}.get(now_s):
            tracker.on_leader_change(LeaderlessPeriod(now_s * 1000, now_s * 1000, *change, term=now_s))
        states = dict.fromkeys("abc", CronReadiness.READY) | ({node: state} if now_s in seen_s else {})
        periods.append(tracker.observe("a" if now_s < 100 else "b", states.get, now_s * 1000))
    return [(period.since_ms // 1000, period.until_ms // 1000) for period in periods if period]


@pytest.mark.parametrize(
    ("node", "state", "seen_s", "expected"),
    [
        pytest.param("a", CronReadiness.NO_DAEMON, range(95, 200), [(81, 100)], id="dead cron"),
        pytest.param("a", CronReadiness.SILENT, range(107, 200), [(82, 100)], id="known afterwards"),
        pytest.param("a", CronReadiness.NO_LINES, range(200), [(20, 100)], id="never had the crontab"),
        pytest.param("a", CronReadiness.NO_DAEMON, range(50, 55), [], id="restart"),
        pytest.param("a", CronReadiness.NO_LINES, range(112, 200), [], id="failed as a follower"),
        pytest.param("a", CronReadiness.UNKNOWN, range(200), [], id="unknown is no evidence"),
        pytest.param("b", CronReadiness.NO_DAEMON, range(50, 200), [], id="another node"),
    ],
)
def test_an_outage_is_reported_once_at_the_change_of_leader(node, state, seen_s, expected):
    """Its start allows for the time to detect and publish the fault."""
    assert outages(node, state, seen_s) == expected
