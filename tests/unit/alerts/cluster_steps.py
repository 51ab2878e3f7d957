"""Example jobs for a simulated cluster, and the steps that the tests of alerts share."""

from leader.alerts.mute_policy import MUTE_KEY, MuteEntry, merge_mutes
from leader.base.durations import MINUTE_MS
from leader.model.mutes import Mute
from tests.simulation.alert_cluster import (
    AlertCluster,
    CronEntry,
)

SYNC, NIGHT = CronEntry("sync", 1), CronEntry("night", daily_at=8)


def sent(cluster: AlertCluster, minutes: int) -> list[str]:
    """Run for a while; return the kind and resolution that each notification reports."""
    cluster.messages.clear()
    cluster.run(minutes)
    parts = (
        (e.reports_problem and e.alert.problem.kind, e.is_final and e.alert.resolution)
        for _, e in cluster.messages
    )
    return [" ".join(filter(None, part)) for part in parts]


def mute(cluster: AlertCluster, minutes: int, job: str = "", *, ahead_ms: int = 0) -> None:
    """Mute from now on, as a node would whose clock is `ahead_ms` ahead."""
    now_ms = cluster.now_ms + ahead_ms
    entry = MuteEntry(Mute(job, now_ms, now_ms + minutes * MINUTE_MS), now_ms)
    cluster.tables.mutes.put(MUTE_KEY, merge_mutes(cluster.tables.mutes.get(MUTE_KEY) or (), [entry]))
