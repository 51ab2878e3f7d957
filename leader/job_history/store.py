"""Recording of job runs in the shared histories, and the checks of a claim against them.

A run's own node writes it, slightly later, so that no claim waits for that. The other nodes see the run at
once, but write it only if it is still missing after a while: its node may be dead or run an older release.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Iterable, KeysView
from dataclasses import replace
from itertools import groupby

from leader.base import clock
from leader.base.scheduling import CoalescingTimer
from leader.claims.gap import DEFAULT_GAP_MS, MANUAL_NONCE_PREFIX
from leader.claims.runs import MAX_JOBS, JobKey, RunRecord, RunState
from leader.claims.tick_claim import JobClaimRequest
from leader.election.rules.events import Instant
from leader.job_history.history import SKIP_STATES, JobHistory, JobHistoryEntry
from leader.job_history.records import DISABLE_SCHEMA, HISTORY_SCHEMA, record_key
from leader.job_history.status import JobDisableRecord
from leader.records.store import SharedRecordStore
from leader.records.table import ReplicatedRecordTable

OWN_WRITE_DELAY_S = 0.2
"""The delay for this node's runs. A short job's start and end then take one write."""
OTHER_WRITE_DELAY_NS = 2 * clock.SECOND_NS
FIRST_SYNC_TIMEOUT_S = 0.5
RESTORE_PERIOD_NS = 20 * clock.SECOND_NS
"""The time after startup within which a run that a reboot has ended is marked as interrupted."""
MAX_UNWRITTEN_JOBS = 4 * MAX_JOBS


class JobHistoryStore:
    """The histories and disabled states of all jobs, including changes that are not yet written."""

    def __init__(self, records: SharedRecordStore | None = None) -> None:
        """Open the job history tables in the replicated store `records`, or only in memory if it is None."""
        self.is_in_crontab: Callable[[JobKey], bool] = lambda _key: False
        schema = replace(HISTORY_SCHEMA, is_pinned=self.is_protected)
        self.disables = records.table(DISABLE_SCHEMA) if records else ReplicatedRecordTable(DISABLE_SCHEMA)
        self._table = records.table(schema) if records else ReplicatedRecordTable(schema)
        self._table.listeners.append(self._on_record)
        self._records = records
        self._unwritten: dict[str, tuple[JobHistory, Instant]] = {}
        """Histories that are ahead of the table, and when to write them."""
        self._unmerged: dict[JobKey, list[JobHistoryEntry]] = {}
        """This node's reports. They are merged by the next read or write, so that no response waits."""
        self._follower_skips: deque[tuple[Instant, JobKey, JobHistoryEntry]] = deque(
            maxlen=MAX_UNWRITTEN_JOBS
        )
        self._running: set[JobKey] = set()
        self._last_starts: dict[JobKey, tuple[str, Instant]] = {}
        """For every job, the nonce of its last start, if any, and when this agent first saw it."""
        for name in self._table:
            self._on_record(name)
        self._opened_at = clock.now_ns()
        self._restored_nonces = {run.nonce for _, run in self.running()}
        self._timer = CoalescingTimer(self.write_due)

    # Queries.

    @property
    def has_synced(self) -> bool:
        """Whether the job histories have been read from Redis since this agent started."""
        return self._records is None or self._records.has_synced

    async def wait_synced(self) -> None:
        """Wait briefly until the job histories have been read from Redis for the first time."""
        if self._records is not None and not self.has_synced:
            await self._records.wait_replicated(FIRST_SYNC_TIMEOUT_S)

    def request_sync(self) -> None:
        """Start a full sync with Redis, to fetch missed updates and restore data that a server has lost."""
        if self._records is not None:
            self._records.request_sync()

    def get(self, key: JobKey) -> JobHistory:
        """Return a job's history, which is empty if the job is unknown."""
        if reports := self._unmerged.pop(key, None):
            self._stage(self.get(key).with_runs(reports), 0)
        name = record_key(key)
        if name in self._unwritten:
            return self._unwritten[name][0]
        return self._table.get(name) or JobHistory(key)

    def jobs(self) -> KeysView[JobKey]:
        """Return the jobs that have a history."""
        self._merge_reports()
        return self._last_starts.keys()

    def active_jobs(self) -> set[JobKey]:
        """Return the jobs that may have a running or failed run. The other histories are costly to read."""
        self._merge_reports()
        unwritten = (history for history, _ in self._unwritten.values())
        return {history.key for history in (*self._table.active.values(), *unwritten)} & self.jobs()

    def protected_count(self) -> int:
        """Return the number of stored histories that are marked as protected from eviction."""
        return sum(record.is_pinned for record in self._table.records.values())

    def running(self) -> list[tuple[JobKey, JobHistoryEntry]]:
        """Return the runs on all nodes that have not ended."""
        self._merge_reports()
        self._running = {key for key in self._running if self.get(key).running}
        return [(key, run) for key in self._running for run in self.get(key).running]

    def disable_of(self, key: JobKey, wall_ms: int) -> JobDisableRecord | None:
        """Return the operator's request that keeps a job disabled at the given Unix time, if any."""
        disable = self.disables.get(record_key(key))
        return disable if disable is not None and disable.applies_at(wall_ms) else None

    def is_protected(self, history: JobHistory) -> bool:
        """Return whether a job's history is kept in preference to others when the store is full.

        A job is protected if it is running, disabled, failing or in a crontab.

        A job whose minimum interval between runs exceeds the default is also protected until that interval
        has passed. Shorter intervals need no protection, because the oldest histories are evicted first.
        """
        now_ms, start = clock.wall_ms(), history.last_start
        if history.running or self.disable_of(history.key, now_ms) or self.is_in_crontab(history.key):
            return True
        if start is not None and start.gap_ms > max(DEFAULT_GAP_MS, now_ms - start.tick_ms):
            return True
        return history.failure is not None and not history.is_expired(now_ms)

    def start_within_gap(self, request: JobClaimRequest, called_at: Instant) -> JobHistoryEntry | None:
        """Return the job's last scheduled run if it started too recently to allow another run, or else None.

        `request.gap_ms` is the minimum interval between two runs. The wall clock may have been set back, so
        the boot clock must also show a shorter interval. `called_at` is the request's time on the boot clock.
        """
        start = self.get(request.job_key).last_start
        if start is None or abs(request.tick_ms - start.tick_ms) >= request.gap_ms:
            return None
        _, seen_at = self._last_starts.get(request.job_key, ("", called_at))
        return start if called_at - seen_at < request.gap_ms * clock.MILLISECOND_NS else None

    def may_be_stale(self, run: JobHistoryEntry, now: Instant) -> bool:
        """Return whether a job run's "running" state was just loaded from disk and may be out of date.

        The machine may have rebooted and killed the job since the state was saved. The result is True only
        for a short time after the agent starts.
        """
        return run.nonce in self._restored_nonces and now - self._opened_at < RESTORE_PERIOD_NS

    def overlapping_run(self, request: JobClaimRequest, nodes: Collection[str]) -> JobHistoryEntry | None:
        """Return another run of the requested job that is still running on one of `nodes`, or None.

        A run from an older agent version may only seem active, because its result may have been lost.
        Such a run is ignored when the job starts on schedule, since Redis is checked for overlaps later.
        It does count when the job is started manually.
        """
        is_manual = request.nonce.startswith(MANUAL_NONCE_PREFIX)
        running = (run for run in self.get(request.job_key).running if run.gap_ms >= 0 or is_manual)
        return next((run for run in running if run.node in nodes and run.nonce != request.nonce), None)

    # Updates.

    def observe(self, runs: Iterable[RunRecord]) -> None:
        """Update the job histories with new or changed runs from a Redis reply or Pub/Sub message."""
        for key, group in groupby(runs, lambda run: (run.job, run.election)):
            history = self.get(key)
            states = {run.nonce: run.state for run in history.runs}
            new = [JobHistoryEntry.from_record(run) for run in group if states.get(run.nonce) != run.state]
            if new and len(self._unwritten) < MAX_UNWRITTEN_JOBS:
                self._stage(history.with_runs(new), OTHER_WRITE_DELAY_NS)

    def record(self, run: RunRecord, gap_ms: int | None = None) -> None:
        """Add or update a job run that this node reports, and schedule the write.

        Pass `gap_ms`, the minimum gap between two runs of the job, only with a run's first report.
        """
        entry = JobHistoryEntry.from_record(run) if gap_ms is None else self._new_run(run, gap_ms)
        self._unmerged.setdefault((run.job, run.election), []).append(entry)
        self._timer.schedule(OWN_WRITE_DELAY_S)

    def record_missed(self, key: JobKey, due_ms: int, node: str) -> None:
        """Record a scheduled run that no node attempted. It is dropped if an attempt turns up later."""
        run = RunRecord(key[0], f"due-{due_ms}", RunState.MISSED, node, key[1], 0, due_ms)
        self.record(run, DEFAULT_GAP_MS)

    def record_skip(self, request: JobClaimRequest, state: str, *, leads: bool) -> None:
        """Add a skipped run to the job's history, unless it is already there.

        `state` says why the run was skipped, for example because the job is disabled. A node that is not the
        leader (`leads` is false) adds its entry after a delay, so that the leader's entry takes precedence.
        """
        skip = self._new_run(request.run(RunState.TAKEN), request.gap_ms)._replace(state=state)
        history = self.get(request.job_key)
        if not leads:
            self._follower_skips.append((clock.now_ns() + OTHER_WRITE_DELAY_NS, request.job_key, skip))
        elif not any(run.state in SKIP_STATES and skip.is_same_tick(run) for run in history.runs):
            self.update(history.with_skip(skip))

    def update(self, history: JobHistory) -> None:
        """Replace a job's history with a later version, and write it shortly."""
        self._stage(history, 0)
        self._timer.schedule(OWN_WRITE_DELAY_S)

    def write_due(self, *, everything: bool = False) -> None:
        """Write the buffered history changes whose delay has passed, or all of them with `everything`."""
        self._merge_reports()
        now = clock.now_ns()
        while self._follower_skips and self._follower_skips[0][0] <= now:
            _, key, skip = self._follower_skips.popleft()
            if not any(map(skip.is_same_tick, self.get(key).runs)):
                self._stage(self.get(key).with_skip(skip), 0)
        now = clock.now_ns()
        for name, (history, due_at) in tuple(self._unwritten.items()):
            if everything or due_at <= now:
                self._unwritten.pop(name, None)
                self._table.put(name, history)
                if name not in self._table:  # it is full of protected jobs
                    self._last_starts.pop(history.key, None)

    def write_now(self) -> asyncio.Event:
        """Write this node's buffered history changes without the usual delay.

        Return an event that is set once a majority of the Redis servers has stored them.
        """
        self.write_due()
        return self._records.replicated() if self._records else asyncio.Event()

    def update_protection(self, key: JobKey) -> None:
        """Update the stored flag that protects a job's history from eviction when the store is full."""
        name = record_key(key)
        self._table.put(name, self.get(key))

    def _merge_reports(self) -> None:
        for key in tuple(self._unmerged):
            self.get(key)

    def _new_run(self, run: RunRecord, gap_ms: int) -> JobHistoryEntry:
        key = run.job, run.election
        order_ms = self.get(key).next_order_ms(run.tick_ms, max(run.tick_ms, clock.wall_ms()))
        entry = JobHistoryEntry.from_record(run)
        return entry._replace(order_ms=order_ms, gap_ms=gap_ms, in_crontab=self.is_in_crontab(key))

    def _stage(self, history: JobHistory, delay_ns: int) -> None:
        name, due_at = record_key(history.key), clock.now_ns() + delay_ns
        is_changed = history != self.get(history.key)
        if is_changed or name in self._unwritten:
            self._unwritten[name] = history, min(due_at, self._unwritten.get(name, (history, due_at))[1])
        if is_changed:
            self._update_indexes(history.key)

    def _on_record(self, name: str) -> None:
        stored = self._table.get(name)
        if stored is None:
            if name not in self._unwritten:
                job, _, election = name.partition(":")
                self._last_starts.pop((job, election), None)
            return
        if name in self._unwritten:
            history, due_at = self._unwritten.pop(name)
            if (merged := stored.merge(history)) != stored:
                self._unwritten[name] = merged, due_at
        if name == record_key(stored.key):  # a server can store anything
            self._update_indexes(stored.key)

    def _update_indexes(self, key: JobKey) -> None:
        history = self.get(key)
        if history.running:
            self._running.add(key)
        nonce = start.nonce if (start := history.last_start) else ""
        if key not in self._last_starts or self._last_starts[key][0] != nonce:
            self._last_starts[key] = nonce, clock.now_ns()
