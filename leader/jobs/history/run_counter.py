"""The counts of run outcomes, for the metrics."""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterable

from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.durations import MILLISECOND_NS
from leader.election.rules.events import Instant
from leader.jobs.claims.run_cache import MAX_CACHED_RUNS
from leader.model.job_history import JobHistoryEntry
from leader.model.runs import ENDED, MAX_STORED_RUNS, JobKey, RunRecord, RunState, shown_state
from leader.model.stop_causes import CANCELLED_WAIT_CODE

COUNTED_STATES = (*(state for state in RunState if state not in (RunState.RUNNING, RunState.TAKEN)), ENDED)
FACTS_DELAY_S = 2
"""Only the history tells another node's success from an ended run, and it arrives a little later."""
MAX_COUNTED_RUNS = MAX_JOBS * (MAX_CACHED_RUNS + MAX_STORED_RUNS)
"""As many runs as a full cache contains: the starts and the missed runs of every job."""


class RunOutcomeCounter:
    """Counts the outcomes of the runs on all nodes, each once."""

    def __init__(self, find_run: Callable[[JobKey, str], JobHistoryEntry | None] = lambda *_: None) -> None:
        self._find_run = find_run
        self._started_at = clock.now_ns()
        self._counted_ranks = OrderedDict[str, int]()
        """The highest state rank of each run, least recently seen first.

        It is separate from the cache, because a server may return runs that the cache has evicted.
        """
        self.counts: dict[str, Counter[str]] = {}
        """Outcomes since startup, by job. The oldest jobs are evicted if there are too many."""

    def count(self, runs: Iterable[RunRecord], now: Instant) -> None:
        """Count each new outcome once, skipping runs from before this agent started."""
        for run in runs:
            if run.job not in self.counts:
                self.counts[run.job] = Counter(dict.fromkeys(COUNTED_STATES, 0))
            if len(self.counts) > MAX_JOBS:
                del self.counts[next(iter(self.counts))]
            counted_rank = self._counted_ranks.pop(run.nonce, None)
            self._counted_ranks[run.nonce] = max(counted_rank or 0, run.state.rank)
            if len(self._counted_ranks) > MAX_COUNTED_RUNS:
                self._counted_ranks.popitem(last=False)
            is_new = counted_rank is None or counted_rank < run.state.rank
            is_recent = counted_rank is not None or now - run.age_ms * MILLISECOND_NS >= self._started_at
            # Like a skipped run, a cancelled wait has no outcome.
            is_cancelled = run.state is RunState.STOPPED and run.code == CANCELLED_WAIT_CODE
            if run.state in COUNTED_STATES and is_new and is_recent and not is_cancelled:
                if shown_state(run.nonce, run.state, is_code_known=run.is_code_known) == ENDED:
                    asyncio.get_running_loop().call_later(FACTS_DELAY_S, self._count_ended, run)
                else:
                    self.counts[run.job][run.state] += 1

    def _count_ended(self, run: RunRecord) -> None:
        recorded = self._find_run((run.job, run.election), run.nonce)
        self.counts.get(run.job, Counter())[recorded.shown_state if recorded else ENDED] += 1
