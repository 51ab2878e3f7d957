"""Recent runs and outcome counts, prepared for display."""

from collections import Counter, OrderedDict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.fault_log import FaultLog
from leader.base.snapshot import JobView, RunView
from leader.claims.run_cache import MAX_CACHED_RUNS, CachedRun, RunCache
from leader.claims.runs import MAX_STORED_RUNS, JobKey, RunRecord, RunState
from leader.election.rules.events import NS_PER_MS, Instant
from leader.job_history.history import FAILURE_STATES, JOB_EXPIRY_MS
from leader.job_history.store import JobHistoryStore

COUNTED_STATES = tuple(state for state in RunState if state not in (RunState.RUNNING, RunState.TAKEN))
MAX_COUNTED_RUNS = MAX_JOBS * (MAX_CACHED_RUNS + MAX_STORED_RUNS)
"""As many runs as a full cache holds: the starts and the missed runs of every job."""


class RecentJobRunStats:
    """Recent job runs and counts of their outcomes, for status displays and metrics."""

    def __init__(self, run_cache: RunCache, history: JobHistoryStore | None = None) -> None:
        self._history = history or JobHistoryStore()
        self._run_cache = run_cache
        self._started_at = clock.now_ns()
        self._counted_ranks = OrderedDict[str, int]()
        """The highest state rank of each run, least recently seen first.

        It is separate from the cache, because a server may return runs that the cache has evicted.
        """
        self._faults = FaultLog("the runs of job %s cannot be displayed")
        self.counts: dict[str, Counter[RunState]] = {}
        """Outcomes since startup, by job. The oldest jobs are evicted if there are too many."""

    def count(self, runs: Iterable[RunRecord], now: Instant) -> None:
        """Count each new outcome once, skipping runs from before this agent started."""
        for run in runs:
            if run.job not in self.counts:
                self.counts[run.job] = Counter(dict.fromkeys(COUNTED_STATES, 0))
            if len(self.counts) > MAX_JOBS:
                del self.counts[next(iter(self.counts))]
            counted_rank = self._counted_ranks.get(run.nonce)
            self._remember_rank(run.nonce, max(counted_rank or 0, run.state.rank))
            is_new = counted_rank is None or counted_rank < run.state.rank
            is_recent = counted_rank is not None or now - run.age_ms * NS_PER_MS >= self._started_at
            if run.state in COUNTED_STATES and is_new and is_recent:
                self.counts[run.job][run.state] += 1

    def _remember_rank(self, nonce: str, rank: int) -> None:
        self._counted_ranks[nonce] = rank
        self._counted_ranks.move_to_end(nonce)
        if len(self._counted_ranks) > MAX_COUNTED_RUNS:
            self._counted_ranks.popitem(last=False)

    def jobs(self) -> list[JobKey]:
        """Return all known jobs, sorted by name."""
        now_ms, jobs = clock.wall_ms(), set(self._run_cache.jobs())
        for job in self._history.jobs() - jobs:
            with self._faults.contain(job[0]):
                if not self._history.get(job).is_expired(now_ms):
                    jobs.add(job)
        return sorted(jobs)

    def views(
        self, alive: Collection[str], now: Instant, only: str = "", limit: int = MAX_STORED_RUNS
    ) -> tuple[JobView, ...]:
        """Return the jobs for display, sorted by name, each with up to `limit` recent runs.

        `only` restricts the result to one job name. An unfinished run is shown as interrupted if its node is
        not in `alive`. Attempts that lost a scheduled run to another attempt are omitted.
        """
        views = []
        for job in self.jobs():
            if only in ("", job[0]):
                with self._faults.contain(job[0]):
                    if runs := self._last_runs(job, alive):
                        views.append(_job_view(job, runs, now, limit))
        return tuple(views)

    def _last_runs(self, job: JobKey, alive: Collection[str]) -> list[CachedRun]:
        """Return a job's recent runs, newest first."""
        cached = self._run_cache.runs_of(*job)
        known = [item for item in cached if item.run.state is not RunState.TAKEN]
        if len(known) < MAX_STORED_RUNS:
            known += self._older_runs(job, cached)
        return [_for_display(item, alive) for item in known[:MAX_STORED_RUNS]]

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


def _job_view(job: JobKey, runs: Sequence[CachedRun], now: Instant, limit: int) -> JobView:
    """Return a job's status with up to `limit` recent runs, newest first."""
    states = [known.run.state for known in runs]
    missed, interrupted = states.count(RunState.MISSED), states.count(RunState.INTERRUPTED)
    views = tuple(_run_view(known, now) for known in runs[:limit])
    last = next((state for state in states if state is not RunState.RUNNING), None)
    is_failing = last in FAILURE_STATES and now - runs[0].since < JOB_EXPIRY_MS * NS_PER_MS
    return JobView(*job, missed, interrupted, views, is_failing)


def _run_view(known: CachedRun, now: Instant) -> RunView:
    run, has_ended = known.run, known.run.state.is_end
    return RunView(
        tick=clock.utc_iso(run.tick_ms),
        state=run.state,
        node=run.node,
        term=run.term,
        ms_ago=(now - known.since) // NS_PER_MS,
        duration_ms=run.duration_ms if has_ended else None,
        code=run.code if has_ended else None,
    )
