"""The rule for a run that has not ended in time: `LEADER_SLOW_AFTER` and its default.

The default is at least a day. With an hour, month-end runs and retries would raise needless alerts.
"""

from leader.base.durations import DAY_MS, format_duration
from leader.base.sentence import Sentence
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_names import EXACT_NAMES, JobNames
from leader.model.run_details import RunStage, RunTicket
from leader.model.runs import RunState, is_line_run

SLOW_FACTOR = 3
MIN_DEFAULT_MS = DAY_MS
"""With a shorter time, retries and the long runs at the end of a month would raise needless alerts."""


def slow_after_ms(job: JobHistory, ticket: RunTicket) -> int:
    """Return how long after its call a run becomes slow."""
    return ticket.slow_after_ms or max(MIN_DEFAULT_MS, SLOW_FACTOR * job.longest_success_ms)


def is_slow(job: JobHistory, run: JobHistoryEntry, ticket: RunTicket, now_ms: int) -> bool:
    """Return whether a run is active or waiting beyond its time, and no operator has cleared it."""
    if run.state != RunState.RUNNING or run.order_ms <= job.cleared_ms:
        return False
    # An `is-leader` line cannot turn this alert off with `LEADER_SLOW_AFTER`, and its run may be meant to
    # last. In `leader is-leader && flock -n LOCK worker`, the first run is a daemon.
    if is_line_run(run.nonce):
        return False
    # `LEADER_MAX_RUN` replaces the default, since it ends a hung command. It does not end a wait.
    if ticket.max_run_ms and not (ticket.slow_after_ms or ticket.is_waiting):
        return False
    return now_ms - run.started_ms >= slow_after_ms(job, ticket)


def describe_slow_run(
    job: JobHistory, run: JobHistoryEntry, ticket: RunTicket, names: JobNames = EXACT_NAMES
) -> str:
    """Describe a slow run by its limit. With its age, each check would rewrite the alert."""
    activity = f"waiting for {describe_awaited(job, ticket, names)}" if ticket.is_waiting else "running"
    limit_ms = ticket.slow_after_ms or round(slow_after_ms(job, ticket), -3)  # whole seconds
    text = Sentence(t"is slow on {run.node:node}: still {activity} after {format_duration(limit_ms):limit}")
    waited_ms = round(ticket.waited_ms, -3)
    return text + f" (it first waited {format_duration(waited_ms)})" if waited_ms else text


def describe_awaited(job: JobHistory, ticket: RunTicket, names: JobNames = EXACT_NAMES) -> str:
    """Return the words that follow "waiting for": a job's name if it is known."""
    if ticket.blocker:
        return "its previous run" if ticket.blocker == job.key[0] else names.shown(ticket.blocker)
    is_queued_for_shared_lock = ticket.stage == RunStage.QUEUED and ticket.lock and ":" not in ticket.lock
    return f"the lock {ticket.lock}" if is_queued_for_shared_lock else "its turn"
