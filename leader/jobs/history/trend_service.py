"""The feature that keeps each job's daily totals on this node, and its route. No claim depends on it.

The totals are local, because Redis has no room for them. Each node derives them from the shared history.
The run log cannot supply them, since it is trimmed.
"""

import asyncio
import contextlib
import threading
from collections.abc import Callable
from functools import partial

from leader.base import clock
from leader.base.scheduling import run_in_slices, run_in_thread
from leader.base.steps import collect
from leader.base.threads import start_with_signals_blocked
from leader.http_server.http import json_response
from leader.http_server.router import FeatureRoutes
from leader.jobs.history.store import JobHistoryStore
from leader.jobs.history.trend_file import JobTrendFile, decode_totals, encode_totals
from leader.model.job_history import JobHistory
from leader.model.job_status import JobTrend, JobTrendReport
from leader.model.runs import JobKey

COUNT_DELAY_S = 2.0
"""Counting waits this long, so that it does not compete with the jobs that start at the same time."""
SAVE_DELAY_S = 600.0
"""After a crash, the history still has the last ten minutes of a job that runs every minute."""
CLOSE_TIMEOUT_S = 0.5
VERSIONS_PER_RUN = 2
"""A run changes the history when it starts and when it ends."""


class JobTrendService:
    """Count the runs of changed job histories, and save the totals. Without changes, it never wakes up."""

    def __init__(self, history: JobHistoryStore, file: JobTrendFile) -> None:
        self._history = history
        self._file = file
        self._totals: dict[JobKey, str] = {}
        """The encoded totals of each job."""
        self._pending: dict[JobKey, list[JobHistory]] = {}
        """The versions of each history that are not yet counted, oldest first."""
        self._is_loaded = False
        self._is_writing = False
        self._has_pending = asyncio.Event()
        self._has_unsaved = asyncio.Event()

    def on_history_change(self, history: JobHistory) -> None:
        """Queue a changed history for counting."""
        # `count_changes` reads all histories after loading, and a slow disk must not let the queue grow.
        if not self._is_loaded:
            return
        versions = self._pending.setdefault(history.key, [])
        # An earlier version is needed only if runs were trimmed since.
        if versions and versions[-1].trimmed_ms == history.trimmed_ms:
            versions.pop()
        versions.append(history)
        self._has_pending.set()

    async def count_changes(self, history_loaded: asyncio.Event) -> None:
        """Load the totals, and then count the queued histories until cancelled."""
        await history_loaded.wait()
        self._totals = await run_in_thread(self._file.read)
        self._is_loaded = True
        for history in self._history.histories().values():
            self.on_history_change(history)
        while True:
            await self._has_pending.wait()
            await asyncio.sleep(COUNT_DELAY_S)
            self._has_pending.clear()
            await run_in_slices(collect(self._count, tuple(self._pending)), owner=self)
            # Waiting for the next save would let a stream of new job names fill the memory.
            if len(self._totals) > len(self._history.jobs()):
                self._drop_evicted_jobs()

    async def save_changes(self) -> None:
        """Save the totals some time after each change, until cancelled."""
        while True:
            await self._has_unsaved.wait()
            await asyncio.sleep(SAVE_DELAY_S)
            self._drop_expired_jobs()
            self._has_unsaved.clear()
            self._is_writing = True
            if not await run_in_thread(partial(self._file.write, dict(self._totals), durably=True)):
                self._has_unsaved.set()
            self._is_writing = False

    def close(self) -> None:
        """Save the totals. A hanging disk delays a reload or shutdown by at most `CLOSE_TIMEOUT_S`."""
        # Counting every queued job could delay a reload. The next start finds their runs in the history,
        # unless a burst of runs has already pushed some out.
        for key in [key for key, versions in self._pending.items() if len(versions) > VERSIONS_PER_RUN]:
            self._count(key)
        # A periodic write that is in progress may not finish before the process exits, so it is repeated.
        if not (self._has_unsaved.is_set() or self._is_writing):
            return
        self._drop_expired_jobs()
        write = partial(self._file.write, dict(self._totals), durably=False)
        thread = threading.Thread(target=write, daemon=True)
        with contextlib.suppress(OSError):  # no thread is available
            start_with_signals_blocked(thread)
            thread.join(CLOSE_TIMEOUT_S)

    def report(self, job: str) -> JobTrendReport:
        """Return the daily totals of the jobs with this name, one for each election."""
        keys = sorted(key for key in self._history.jobs() if key[0] == job)
        now_ms, trends = clock.wall_ms(), []
        for key in keys:
            self._count(key)  # or the totals would lag behind the list of runs
            trends.append(JobTrend(*key, decode_totals(self._totals.get(key, "")).views(now_ms)))
        return JobTrendReport(tuple(trends))

    def _count(self, key: JobKey) -> None:
        if versions := self._pending.pop(key, None):
            totals = old_totals = decode_totals(self._totals.get(key, ""))
            for history in versions:
                totals = totals.updated(history, clock.wall_ms())
            if totals != old_totals:
                self._totals[key] = encode_totals(totals)
                self._has_unsaved.set()

    def _drop_evicted_jobs(self) -> None:
        # A node that has lost its history file gets the jobs back with its first sync.
        if self._history.has_synced:
            for key in self._totals.keys() - self._history.jobs():
                del self._totals[key]
                self._has_unsaved.set()

    def _drop_expired_jobs(self) -> None:
        now_ms = clock.wall_ms()
        for key in self._totals.keys() & self._history.jobs():
            # After a clock step, every job looks expired, so those in a crontab are kept.
            if not self._history.crontabs.is_in_crontab(key) and self._history.get(key).is_expired(now_ms):
                del self._totals[key]


def register_job_trend_route(routes: FeatureRoutes, report: Callable[[str], JobTrendReport]) -> None:
    """Register the route with a job's daily totals."""
    routes.get("/v1/job-trend/{job}", lambda _request, job: json_response(200, report(job)))
