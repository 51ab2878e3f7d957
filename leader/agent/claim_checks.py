"""Reasons against a claim that the Redis servers' runs do not show.

The job may be disabled or running manually, or the servers may have evicted or lost a run. These checks only
ever prevent a start, so the safety argument of the claim does not depend on them.
"""

from leader.agent.job_history import JobHistoryStore
from leader.protocol.runs import RunCache, RunState
from leader.protocol.tick_claim import ClaimContext, ClaimDecision, TickClaimer


def check_claim(tick: TickClaimer, context: ClaimContext, store: JobHistoryStore, cache: RunCache) -> None:
    """Reject an undecided claim if the shared records forbid the run, unless it may have won already."""
    request, history = tick.request, store.get(tick.request.job_key)
    if tick.decision is not None or tick.is_in_flight or history.find(request.nonce):
        return
    if store.disable_of(request.job_key, request.tick_ms):
        tick.reject(ClaimDecision.DISABLED)
    elif (start := history.last_start) and abs(request.tick_ms - start.tick_ms) < request.gap_ms:
        run = start.to_record(request.job_key)
        is_dead = run.state is RunState.RUNNING and run.node not in context.alive
        may_rerun = request.reruns_interrupted and (is_dead or run.state is RunState.INTERRUPTED)
        if cache.find(run) is None and not may_rerun:  # the claim itself evaluates cached runs
            tick.reject(ClaimDecision.TAKEN, run)
    elif not request.overlaps and tick.has_read_majority():
        running = store.overlapping_run(request, context.recently_seen)
        if running is not None:
            tick.reject(ClaimDecision.OVERLAPS, running.to_record(request.job_key))
