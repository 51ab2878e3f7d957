"""The short names of the cluster's jobs, computed again only when its jobs or crontabs have changed."""

from leader.jobs.history.removed_jobs import RemovedJobs
from leader.jobs.history.store import JobHistoryStore
from leader.model.job_names import JobNames, name_jobs
from leader.model.view import ClusterView


class JobNameCache:
    """Names the jobs that `leader jobs` can list."""

    def __init__(self, cluster: ClusterView, history: JobHistoryStore, removed: RemovedJobs) -> None:
        self._cluster = cluster
        self._history = history
        self._removed = removed
        self._inputs: object = None
        self._names = JobNames()
        self._line_groups: object = None
        """Keeps the lines alive, so that no other object can get one of the IDs in `_inputs`."""

    def current(self) -> JobNames:
        """Return the names for the present crontabs and histories."""
        groups = {
            id(lines): lines
            for node in self._cluster.inventories().values()
            if node.inventory
            for lines in (node.inventory.listed_lines, node.vanished_lines)
        }
        keys = self._history.jobs()
        inputs = groups.keys(), set(keys), self._removed.changes
        if inputs != self._inputs:
            self._names = name_jobs(
                (line for lines in groups.values() for line in lines),
                (job for job, _ in keys),
                (key[0] for key in keys if self._removed.had_generated_name(key)),
            )
            self._inputs, self._line_groups = inputs, groups
        return self._names
