"""The interface through which claims consult and update the job history.

The runs on the Redis servers decide a claim. The history adds vetoes: it also knows disabled jobs, manual
runs and runs that the servers have lost. `JobHistoryStore` in `leader/jobs/history/store.py` implements it.
"""

import asyncio
from collections.abc import Collection, Iterable
from typing import Protocol

from leader.election.rules.events import Instant
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.model.runs import JobKey, RunRecord


class RecordedRun(Protocol):
    """A run in a job's history."""

    @property
    def node(self) -> str:
        """The node that started the run."""

    @property
    def nonce(self) -> str:
        """The run's ID."""

    @property
    def state(self) -> str:
        """A `RunState`, or the state of a skipped call."""

    def to_record(self, key: JobKey) -> RunRecord:
        """Convert this run to a Redis run record for the job `key`."""


class RunVetoes(Protocol):
    """The queries that can forbid a start. They use no I/O. If one raises, the job does not start."""

    def find_run(self, key: JobKey, nonce: str) -> RecordedRun | None:
        """Return the job's run with the ID `nonce`, if any."""

    def disable_of(self, key: JobKey, wall_ms: int) -> object | None:
        """Return the operator's request that keeps a job disabled at the given Unix time, if any."""

    def start_within_gap(self, request: JobClaimRequest, called_at: Instant) -> RecordedRun | None:
        """Return the job's last scheduled run if it started too recently to allow another run."""

    def cancels_late_run(self, key: JobKey, tick_ms: int, gap_ms: int) -> bool:
        """Return whether a job's run of `tick_ms` has started, or is superseded, cleared or disabled."""

    def repeatable_run(self, key: JobKey) -> RecordedRun | None:
        """Return the job's latest run if it was interrupted, and had `LEADER_RERUN`."""

    def late_start_of_same_tick(self, request: JobClaimRequest) -> RecordedRun | None:
        """Return the job's recent late start, if the call may be cron's own attempt to make up for it."""

    def overlapping_run(self, request: JobClaimRequest, nodes: Collection[str]) -> RecordedRun | None:
        """Return another run of the requested job that is still running on one of `nodes`, if any."""

    def waiting_run(self, request: JobClaimRequest, nodes: Collection[str]) -> RecordedRun | None:
        """Return a scheduled run of the requested job that waits for its turn on one of `nodes`, if any."""

    def may_be_stale(self, run: RecordedRun, now: Instant) -> bool:
        """Return whether a run's "running" state was just loaded from disk and may be out of date."""


class SavedStarts(Protocol):
    """The node's durable record of its starts of jobs that may be caught up."""

    def requires_saving(self, key: JobKey) -> bool:
        """Return whether each start of the job must be on disk before its command runs."""

    async def save_start(self, key: JobKey, tick_ms: int) -> bool:
        """Sync a start to disk, and return whether that succeeded in time."""


class RunHistory(RunVetoes, Protocol):
    """The vetoes, and the recording of the runs on which they are based.

    A fault in one job's data must not make a recording method raise, because that would end the agent.
    """

    @property
    def is_loaded(self) -> bool:
        """Whether the histories have been loaded from disk. Until then, no veto can be evaluated."""

    @property
    def is_first_sync_over(self) -> bool:
        """Whether the first sync with Redis has succeeded or was given up. Until then, no run may start."""

    async def wait_synced(self) -> None:
        """Wait briefly until the histories have been read from Redis for the first time."""

    def request_sync(self) -> None:
        """Start a full sync of the histories with Redis."""

    def observe(self, runs: Iterable[RunRecord]) -> None:
        """Record runs that were received from a Redis server."""

    def record(self, run: RunRecord, gap_ms: int | None = None) -> None:
        """Record a run that this node reports. Pass `gap_ms` only with the run's first report."""

    def record_start(self, run: RunRecord, request: JobClaimRequest, called_at: Instant) -> None:
        """Record a scheduled run that this node has just granted."""

    def record_skip(self, request: JobClaimRequest, state: str, *, leads: bool) -> None:
        """Record a call that was skipped; `state` is `SKIPPED` or `DISABLED`."""

    def interrupt(self, key: JobKey, nonce: str, lasted_ms: int) -> None:
        """Record that an unfinished run was interrupted after about `lasted_ms`."""

    def write_due(self) -> None:
        """Write the buffered changes whose delay has passed."""

    def write_now(self) -> asyncio.Event:
        """Write this node's changes; return an event that is set once a majority has stored them."""
