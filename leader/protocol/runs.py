"""Job runs: their stored form, the Redis operations on them, and an agent's cache.

The operations are implemented in `leader/instances/jobs.lua` and modelled in the simulation.

A run's displayed age is the median of each instance's first report, so later clock changes do not affect it.
Ages are not used to distinguish ticks; see `tick_claim.py`.

A job is identified by its name and its election.
"""

from collections.abc import Container, Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum

from leader.immutable import immutable
from leader.protocol.calls import LeaseHolder
from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.gap import DEFAULT_GAP_MS
from leader.protocol.quorum import lower_median

MAX_STORED_RUNS = 10
"""How many runs of one job an instance keeps."""
MAX_CACHED_RUNS = 2 * MAX_STORED_RUNS
"""Per job; more than one instance stores, because instances may hold different runs."""
MAX_JOBS = 500
"""The number of jobs that an instance stores and an agent caches."""

JobKey = tuple[str, str]
FOREVER: Instant = 2**63


class RunState(StrEnum):
    """The state of one scheduled run of a job."""

    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"
    """The command exited with a nonzero code."""
    STOPPED = "stopped"
    """The command was stopped because leadership was lost or it timed out."""
    INTERRUPTED = "interrupted"
    """The claimant died before reporting a result; the command may not have started."""
    TAKEN = "taken"
    """A partly granted claim lost to another run of the same tick; this is not a failure."""
    MISSED = "missed"
    """The job was called, but no node claimed the tick."""

    @property
    def is_start(self) -> bool:
        """Whether this state counts as a started run when preventing duplicates; only `MISSED` does not."""
        return self is not RunState.MISSED

    @property
    def is_end(self) -> bool:
        """Whether the run has ended with a known result: done, failed or stopped."""
        return self in (RunState.DONE, RunState.FAILED, RunState.STOPPED)

    @property
    def rank(self) -> int:
        """The precedence of this state when two reports of the same run disagree.

        From lowest to highest, the order is missed, running, interrupted, and then all other states.
        """
        return _RANKS.get(self, 3)


_RANKS = {RunState.MISSED: 0, RunState.RUNNING: 1, RunState.INTERRUPTED: 2}


@immutable
class RunRecord:
    """One scheduled run of a job, as stored on a Redis server.

    `tick_ms` is the Unix time at which `leader once` was invoked on `node`. `age_ms` is the time since then
    by the server's clock. `duration_ms` and the exit `code` are 0 until the run ends.
    """

    job: str
    nonce: str
    state: RunState
    node: str
    election: str
    term: int
    tick_ms: int
    age_ms: int = 0
    duration_ms: int = 0
    code: int = 0


@immutable
class ReadRuns:
    """A request to read a job's stored runs from a Redis server."""


@immutable
class ClaimScheduledRun:
    """The Redis operation with which the leader reserves a scheduled run, so that it starts only once.

    A server refuses if it stores another started run of the job, unless that run's ID is in `cleared`. The
    leader lists there the runs that it knows are not duplicates of `run`.

    On success, the server deletes the job's "missed" records within `gap_ms` of `run`.
    """

    holder: LeaseHolder
    run: RunRecord
    gap_ms: int
    cleared: tuple[str, ...] = ()


@immutable
class ReportRunOutcome:
    """The Redis operation that stores a run's outcome.

    The outcome "missed" is stored only if no run of the job started within `gap_ms` of it.
    """

    run: RunRecord
    gap_ms: int = 0


TickOperation = ReadRuns | ClaimScheduledRun | ReportRunOutcome


@immutable
class JobRunsRedisRequest:
    """A Redis request to read, claim or report the scheduled runs of one job."""

    job: str
    operation: TickOperation


class RunOperationVerdict(StrEnum):
    """A Redis server's status code for a request to read, claim or report a job's scheduled runs."""

    SEEN = "seen"
    """The read or write was performed."""
    GRANTED = "granted"
    """The claim was written: the holder matches and every stored start was cleared."""
    YOURS = "yours"
    """The claim was already stored."""
    STARTED = "started"
    """The instance stores another call's start that the claim does not list."""
    NOT_HOLDER = "not-holder"
    """The record is not held by the claiming holder."""


@immutable
class RunOperationResult:
    """The result of one Redis operation on a job's runs: a status code and the stored runs, newest first."""

    verdict: RunOperationVerdict
    runs: tuple[RunRecord, ...]


@immutable
class JobsLuaScriptReply:
    """A Redis server's reply to a batch of operations on job runs, with one result per operation."""

    process: str
    results: tuple[RunOperationResult, ...]


# The agent's cache.


@dataclass(slots=True)
class CachedRun:
    """A cached job run with its latest known state. `since` is its invocation time on this host's clock."""

    run: RunRecord
    since: Instant
    first_seen_at: Instant
    """When this agent first saw the run: an upper bound on its call time."""
    is_confirmed: bool = False
    """Whether the run is local or was seen in a reply; a published message may be stale."""
    is_own: bool = False
    """Whether this agent started the run or reported its outcome."""
    _call_times: dict[str, Instant] = field(default_factory=dict)
    """The first call time reported by each instance."""

    def record_call_time(self, instance: str, since: Instant) -> None:
        """Record that this run was invoked at the time `since`, according to the Redis server `instance`.

        The invocation time is estimated as the median across servers. Repeated reports from the same server
        are ignored.
        """
        self.is_confirmed = True
        if instance not in self._call_times and not self.is_own:
            self._call_times[instance] = since
            self.since = min(self.first_seen_at, lower_median(list(self._call_times.values())))


class RunCache:
    """The recent runs of each job, merged from all Redis servers."""

    def __init__(self) -> None:
        self._jobs: dict[JobKey, dict[str, CachedRun]] = {}
        self._active_jobs: set[JobKey] = set()
        """The jobs that may have an unfinished run, so that periodic checks can skip all others."""

    # Updates.

    def on_reply(self, instance: str, runs: Iterable[RunRecord], now: Instant) -> None:
        """Update the cache with the job runs that the Redis server `instance` returned."""
        for run in runs:
            self._merge(run, now).record_call_time(instance, now - run.age_ms * NS_PER_MS)

    def on_published(self, run: RunRecord, now: Instant) -> None:
        """Update the cache with a job run received over Redis Pub/Sub."""
        self._merge(run, now)

    def add_own(self, run: RunRecord, since: Instant) -> None:
        """Cache a job run that was invoked on this node at the time `since`."""
        known = self._merge(run, since)
        known.since, known.is_own, known.is_confirmed = since, True, True

    def _merge(self, run: RunRecord, now: Instant) -> CachedRun:
        """Insert or update a run, and return its cache entry.

        An update is ignored if it would move the state backwards, for example from done to running.
        """
        job = run.job, run.election
        runs = self._jobs.setdefault(job, {})
        known = runs.get(run.nonce)
        if run.state is RunState.RUNNING:
            self._active_jobs.add(job)
        if known is None:
            known = runs[run.nonce] = CachedRun(run, now - max(0, run.age_ms) * NS_PER_MS, now)
            self._evict(job)
        elif known.run.state.rank <= run.state.rank:
            known.run = run
        return known

    def _evict(self, job: JobKey) -> None:
        """Enforce the cache's size limits.

        If `job` has too many runs, drop its oldest, preferring missed runs. If there are too many jobs, drop
        the one that ran least recently.
        """
        runs = self._jobs[job]
        if len(runs) > MAX_CACHED_RUNS:
            del runs[min(runs, key=lambda nonce: (runs[nonce].run.state.is_start, runs[nonce].since))]
        if len(self._jobs) > MAX_JOBS:
            oldest = min(self._jobs, key=lambda job: max(r.since for r in self._jobs[job].values()))
            del self._jobs[oldest]
            self._active_jobs.discard(oldest)

    def forget_missed(self, stored: Iterable[str], only: str = "") -> None:
        """Drop the cached "missed" runs whose IDs are not among those still `stored` in Redis.

        Redis deletes such an entry when the job starts after all. `only` limits this to one job name.
        """
        nonces = set(stored)
        for job, runs in tuple(self._jobs.items()):
            if only not in ("", job[0]):
                continue
            for nonce, known in tuple(runs.items()):
                if known.run.state is RunState.MISSED and nonce not in nonces:
                    del runs[nonce]
            if not runs:
                del self._jobs[job]

    # Queries.

    def jobs(self) -> list[JobKey]:
        """Return all known jobs, sorted by name."""
        return sorted(self._jobs)

    def runs_of(self, job: str, election: str) -> tuple[CachedRun, ...]:
        """Return a job's known runs, newest first."""
        return tuple(sorted(self._jobs.get((job, election), {}).values(), key=lambda known: -known.since))

    def all(self) -> Iterator[CachedRun]:
        """Iterate over the known runs of all jobs."""
        return (known for runs in tuple(self._jobs.values()) for known in tuple(runs.values()))

    def running(self, node: str) -> list[CachedRun]:
        """Return the runs on `node` that have not ended."""
        runs = (known for job in sorted(self._active_jobs) for known in self._jobs.get(job, {}).values())
        running = [known for known in runs if known.run.state is RunState.RUNNING]
        self._active_jobs = {(known.run.job, known.run.election) for known in running}
        return [known for known in running if known.run.node == node]

    def find(self, run: RunRecord) -> CachedRun | None:
        """Return the cache entry for a run, if any."""
        return self._jobs.get((run.job, run.election), {}).get(run.nonce)

    def orphaned_runs(self, node: str, held: Container[str], before: Instant) -> list[CachedRun]:
        """Return the runs on `node` that are marked as running but have lost their `leader once` process.

        `held` has the IDs of runs whose process is still connected. Only runs older than `before` count.
        """
        return [known for known in self.running(node) if known.run.nonce not in held and known.since < before]

    def runs_to_rewrite(self, node: str, stored: Iterable[RunRecord]) -> list[CachedRun]:
        """Return the runs of `node` that must be written again to a Redis server that has lost data.

        `stored` lists the runs that the server still has. A run is returned if its stored state is outdated,
        or if it is a job's latest run and is missing. Unconfirmed reservations are left out, since copying
        one could give it a majority of votes that it never won.
        """
        ranks = {run.nonce: run.state.rank for run in stored}
        newest = {known.run.nonce for job in self._jobs for known in self._newest_starts(job)}
        own = (known for known in self.all() if known.run.node == node)
        confirmed = (known for known in own if known.is_own or known.run.state is not RunState.RUNNING)
        return [
            known
            for known in confirmed
            if (known.run.nonce in newest and known.run.nonce not in ranks)
            or known.run.state.rank > ranks.get(known.run.nonce, known.run.state.rank)
        ]

    def _newest_starts(self, job: JobKey) -> list[CachedRun]:
        """Return all recorded attempts to start the job's most recent scheduled run.

        The nodes' timestamps decide which run that is, because a Redis server's clock may be set back.
        """
        starts = [known for known in self._jobs[job].values() if known.run.state.is_start]
        newest_ms = max((known.run.tick_ms for known in starts), default=0)
        return [known for known in starts if known.run.tick_ms > newest_ms - DEFAULT_GAP_MS]
