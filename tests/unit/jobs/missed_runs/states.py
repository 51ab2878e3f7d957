"""Small cluster states around the time at which the job `pay` is due: 02:00."""

from dataclasses import replace

from leader.base.clock import utc_iso
from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.base.snapshot import LeadershipPeriodView
from leader.model.cluster_state import ClusterState
from leader.model.gap import DEFAULT_GAP_MS
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.model.schedule import Schedule
from tests.unit.display import examples

DUE_MS = 20_000 * DAY_MS + 2 * HOUR_MS
LONG_AGO_MS = DUE_MS - 10 * DAY_MS
PAY = GuardedCrontabLine("pay", schedule=Schedule("0 2 * * *", 1 << 0, 1 << 2))
MOVED = replace(PAY, schedule=Schedule("5 2 * * *", 1 << 5, 1 << 2))
OTHER = GuardedCrontabLine("other", schedule=Schedule("0 12 * * *", 1 << 0, 1 << 12))


def at(minutes: float) -> int:
    """Return the time that many minutes after 02:00."""
    return DUE_MS + round(minutes * MINUTE_MS)


def node(name: str, *lines: GuardedCrontabLine, changed_ms: int = LONG_AGO_MS, **status) -> NodeCronSnapshot:
    """Return a node that has had these lines since `changed_ms`."""
    return NodeCronSnapshot(name, NodeCronStatus("digest", changed_ms, **status), CrontabInventory(lines))


def history(*minutes: float, key=PAY.job_key, **fields) -> dict:
    """Return the `jobs` of a state in which node a has run one cron job at these times."""
    runs = (JobHistoryEntry(f"run-{each}", "done", "a", 1, at(each), at(each)) for each in minutes)
    fields = {"gap_ms": DEFAULT_GAP_MS, "in_crontab": True} | fields
    return {key: JobHistory(key, tuple(run._replace(**fields) for run in runs))}


def state_at(minutes: float, *nodes: NodeCronSnapshot, seen_by="a", dead="", **fields) -> ClusterState:
    """Return the state of these candidates. Node a has led since long ago."""
    view = replace(
        examples.CLUSTER,
        node=seen_by,
        tolerates=0,
        elections=(replace(examples.DEFAULT, leader="a"),),
        nodes=tuple(
            examples.node(each.node, "holder" if each.node == "a" else "candidate") for each in nodes
        ),
    )
    leadership = LeadershipPeriodView("default", 1, "a", utc_iso(LONG_AGO_MS), "", 0, "", "", None)
    inventories = {each.node: each for each in nodes}
    fields = {"leaderships": lambda: [leadership], "inventories": inventories} | fields
    return ClusterState(view, at(minutes), inventories.keys() - set(dead), **fields)


class Recorder:
    """The job history and the listener of a checker."""

    def __init__(self) -> None:
        self.recorded, self.announced, self.written = [], [], []

    def record_missed(self, key, due_ms, node_name) -> None:
        self.recorded.append((key[0], due_ms, node_name))

    def on_missed(self, key, due_ms) -> None:
        self.announced.append((key[0], due_ms))

    def write_due(self) -> None:
        self.written.append(len(self.recorded))
