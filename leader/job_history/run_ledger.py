"""Recent runs and outcome counts, prepared for display."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from leader.agent.view import job_view
from leader.base import clock
from leader.base.snapshot import JobView
from leader.claims.run_cache import CachedRun, RunCache
from leader.claims.runs import MAX_JOBS, MAX_STORED_RUNS, JobKey, RunRecord, RunState
from leader.election.rules.events import NS_PER_MS, Instant
from leader.job_history.store import JobHistoryStore

COUNTED_STATES = tuple(state for state in RunState if state not in (RunState.RUNNING, RunState.TAKEN))


class CountedRanks:
    """The highest state rank of about the last 16,000 runs, in a tenth of a dictionary's memory.

    An entry is a hash of the run's ID followed by the rank. Each bucket drops its least recently used entry.
    """

    BUCKETS, HASH_BYTES, BUCKET_BYTES = 64, 8, 9 * 250

    def __init__(self) -> None:
        self._buckets = [bytearray() for _ in range(self.BUCKETS)]

    def update(self, nonce: str, rank: int) -> int | None:
        """Record a run's rank, and return its highest earlier one, or None if the run is unknown."""
        bucket, key = (
            self._buckets[hash(nonce) % self.BUCKETS],
            hash(nonce).to_bytes(self.HASH_BYTES, signed=True),
        )
        previous = None
        if (start := bucket.rfind(key, 0, -1)) >= 0:
            previous = bucket[start + self.HASH_BYTES]
            del bucket[start : start + self.HASH_BYTES + 1]
        bucket += key
        bucket.append(max(previous or 0, rank))
        del bucket[: -self.BUCKET_BYTES]
        return previous


class RecentJobRunStats:
    """Recent job runs and counts of their outcomes, for status displays and metrics."""

    def __init__(self, run_cache: RunCache, history: JobHistoryStore | None = None) -> None:
        self._history = history or JobHistoryStore()
        self._run_cache = run_cache
        self._started_at = clock.now_ns()
        self._counted_ranks = CountedRanks()
        """Separate from the cache, because a server may return runs that the cache has evicted."""
        self.counts: dict[str, Counter[RunState]] = {}
        """Outcomes since startup, by job. The oldest jobs are evicted if there are too many."""

    def count(self, runs: Iterable[RunRecord], now: Instant) -> None:
        """Count each new outcome once, skipping runs from before this agent started."""
        for run in runs:
            if run.job not in self.counts:
                self.counts[run.job] = Counter(dict.fromkeys(COUNTED_STATES, 0))
            if len(self.counts) > MAX_JOBS:
                del self.counts[next(iter(self.counts))]
            counted_rank = self._counted_ranks.update(run.nonce, run.state.rank)
            is_new = counted_rank is None or counted_rank < run.state.rank
            is_recent = counted_rank is not None or now - run.age_ms * NS_PER_MS >= self._started_at
            if run.state in COUNTED_STATES and is_new and is_recent:
                self.counts[run.job][run.state] += 1

    def jobs(self) -> list[JobKey]:
        """Return all known jobs, sorted by name."""
        now_ms, cached = clock.wall_ms(), self._run_cache.jobs()
        saved = (
            job for job in self._history.jobs() - cached if not self._history.get(job).is_expired(now_ms)
        )
        return sorted([*cached, *saved])

    def views(
        self, alive: Collection[str], now: Instant, only: str = "", limit: int = MAX_STORED_RUNS
    ) -> tuple[JobView, ...]:
        """Return the jobs for display, sorted by name, each with up to `limit` recent runs.

        `only` restricts the result to one job name. An unfinished run is shown as interrupted if its node is
        not in `alive`. Attempts that lost a scheduled run to another attempt are omitted.
        """
        jobs = [job for job in self.jobs() if only in ("", job[0])]
        return tuple(job_view(job, runs, now, limit) for job, runs in self.last_runs(jobs, alive))

    def last_runs(
        self, jobs: Iterable[JobKey], alive: Collection[str]
    ) -> Iterator[tuple[JobKey, list[CachedRun]]]:
        """Yield each job that has runs, together with its recent runs, newest first.

        An unfinished run is shown as interrupted if its node is not in `alive`.
        """
        for job in jobs:
            cached = self._run_cache.runs_of(*job)
            known = [item for item in cached if item.run.state is not RunState.TAKEN]
            if len(known) < MAX_STORED_RUNS:
                known += self._older_runs(job, cached)
            runs = [_for_display(item, alive) for item in known[:MAX_STORED_RUNS]]
            if runs:
                yield job, runs

    def _older_runs(self, job: JobKey, cached: Collection[CachedRun]) -> Iterator[CachedRun]:
        """Yield the job's scheduled runs from its saved history that are older than all `cached` runs."""
        now, now_ms = clock.now_ns(), clock.wall_ms()
        oldest_ms = min((known.run.tick_ms for known in cached), default=clock.MAX_WALL_MS)
        for run in self._history.get(job).runs:
            # Several nodes may report one missed run, and the cache may hold another node's report.
            is_miss = run.state == RunState.MISSED and run.tick_ms + run.gap_ms < oldest_ms
            is_start = run.tick_ms < oldest_ms and run.is_scheduled_start and run.state != RunState.TAKEN
            if is_start or (is_miss and run.tick_ms < oldest_ms):
                since = now - max(0, now_ms - run.tick_ms) * NS_PER_MS
                yield CachedRun(run.to_record(job), since, since)


def _for_display(known: CachedRun, alive: Collection[str]) -> CachedRun:
    run = known.run
    if run.state is not RunState.RUNNING or run.node in alive:
        return known
    return replace(known, run=replace(run, state=RunState.INTERRUPTED))
