"""The agent's rules for whether a failed run may make another attempt.

The guard adds the rules that only it can check, in `leader/guards/retries.py`.
"""

from collections.abc import Collection

from leader.base.immutable import immutable
from leader.model.job_history import SKIP_STATES, JobHistory, JobHistoryEntry
from leader.model.job_status import JobDisableRecord
from leader.model.runs import RunState


@immutable
class RetryConditions:
    """The state of a job and its election, as the node of the failed run sees it."""

    history: JobHistory
    leader_term: int | None
    """The term in which this node leads, or None if it does not."""
    is_awaited_by_drain: bool = False
    is_stop_requested: bool = False
    disable: JobDisableRecord | None = None
    waiting_nonces: Collection[str] = ()
    """The job's runs whose command has not started."""


def retry_denial_reason(run: JobHistoryEntry, conditions: RetryConditions) -> str:
    """Return why `run` may not make another attempt, or "" if it may."""
    if conditions.is_stop_requested:
        return "an operator stopped the run"
    if is_affected_by(conditions.disable, run):
        return "the job was disabled"
    # In another term, another node may have led in between, and the job's LEADER_TERM is outdated.
    if conditions.leader_term != run.term:
        return "this node has lost the leadership in which the run began"
    # The run would keep the drain waiting for the whole delay.
    if conditions.is_awaited_by_drain:
        return "this node is handing over its leadership"
    # The history's entry has the run's position, which a wrong clock does not affect.
    recorded = conditions.history.find(run.nonce) or run
    started = (other for other in conditions.history.runs if other.nonce not in conditions.waiting_nonces)
    if any(is_later_start(other, recorded) for other in started):
        return "a later run of the job has started"
    return ""


def is_affected_by(disable: JobDisableRecord | None, run: JobHistoryEntry) -> bool:
    """Return whether the job's current disable, if any, keeps a claimed run from starting its command."""
    # A manual run may start while its job is disabled, so only a later disable applies to it.
    return disable is not None and (not run.is_manual or disable.since_ms >= run.tick_ms)


def is_later_start(other: JobHistoryEntry, run: JobHistoryEntry) -> bool:
    """Return whether `other` was granted after `run`."""
    if other.state in (RunState.MISSED, RunState.TAKEN, *SKIP_STATES):
        return False
    # A failed claim of the same tick shows as interrupted, and its node's clock may be ahead.
    if other.state == RunState.INTERRUPTED and other.is_same_tick(run) and not other.is_late:
        return False
    return other.order_ms > run.order_ms
