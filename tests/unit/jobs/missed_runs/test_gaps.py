"""The time in which a leader's cron was broken counts as time without a leader."""

from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.jobs.missed_runs.gap_observer import GapObserver
from leader.jobs.missed_runs.gaps import LastKnownLeader, LeaderCronOutageTracker, LeaderlessPeriod
from leader.model.cron_readiness import CronReadiness, CronReadinessReport
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot
from leader.model.schedule import Schedule
from tests.unit.agent.offline_agent import offline_agent, register_node_b

NEVER = 1000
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
    assert outage_starts_s(states_of_a, unfit_known_s=315) == starts_s


@pytest.mark.parametrize(
    ("states_of_a", "unfit_known_s", "starts_s"),
    [
        pytest.param({316: "no-daemon"}, 322, [302], id="cause of the hand-over arrives after the fault"),
        pytest.param({316: "no-daemon", 319: "ready"}, 322, [302], id="repaired before the cause arrives"),
        pytest.param({310: "no-daemon", 315: "ready"}, 315, [296], id="repaired at the hand-over"),
        pytest.param({310: "no-daemon"}, NEVER, [296], id="fault before a planned hand-over"),
        pytest.param({316: "no-daemon"}, NEVER, [], id="cron stopped after a planned hand-over"),
    ],
)
def test_leader_cron_outage_is_dated_by_first_observation(states_of_a, unfit_known_s, starts_s):
    """A fault that is first seen after the change counts only if the node stepped down as unfit."""
    assert outage_starts_s(states_of_a, unfit_known_s) == starts_s


def outage_starts_s(states_of_a: dict[int, str], unfit_known_s: int) -> list[float]:
    """Observe every second, and return the start of each reported outage."""
    tracker, periods = LeaderCronOutageTracker("default", 10_000), []
    states = dict.fromkeys("abc", CronReadiness.READY)
    for now_s in range(20, 400):
        if change := {20: "ca", 315: "ab"}.get(now_s):
            tracker.on_leader_change(LeaderlessPeriod(now_s * 1000, now_s * 1000, *change, term=now_s))
        states["a"] = CronReadiness(states_of_a.get(now_s, states["a"]))
        leader, unfit = "a" if now_s < 315 else "b", {"a"} if now_s >= unfit_known_s else set()
        if period := tracker.observe(OWN, leader, states.get, unfit.__contains__, now_s * 1000):
            periods.append(period)
    assert {period.until_ms for period in periods} <= {315_000}
    return [period.since_ms / 1000 for period in periods]


async def test_successor_extends_the_gap_by_the_cron_fault_that_the_leader_published(tmp_path):
    """The leader's lease was valid meanwhile, so only its entry shows that no job could start."""
    with offline_agent(tmp_path) as agent:
        leaders = {"default": LastKnownLeader(1, "b", clock.wall_ms())}
        cron = SimpleNamespace(current=OWN)
        observer = GapObserver(agent.config, agent.driver, cron, agent.registry, leaders)
        register_node_b(agent, readiness={"default": CronReadinessReport(CronReadiness.NO_DAEMON)})
        observer.observe()
        gained = {"event": "gained", "election": "default", "term": 2, "resumed": False}
        observer.on_event(gained, is_reloaded=False)
        observer.observe()
    assert [period.cron_fault for _, period in observer.pending] == [CronReadiness.NO_DAEMON]
