"""A job history in memory, for tests that need neither Redis nor a disk."""

import asyncio
from types import SimpleNamespace

from leader.jobs.history.crontab_jobs import CrontabJobs
from leader.jobs.history.store import JobHistoryStore
from leader.records.table import ReplicatedRecordTable

NO_SAVED_STARTS = SimpleNamespace(requires_saving=lambda _key: False)
"""The start record of a node on which no job catches up."""


class InMemoryRecords:
    """Shared records that are loaded and synced, and whose changes never leave the process."""

    is_first_sync_over = has_synced = True
    table = ReplicatedRecordTable
    replicated = asyncio.Event

    def __init__(self) -> None:
        self.loaded = asyncio.Event()
        self.loaded.set()
        self.load_listeners = []
        self.first_sync_listeners = []

    def has_majority(self) -> bool:
        return True

    def request_sync(self) -> None:
        pass


def no_crontabs() -> CrontabJobs:
    """Return the lines of a cluster without crontabs."""
    return CrontabJobs("a", SimpleNamespace(inventories=dict))


def history_in_memory() -> JobHistoryStore:
    """Return an empty history of a node without crontabs."""
    return JobHistoryStore(InMemoryRecords(), no_crontabs())
