"""Whether a hand-over for a service would cost scheduled runs."""

from collections.abc import Mapping

from leader.base.immutable import immutable
from leader.election.rules.events import CandidateNode
from leader.model.cron_readiness import CronReadiness, CronReadinessReport
from leader.model.node_cron import NodeCronSnapshot


def _doubt(readiness: CronReadiness) -> tuple[int, bool]:
    return readiness.severity, readiness is CronReadiness.UNKNOWN


@immutable
class LeaderCron:
    """The leader's scheduled work in one election."""

    election: str
    node: str
    readiness: CronReadiness
    external_jobs: Mapping[str, tuple[str, ...]]
    """For each recurring job outside the leader's crontabs, the other nodes that call it too."""
    inventories: Mapping[str, NodeCronSnapshot]

    def is_covered_by(self, other: CandidateNode) -> bool:
        """Return whether another node's cron is no worse, and that node calls every job of the leader."""
        report = other.policy_report
        readiness = report.state if isinstance(report, CronReadinessReport) else CronReadiness.UNKNOWN
        if _doubt(readiness) > _doubt(self.readiness):
            return False
        if not all(other.node in callers for callers in self.external_jobs.values()):
            return False
        # The readiness shows no missing line, and with `follow_cron = false` it shows nothing.
        return self._scheduled_jobs(self.node) <= self._scheduled_jobs(other.node)

    def _scheduled_jobs(self, node: str) -> set[tuple[str, str]]:
        cron = self.inventories.get(node)
        if cron is None or cron.status.cron_running is False:
            return set()
        return {(line.job, line.schedule.text) for line in cron.lines(self.election)}
