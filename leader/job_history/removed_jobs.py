"""The cluster's memory of which jobs have left all crontabs.

Only complete scans of all nodes show that a job is gone. Without this memory, a removed job would return,
with its last failure, whenever one node starts, rescans or has an unreadable file.
"""

from collections.abc import Container, Iterable

from leader.base.capacity import MAX_JOBS
from leader.claims.runs import JobKey
from leader.job_history.history import JobHistory
from leader.job_history.records import record_key
from leader.records.model import ReplicatedTableSchema
from leader.records.table import ReplicatedRecordTable

REMOVAL_SCHEMA: ReplicatedTableSchema[bool] = ReplicatedTableSchema(
    "removed-jobs", MAX_JOBS, 100, bool, bool, is_pinned=bool
)
"""The value is False after the job's line has returned."""


class RemovedJobs:
    """The set of jobs that were in no crontab when all crontabs were last known."""

    def __init__(self, table: ReplicatedRecordTable[bool]) -> None:
        self._table = table

    def __contains__(self, key: object) -> bool:
        """Return whether the job with this key is remembered as removed."""
        return isinstance(key, tuple) and self._table.get(record_key(key), False)

    def update(
        self, histories: Iterable[JobHistory], scheduled: Container[JobKey], *, are_inventories_known: bool
    ) -> None:
        """Remember the jobs that have left all crontabs, and forget those that are `scheduled` again."""
        for history in histories:
            if history.key in scheduled:
                if history.key in self:
                    self._table.put(record_key(history.key), value=False)
            elif are_inventories_known and history.was_in_crontab:
                self._table.put(record_key(history.key), value=True)
