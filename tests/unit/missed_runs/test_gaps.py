"""The time in which a leader's cron was broken counts as time without a leader."""

import pytest

from leader.missed_runs.gaps import LeaderCronOutageTracker, LeaderlessPeriod
from leader.model.cron_readiness import CronReadiness
from leader.model.inventory import CrontabInventory, GuardedCrontabLine, NodeCronSnapshot
from leader.model.schedule import Schedule

ONCE_LINE = GuardedCrontabLine("job", schedule=Schedule("1,5 * * * *", 1 << 1 | 1 << 5))
OWN = NodeCronSnapshot("b", inventory=CrontabInventory((ONCE_LINE,)))


@pytest.mark.parametrize(
    ("states_of_a", "starts_s"),
    [
        pytest.param({310: "no-daemon"}, [296], id="dead cron"),
        pytest.param({322: "silent"}, [62.5], id="hung since the previous once job, and known afterwards"),
        pytest.param({20: "no-lines"}, [20], id="never had the crontab"),
        pytest.param({50: "no-daemon", 55: "ready"}, [], id="restart of cron"),
        pytest.param({50: "no-daemon", 90: "unknown", 95: "no-daemon"}, [36], id="reload"),
        pytest.param({50: "no-daemon", 315: "unknown"}, [36], id="left the cluster"),
        pytest.param({50: "no-lines", 60: "unknown"}, [], id="unknown is no evidence"),
        pytest.param({327: "no-lines"}, [], id="failed as a follower"),
    ],
)
def test_leader_cron_outage_is_reported_once_at_leader_change(states_of_a, starts_s):
    """Node a leads from second 20 to 315. The outage includes the time to detect and publish the fault."""
    tracker, periods = LeaderCronOutageTracker("default", 10_000), []
    states = dict.fromkeys("abc", CronReadiness.READY)
    for now_s in range(20, 400):
        if change := {20: "ca", 315: "ab"}.get(now_s):
            tracker.on_leader_change(LeaderlessPeriod(now_s * 1000, now_s * 1000, *change, term=now_s))
        states["a"] = CronReadiness(states_of_a.get(now_s, states["a"]))
        periods.append(tracker.observe(OWN, "a" if now_s < 315 else "b", states.get, now_s * 1000))
    outages = [(period.since_ms / 1000, period.until_ms / 1000) for period in periods if period]
    assert outages == [(start_s, 315) for start_s in starts_s]
