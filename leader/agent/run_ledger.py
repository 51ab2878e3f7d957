"""Recent runs and outcome counts, prepared for display."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from itertools import islice

from leader import clock
from leader.agent.view import job_view
from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.runs import (
    MAX_JOBS,
    MAX_STORED_RUNS,
    CachedRun,
    JobKey,
    RunCache,
    RunRecord,
    RunState,
)
from leader.protocol.snapshot import JobView

MAX_COUNTED_RUNS = 2 * MAX_JOBS * MAX_STORED_RUNS
COUNTED_STATES = tuple(state for state in RunState if state not in (RunState.RUNNING, RunState.TAKEN))


class JobRunLedger:
    """Recent job runs and counts of their outcomes, for status displays and metrics."""

    def __init__(self, run_cache: RunCache) -> None:
        self._run_cache = run_cache
        self._started_at = clock.now_ns()
        self._counted_ranks: dict[str, int] = {}
        """The highest state rank counted per run nonce: a server may return runs evicted here."""
        self.counts: dict[str, Counter[RunState]] = {}
        """Outcomes since startup, by job. The oldest jobs are evicted if there are too many."""

    def count(self, runs: Iterable[RunRecord], now: Instant) -> None:
        """Count each new outcome once, skipping runs from before this agent started."""
        for run in runs:
            counts = self.counts.setdefault(run.job, Counter(dict.fromkeys(COUNTED_STATES, 0)))
            if len(self.counts) > MAX_JOBS:
                del self.counts[next(iter(self.counts))]
            counted_rank = self._counted_ranks.pop(run.nonce, None)
            is_new = counted_rank is None or counted_rank < run.state.rank
            is_recent = counted_rank is not None or now - run.age_ms * NS_PER_MS >= self._started_at
            self._counted_ranks[run.nonce] = max(counted_rank or 0, run.state.rank)
            if len(self._counted_ranks) > MAX_COUNTED_RUNS:
                del self._counted_ranks[next(iter(self._counted_ranks))]
            if run.state in COUNTED_STATES and is_new and is_recent:
                counts[run.state] += 1

    def views(
        self, alive: Collection[str], now: Instant, only: str = "", limit: int = MAX_STORED_RUNS
    ) -> tuple[JobView, ...]:
        """Return the jobs for display, sorted by name, each with up to `limit` recent runs.

        A run on a dead node is shown as interrupted. Ticks taken by another call's run are omitted.
        """
        jobs = [job for job in self._run_cache.jobs() if only in ("", job[0])]
        return tuple(job_view(job, runs, now, limit) for job, runs in self.last_runs(jobs, alive))

    def last_runs(
        self, jobs: Iterable[JobKey], alive: Collection[str]
    ) -> Iterator[tuple[JobKey, list[CachedRun]]]:
        """Yield each job with its recent runs for display, newest first."""
        for job in jobs:
            known = (
                known for known in self._run_cache.runs_of(*job) if known.run.state is not RunState.TAKEN
            )
            runs = [_for_display(item, alive) for item in islice(known, MAX_STORED_RUNS)]
            if runs:
                yield job, runs


def _for_display(known: CachedRun, alive: Collection[str]) -> CachedRun:
    run = known.run
    if run.state is not RunState.RUNNING or run.node in alive:
        return known
    return replace(known, run=replace(run, state=RunState.INTERRUPTED))
