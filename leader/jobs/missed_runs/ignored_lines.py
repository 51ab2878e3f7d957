"""The lines that still count as due while cron ignores their file.

Only the schedule check sees them among a node's lines. Anywhere else, they would make the node cron-ready,
or let a run start late.
"""

from dataclasses import replace

from leader.base.steps import Steps
from leader.jobs.missed_runs.line_history import LineHistory, line_fingerprint
from leader.model.cluster_state import ClusterState
from leader.model.inventory import CrontabInventory, GuardedCrontabLine


def with_ignored_lines(state: ClusterState, election: str, history: LineHistory) -> Steps[ClusterState]:
    """Return the state as if cron still ran the lines that it ran before it ignored their files."""
    nodes, shared = dict(state.inventories), dict[tuple[int, ...], CrontabInventory]()
    for name, node in state.inventories.items():
        if node.inventory is None or not (node.inventory.ignored_lines or node.interrupted_lines):
            continue
        dates = {line.key: installed_ms for line, installed_ms in node.interrupted_lines.items()}
        # A job that has vanished from a follower's file may have been removed on purpose.
        ignored = node.stopped_lines if name == state.leader_of(election) else node.inventory.ignored_lines
        lines = tuple(line for line in ignored if line.key in dates or _was_scheduled(state, history, line))
        # The check visits an inventory only once if several nodes share the object.
        inventory = shared.setdefault(
            (id(node.inventory), *map(id, lines)), replace(node.inventory, lines=node.inventory.lines + lines)
        )
        nodes[name] = replace(node, inventory=inventory, installed_ms={**node.installed_ms, **dates})
        yield
    return replace(state, inventories=nodes)


def _was_scheduled(state: ClusterState, history: LineHistory, line: GuardedCrontabLine) -> bool:
    """Return whether the cluster remembers a line or its job. A restarted agent has no dates."""
    job = state.jobs.get(line.job_key)
    return (job is not None and job.was_in_crontab) or line_fingerprint(line) in history.lines
