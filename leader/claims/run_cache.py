"""An agent's cache of the recent runs of all jobs.

A run's displayed age is the median of each instance's first report, so later clock changes do not affect it.
Ages are not used to distinguish ticks; see `tick_claim.py`.

As objects, the runs of 500 jobs take 8 MB. Jobs that are not in use are therefore kept compressed, which
changes no result.
"""

import marshal
import zlib
from collections.abc import Container, Iterable, Iterator
from dataclasses import dataclass, field
from operator import attrgetter
from typing import NamedTuple

from leader.claims.gap import DEFAULT_GAP_MS
from leader.claims.runs import MAX_JOBS, MAX_STORED_RUNS, JobKey, RunRecord, RunState
from leader.election.rules.events import NS_PER_MS, Instant
from leader.election.rules.quorum import lower_median

MAX_CACHED_RUNS = 2 * MAX_STORED_RUNS
"""The starts per job; more than one instance stores, because instances may hold different runs."""
UNCOMPRESSED_JOBS = 10
"""The number of recently added or decompressed jobs that are never compressed."""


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
    call_times: dict[str, Instant] = field(default_factory=dict)
    """The first call time reported by each instance."""

    def record_call_time(self, instance: str, since: Instant) -> None:
        """Record that this run was invoked at the time `since`, according to the Redis server `instance`.

        The invocation time is estimated as the median across servers. Repeated reports from the same server
        are ignored.
        """
        self.is_confirmed = True
        if instance not in self.call_times and not self.is_own:
            self.call_times[instance] = since
            self.since = min(self.first_seen_at, lower_median(list(self.call_times.values())))


_outcome = attrgetter("state", "node", "term", "tick_ms", "duration_ms", "code")
"""The fields of a run that a later report can change, except for its age, which always differs."""


_STATES = {state.value: state for state in RunState}
_run_fields = attrgetter("nonce", "state.value", "node", "term", "tick_ms", "age_ms", "duration_ms", "code")
_cache_fields = attrgetter("since", "first_seen_at", "is_confirmed", "is_own", "call_times")


class _CompressedRuns(NamedTuple):
    """The cached runs of one job, and the invocation time of the newest."""

    data: bytearray
    """A copy: zlib returns the start of a large buffer, and keeping those would fragment the heap."""
    newest: Instant

    @classmethod
    def compress(cls, runs: dict[str, CachedRun]) -> "_CompressedRuns":
        rows = [(_run_fields(known.run), _cache_fields(known)) for known in runs.values()]
        compressor = zlib.compressobj(level=1, wbits=11, memLevel=3)  # the defaults need 256 kB
        data = bytearray(compressor.compress(marshal.dumps(rows)) + compressor.flush())
        return cls(data, _newest(runs))

    def decompress(self, job: str, election: str) -> dict[str, CachedRun]:
        rows = marshal.loads(zlib.decompress(self.data))  # noqa: S302 - it never leaves this process
        return {
            nonce: CachedRun(RunRecord(job, nonce, _STATES[state], node, election, *numbers), *cache_fields)
            for (nonce, state, node, *numbers), cache_fields in rows
        }


def _newest(runs: dict[str, CachedRun]) -> Instant:
    return max(known.since for known in runs.values())


class RunCache:
    """The recent runs of each job, merged from all Redis servers."""

    def __init__(self) -> None:
        self._jobs: dict[JobKey, dict[str, CachedRun]] = {}
        self._compressed: dict[JobKey, _CompressedRuns] = {}
        self._active_jobs: set[JobKey] = set()
        """The jobs that have an unfinished run, so that periodic checks can skip all others."""
        self._revisions: dict[JobKey, int] = {}
        """The number of each job's last change, in the order of these changes."""
        self._change_count = 0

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
        if (job := (run.job, run.election)) in self._jobs:
            self._record_change(job)

    def _merge(self, run: RunRecord, now: Instant) -> CachedRun:
        """Insert or update a run, and return its cache entry.

        An update is ignored if it would move the state backwards, for example from done to running.
        """
        job = run.job, run.election
        runs = self._jobs[job] = self.load(job)
        known = runs.get(run.nonce)
        if known is None:
            known = runs[run.nonce] = CachedRun(run, now - max(0, run.age_ms) * NS_PER_MS, now)
            self._evict_run(runs, is_start=run.state.is_start)
            if run.nonce in runs:
                self._record_change(job)
            self._evict_job()
        elif _outcome(known.run) != _outcome(run) and known.run.state.rank <= run.state.rank:
            known.run = run
            self._evict_run(runs, is_start=run.state.is_start)
            self._record_change(job)
        return known

    def _record_change(self, job: JobKey) -> None:
        self._change_count += 1
        self._revisions.pop(job, None)
        self._revisions[job] = self._change_count
        if any(known.run.state is RunState.RUNNING for known in self._jobs[job].values()):
            self._active_jobs.add(job)
        else:
            self._active_jobs.discard(job)

    def _evict_run(self, runs: dict[str, CachedRun], *, is_start: bool) -> None:
        """Drop a job's oldest starts or missed runs if it has too many. Neither kind displaces the other."""
        limit = MAX_CACHED_RUNS if is_start else MAX_STORED_RUNS
        if len(runs) > limit:
            nonces = [nonce for nonce, known in runs.items() if known.run.state.is_start == is_start]
            for nonce in sorted(nonces, key=lambda nonce: runs[nonce].since)[:-limit]:
                del runs[nonce]

    def _evict_job(self) -> None:
        """Drop the job that ran least recently if there are too many."""
        if len(self._revisions) > MAX_JOBS:
            compressed = [(runs.newest, job) for job, runs in self._compressed.items()]
            _, oldest = min(compressed + [(_newest(runs), job) for job, runs in self._jobs.items()])
            self._remove(oldest)

    def _remove(self, job: JobKey) -> None:
        del self._revisions[job]
        self._jobs.pop(job, None)
        self._compressed.pop(job, None)
        self._active_jobs.discard(job)

    def forget_missed(self, stored: Iterable[str], only: str = "") -> None:
        """Drop the cached "missed" runs whose IDs are not among those still `stored` in Redis.

        Redis deletes such an entry when the job starts after all. `only` limits this to one job name.
        """
        nonces = set(stored)
        for job in self._jobs_named(only):
            runs = self.load(job)
            for nonce, known in tuple(runs.items()):
                if known.run.state is RunState.MISSED and nonce not in nonces:
                    del runs[nonce]
            if not runs:
                self._remove(job)

    # Compression.

    def compress_idle(self, in_use: Container[JobKey]) -> None:
        """Compress the jobs that are neither `in_use` nor running."""
        for job in list(self._jobs)[:-UNCOMPRESSED_JOBS]:
            if job not in in_use and job not in self._active_jobs:
                self._compressed[job] = _CompressedRuns.compress(self._jobs.pop(job))

    def load(self, job: JobKey) -> dict[str, CachedRun]:
        """Return a job's runs by ID, and keep them decompressed."""
        if job in self._compressed:
            self._jobs[job] = self._compressed.pop(job).decompress(*job)
        return self._jobs.get(job, {})

    def _peek(self, job: JobKey) -> dict[str, CachedRun]:
        """Return a job's runs by ID, for reading only."""
        return self._compressed[job].decompress(*job) if job in self._compressed else self._jobs.get(job, {})

    # Queries.

    def jobs(self) -> list[JobKey]:
        """Return all known jobs, sorted by name."""
        return sorted(self._revisions)

    def _jobs_named(self, name: str) -> list[JobKey]:
        """Return the jobs of that name in any election, or all jobs if it is empty."""
        return [job for job in self._revisions if job[0] == name] if name else list(self._revisions)

    def revisions(self) -> dict[str, int]:
        """Return, by job name, a number that changes whenever one of its runs is added or updated."""
        return {name: revision for (name, _), revision in self._revisions.items()}

    def runs_of(self, job: str, election: str) -> tuple[CachedRun, ...]:
        """Return a job's known runs, newest first."""
        return tuple(sorted(self._peek((job, election)).values(), key=lambda known: -known.since))

    def all(self) -> Iterator[CachedRun]:
        """Iterate over the known runs of all jobs."""
        return (known for job in self.jobs() for known in tuple(self._peek(job).values()))

    def running(self, node: str) -> list[CachedRun]:
        """Return the runs on `node` that have not ended."""
        runs = (known for job in sorted(self._active_jobs) for known in self._jobs[job].values())
        return [known for known in runs if known.run.state is RunState.RUNNING and known.run.node == node]

    def find(self, run: RunRecord) -> CachedRun | None:
        """Return the cache entry for a run, if any."""
        return self.load((run.job, run.election)).get(run.nonce)

    def orphaned_runs(self, node: str, held: Container[str], before: Instant) -> list[CachedRun]:
        """Return the runs on `node` that are marked as running but have lost their `leader once` process.

        `held` has the IDs of runs whose process is still connected. Only runs older than `before` count.
        """
        return [known for known in self.running(node) if known.run.nonce not in held and known.since < before]

    def runs_to_rewrite(self, node: str, stored: Iterable[RunRecord], only: str = "") -> list[CachedRun]:
        """Return the runs of `node` that must be written again to a Redis server that has lost data.

        `stored` lists the runs that the server still has. A run is returned if its stored state is outdated,
        or if it is a job's latest run and is missing, unless later runs have displaced it. Unconfirmed
        reservations are left out, since copying one could give it a majority of votes that it never won.
        `only` limits this to one job name.
        """
        ranks = {run.nonce: run.state.rank for run in stored}
        jobs = self._jobs_named(only)
        newest = {known.run.nonce for job in jobs for known in self._newest_starts(job)}
        own = (known for job in jobs for known in self.load(job).values() if known.run.node == node)
        confirmed = (known for known in own if known.is_own or known.run.state is not RunState.RUNNING)
        return [
            known
            for known in confirmed
            if (known.run.nonce in newest and known.run.nonce not in ranks and self._fits(known, ranks))
            or known.run.state.rank > ranks.get(known.run.nonce, known.run.state.rank)
        ]

    def _fits(self, known: CachedRun, stored: Container[str]) -> bool:
        """Return whether a server that has the runs with the `stored` IDs would keep this run as well.

        A stored run counts as later only if both the servers' and the callers' clocks say so.
        """
        others = self.load((known.run.job, known.run.election)).values()
        later = (k for k in others if k.since > known.since and k.run.tick_ms > known.run.tick_ms)
        return sum(other.run.nonce in stored for other in later) < MAX_STORED_RUNS

    def _newest_starts(self, job: JobKey) -> list[CachedRun]:
        """Return all recorded attempts to start the job's most recent scheduled run.

        The nodes' timestamps decide which run that is, because a Redis server's clock may be set back.
        """
        starts = [known for known in self.load(job).values() if known.run.state.is_start]
        newest_ms = max((known.run.tick_ms for known in starts), default=0)
        return [known for known in starts if known.run.tick_ms > newest_ms - DEFAULT_GAP_MS]
