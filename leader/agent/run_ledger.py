"""Recent runs and outcome counts, prepared for display."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from itertools import islice

from leader import clock
from leader.agent.view import job_view
from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.runs import (
    LONGEST_LEDGER,
    MOST_JOBS,
    Job,
    KnownRun,
    Memory,
    Run,
    RunState,
)
from leader.protocol.snapshot import JobView

MOST_TOLD = 2 * MOST_JOBS * LONGEST_LEDGER
COUNTED = tuple(state for state in RunState if state not in (RunState.RUNNING, RunState.TAKEN))


class RunsShown:
    """Recent job runs and counts of their outcomes, for status displays and metrics."""

    def __init__(self, memory: Memory) -> None:
        self._memory = memory
        self._began = clock.now_ns()
        self._told: dict[str, int] = {}
        """The highest state rank counted per run nonce: a server may return runs evicted here."""
        self.counts: dict[str, Counter[RunState]] = {}
        """Outcomes since startup, by job. The oldest jobs are evicted if there are too many."""

    def count(self, runs: Iterable[Run], now: Instant) -> None:
        """Count each new outcome once, skipping runs from before this agent started."""
        for run in runs:
            counts = self.counts.setdefault(run.job, Counter(dict.fromkeys(COUNTED, 0)))
            if len(self.counts) > MOST_JOBS:
                del self.counts[next(iter(self.counts))]
            told = self._told.pop(run.nonce, None)
            is_news = told is None or told < run.state.rank
            is_recent = told is not None or now - run.age_ms * NS_PER_MS >= self._began
            self._told[run.nonce] = max(told or 0, run.state.rank)
            if len(self._told) > MOST_TOLD:
                del self._told[next(iter(self._told))]
            if run.state in COUNTED and is_news and is_recent:
                counts[run.state] += 1

    def views(
        self, alive: Collection[str], now: Instant, only: str = "", most: int = LONGEST_LEDGER
    ) -> tuple[JobView, ...]:
        """Return the jobs for display, sorted by name, each with up to `limit` recent runs.

        A run on a dead node is shown as interrupted. Ticks taken by another call's run are omitted.
        """
        jobs = [job for job in self._memory.jobs() if only in ("", job[0])]
        return tuple(job_view(job, runs, now, most) for job, runs in self.last_runs(jobs, alive))

    def last_runs(self, jobs: Iterable[Job], alive: Collection[str]) -> Iterator[tuple[Job, list[KnownRun]]]:
        """Yield each job with its recent runs for display, newest first."""
        for job in jobs:
            known = (known for known in self._memory.of(*job) if known.run.state is not RunState.TAKEN)
            runs = [_as_shown(one, alive) for one in islice(known, LONGEST_LEDGER)]
            if runs:
                yield job, runs


def _as_shown(known: KnownRun, alive: Collection[str]) -> KnownRun:
    run = known.run
    if run.state is not RunState.RUNNING or run.node in alive:
        return known
    return replace(known, run=replace(run, state=RunState.INTERRUPTED))
