"""The cluster as one node sees it: the input of the problem rules. Times are Unix milliseconds."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property

from leader.protocol.cron_readiness import CronFault
from leader.protocol.inventory import GuardedLine, NodeInventory
from leader.protocol.job_history import JobHistory
from leader.protocol.job_status import JobDisable
from leader.protocol.runs import JobKey
from leader.protocol.snapshot import AgentView, IncidentView, LeadershipView


@dataclass(frozen=True)
class ClusterState:
    """One node's knowledge at one time. `view.jobs` is not used."""

    view: AgentView
    now_ms: int
    alive: Collection[str]
    jobs: Mapping[JobKey, JobHistory] = field(default_factory=dict)
    incidents: Sequence[IncidentView] = ()
    leaderships: Callable[[], Sequence[LeadershipView]] = tuple
    """The past leaderships, newest first. They are costly to list and rarely needed."""
    inventories: Mapping[str, NodeInventory] = field(default_factory=dict)
    """Those of all registered nodes, alive or not."""
    disables: Mapping[JobKey, JobDisable] = field(default_factory=dict)
    cron_faults: Sequence[CronFault] = ()
    storage_problem: str = ""
    limit_warning: str = ""
    outdated_nodes: Collection[str] = ()
    """The nodes of a release without the problem list."""
    notifiers: Collection[str] = ()
    """The nodes that have `on_trouble` commands."""
    is_synced: bool = True
    """Whether the shared records have been read from a majority since the agent started."""

    @cached_property
    def live_inventories(self) -> list[NodeInventory]:
        """The inventories of the live nodes, by name."""
        return [self.inventories[name] for name in sorted(self.inventories) if name in self.alive]

    @cached_property
    def are_inventories_known(self) -> bool:
        """Whether no guarded line can be missing on any node."""
        return all(node.is_known for node in self.inventories.values())

    @cached_property
    def lines(self) -> Mapping[JobKey, GuardedLine]:
        """One crontab line of each job, preferably from a live node."""
        nodes = sorted(self.inventories.values(), key=lambda node: node.node in self.alive)
        distinct = {id(node.inventory): node for node in nodes}.values()
        return {(line.job, line.election): line for node in distinct for line in reversed(node.lines())}

    def is_removed(self, job: JobHistory) -> bool:
        """Return whether a job has left every crontab, or was never in one and has expired."""
        if job.key in self.lines:
            return False
        return self.are_inventories_known if job.was_in_crontab else job.is_expired(self.now_ms)

    def candidates(self, election: str) -> list[NodeInventory]:
        """Return the inventories of the live nodes that may lead an election."""
        names = {node.name for node in self.view.nodes if node.priority.get(election)}
        return [node for node in self.live_inventories if node.node in names]

    def leader_of(self, election: str) -> str:
        """Return an election's leader, or an empty string."""
        return next((entry.leader for entry in self.view.elections if entry.election == election), "")

    def leadership_at(self, election: str, at_ms: int) -> LeadershipView | None:
        """Return the leadership of that time, if this node has recorded one."""
        for entry in self.leaderships():
            if entry.election == election and parse_utc(entry.began) <= at_ms:
                return entry if not entry.ended or at_ms <= parse_utc(entry.ended) else None
        return None


def parse_utc(text: str) -> int:
    """Convert an ISO 8601 time to Unix milliseconds."""
    return int(datetime.fromisoformat(text).timestamp()) * 1000
