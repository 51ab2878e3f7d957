"""The schedule for fetching all runs and syncing the shared records, which repairs lost Pub/Sub messages."""

from collections.abc import Collection
from typing import NamedTuple

from leader.clock import MILLISECOND_NS, MINUTE_NS
from leader.protocol.calls import LeaseRecordVersion
from leader.protocol.events import Instant
from leader.protocol.quorum import JointQuorum

MIN_INTERVAL_NS, MAX_INTERVAL_NS = MINUTE_NS, 15 * MINUTE_NS
INTERVAL_PER_RUN_NS = 200 * MILLISECOND_NS
"""Decoding thousands of runs every minute would cost more than all of an idle agent's other work."""

RecreatedRecords = frozenset[tuple[str, LeaseRecordVersion]]
"""The servers that lost their data, with the version of each recreated lease record."""


class CacheRefreshFlags(NamedTuple):
    """Whether the shared records and the cached job runs are due to be read again from Redis."""

    records: bool
    runs: bool


class RunCacheRefreshSchedule:
    """The schedule for rereading job runs and replicated records, such as job histories, from Redis.

    Both are normally read once a minute. If there are many runs and all servers respond, the runs are read
    less often. A server that does not reply is retried.

    Both are read at once if a server has lost its data. Such a server is recognized by its lease record,
    which had to be recreated and carries a flag that says so for one lease period.
    """

    def __init__(self, voters: JointQuorum) -> None:
        self._voters = voters
        self._servers = frozenset(voters.instances)
        self._handled: RecreatedRecords = frozenset()
        self._records_due_at: Instant = 0
        self._runs_due_at: Instant = 0

    def poll(
        self, now: Instant, responding: Collection[str], recreated: RecreatedRecords
    ) -> CacheRefreshFlags:
        """Return two flags: whether to reread the shared records, and the job runs, from Redis now.

        `recreated` identifies the servers that lost their data; a new loss sets both flags. The caller must
        call `on_refreshed` after fetching the job runs.
        """
        has_lost_data = bool(recreated - self._handled)
        if has_lost_data or not self._servers.issubset(responding):
            self._runs_due_at = now
        is_due = has_lost_data or now >= self._records_due_at
        if is_due:
            self._records_due_at = now + MIN_INTERVAL_NS
        return CacheRefreshFlags(is_due, is_due and now >= self._runs_due_at)

    def on_refreshed(
        self, now: Instant, replied: Collection[str], recreated: RecreatedRecords, run_count: int
    ) -> None:
        """Schedule the next fetch of job runs from Redis after one has finished.

        If the servers in `replied` are not a majority, a retry is due at once. If all servers replied, the
        delay grows with the number of runs (`run_count`), to limit the CPU time spent decoding them.

        `recreated` identifies the servers that lost their data. Once such a server has replied, that loss
        triggers no further fetch.
        """
        self._handled = frozenset(item for item in recreated if item in self._handled or item[0] in replied)
        if self._servers.issubset(replied):
            self._runs_due_at = now + min(run_count * INTERVAL_PER_RUN_NS, MAX_INTERVAL_NS)
        elif self._voters.spare_votes(replied) < 0:
            self._records_due_at = now
