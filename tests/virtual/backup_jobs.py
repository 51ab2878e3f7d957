"""A backup and a vacuum, for the stories about jobs that wait for each other."""

from tests.virtual.agent_views import TWO_NODES
from tests.virtual.job_helpers import guarded_crontab, programs


def start_backup(cluster, settings="LEADER_LOCK=db LEADER_RERUN=30m", duration_s=3600):
    """Wait until 01:57:55. The backup is running, and the vacuum is about to need its lock."""
    backup, vacuum = programs(cluster, backup=duration_s, vacuum=1)
    crontab = guarded_crontab(backup=(57, settings), vacuum=(58, "LEADER_LOCK=db"))
    cluster.start(crontab, TWO_NODES, launcher=True)
    cluster.wait_until("01:57:55")
    return cluster.leader(), backup, vacuum
