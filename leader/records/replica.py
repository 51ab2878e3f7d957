"""The state of replicating shared records to one Redis server."""

import asyncio
from dataclasses import dataclass, field

from leader.records.model import SharedRecord, SharedRecordRequest
from leader.redis_client.client import RedisServerClient

MAX_SYNC_FAILURES = 3
"""After this many failures in a row, a server that answers heartbeats counts as failing."""


@dataclass(slots=True)
class ServerReplicationState:
    """The queued requests and sync status for replicating data, such as job histories, to a Redis server."""

    instance: RedisServerClient
    queue: dict[str, SharedRecordRequest] = field(default_factory=dict)
    """The next request for each path. It stays queued until the server has replied."""
    wakeup: asyncio.Event = field(default_factory=asyncio.Event)
    needs_sync: bool = True
    tables_to_sync: set[str] = field(default_factory=set)
    """The tables that must be compared with the server's, even if no full sync is due."""
    paths_to_read: set[str] = field(default_factory=set)
    """Single records to read. They wait for the queue to empty, where they would replace a write."""
    is_syncing: bool = False
    has_synced: bool = False
    has_failed: bool = False
    failed_attempts: int = 0
    error: str = ""
    """Why the last attempt failed, or an empty string if it succeeded."""
    failures_while_responding: int = 0
    """The consecutive failures that no outage of the server explains."""

    def enqueue(self, operation: str, record: SharedRecord) -> None:
        """Queue a read, write or delete of a record on this Redis server.

        Do nothing while the server is down, because all records are synced when it recovers.
        """
        if not self.has_failed:
            self.queue[record.path] = SharedRecordRequest(operation, record)
            self.wakeup.set()

    @property
    def is_current(self) -> bool:
        """Whether this Redis server is in sync: no record is queued, and no sync is due or running."""
        return not (
            self.queue or self.needs_sync or self.tables_to_sync or self.paths_to_read or self.is_syncing
        )

    @property
    def keeps_failing(self) -> bool:
        """Whether the sync fails again and again, although the server answers heartbeats."""
        return self.failures_while_responding >= MAX_SYNC_FAILURES

    def on_synced(self) -> None:
        """Record that the server has caught up."""
        self.has_synced, self.error, self.failures_while_responding = True, "", 0

    def on_failed(self, error: str) -> None:
        """Record a failed attempt. The next one starts with a full sync."""
        self.needs_sync = self.has_failed = True
        self.queue.clear()
        self.failed_attempts += 1
        self.error = error

    def on_retry(self, *, was_down: bool) -> None:
        """Record that the backoff is over. `was_down` means that the server has missed heartbeats too."""
        self.has_failed = False
        if not was_down:
            self.failures_while_responding += 1
        elif not self.keeps_failing:  # only a success ends a known fault, or its alert would flap
            self.failures_while_responding = 0
