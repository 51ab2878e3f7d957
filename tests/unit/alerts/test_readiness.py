"""The stages through which a node passes after a start or an outage."""

from dataclasses import replace

import pytest

from leader.alerts.readiness import Readiness, ReadinessTracker
from leader.base.durations import HOUR_MS, SECOND_MS
from tests.simulation.alert_cluster import AlertCluster, CronEntry


def stages(uptime_ms: int, *, after_outage: bool = False, is_replica: bool = False) -> list[Readiness]:
    """Return a new agent's stages at checks 0, 15 and 60 seconds after it has connected."""
    cluster, tracker, result = AlertCluster([CronEntry("sync", 5)]), ReadinessTracker(), []
    connected = replace(cluster.state("a"), is_replica=is_replica)
    cluster.has_majority = not after_outage
    tracker.update(replace(cluster.state("a"), is_synced=False), uptime_ms - SECOND_MS)
    assert tracker.stage is Readiness.OFFLINE
    for seconds in (0, 15, 60):
        tracker.update(connected, uptime_ms + seconds * SECOND_MS)
        result.append(tracker.stage)
    return result


@pytest.mark.parametrize(("uptime_ms", "is_replica"), [(HOUR_MS, False), (SECOND_MS, True)])
def test_agent_that_joins_a_working_cluster_is_informed_before_it_settles(uptime_ms, is_replica):
    """A replica's short uptime is no sign of a boot."""
    expected = [Readiness.CONNECTED, Readiness.INFORMED, Readiness.SETTLED]
    assert stages(uptime_ms, is_replica=is_replica) == expected


@pytest.mark.parametrize(("uptime_ms", "after_outage"), [(HOUR_MS, True), (SECOND_MS, False)])
def test_agent_is_not_informed_until_it_settles_after_an_outage_or_a_boot(uptime_ms, after_outage):
    """Other nodes may still be returning with runs that the servers have lost."""
    expected = [Readiness.CONNECTED, Readiness.MAY_SEND, Readiness.SETTLED]
    assert stages(uptime_ms, after_outage=after_outage) == expected
