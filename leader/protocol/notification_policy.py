"""The policy for notifications about failing jobs: batching, rate limit and retry.

It is computed from the recent runs that the instances store, newest first; time is passed in. Events within a
minute are batched. A job's failures are reported at most once an hour, and its recovery once. A new leader
repeats recent notifications, since a duplicate is better than none.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.runs import FOREVER, MAX_STORED_RUNS, CachedRun, JobKey, RunRecord, RunState

MINUTE_NS = 60_000_000_000
HOUR, DAY = 60, 24 * 60
"""In minutes."""
JOB_EXPIRY_NS = 8 * DAY * MINUTE_NS
"""A job not called for this long is assumed removed from the crontab and no longer failing."""
FAILURE_STATES = (RunState.FAILED, RunState.STOPPED, RunState.INTERRUPTED, RunState.MISSED)


def is_failing(runs: Sequence[CachedRun], now: Instant) -> bool:
    """Return whether the job is still scheduled and its latest finished run was unsuccessful."""
    last = _last_finished(runs)
    return last is not None and last.run.state in FAILURE_STATES and now - runs[0].since < JOB_EXPIRY_NS


def _last_finished(runs: Iterable[CachedRun]) -> CachedRun | None:
    return next((known for known in runs if known.run.state is not RunState.RUNNING), None)


@dataclass(frozen=True, slots=True)
class JobNotification:
    """A notification that a job has failed or recovered.

    `run` is the failed run, or the successful one if only a recovery is reported. `failures` of the last
    `runs` runs were unsuccessful.
    """

    run: RunRecord
    since: Instant
    failures: int
    runs: int
    is_recovered: bool


@dataclass(slots=True)
class _JobNotificationState:
    """The failed runs of one job, by nonce, that have and have not been sent to a receiver."""

    failing_since: Instant = FOREVER
    """The call time of the last reported failure, or `FOREVER` after a reported recovery."""
    sent: set[str] = field(default_factory=set)
    unsent: dict[str, CachedRun] = field(default_factory=dict)
    """The newest first."""
    rate_limited_until: Instant = 0


class NotificationThrottle:
    """Batch, rate-limit and retry job notifications for one receiver.

    `failures` counts consecutive failed deliveries.
    """

    def __init__(self, minute_ns: int = MINUTE_NS) -> None:
        self.failures = 0
        self._minute_ns = minute_ns
        self._next_at = FOREVER
        self._states: dict[JobKey, _JobNotificationState] = {}

    def due(self, jobs: Iterable[tuple[JobKey, Sequence[CachedRun]]], now: Instant) -> list[JobNotification]:
        """Return the notifications to send now, given all jobs whose election this node leads.

        They stay due until `record_delivery` reports success; later events join the batch.
        """
        states: dict[JobKey, _JobNotificationState] = {}
        notifications: list[JobNotification] = []
        for job, runs in jobs:
            if job not in self._states:
                if not any(known.run.state in FAILURE_STATES for known in runs):
                    continue
                self._states[job] = _JobNotificationState(
                    _failing_since(known for known in runs if self._is_old(known, now))
                )
            states[job] = self._states[job]
            self._update_unsent(states[job], runs, now)
            notifications += _due_notifications(states[job], runs, now)
        self._states = states
        if not notifications:
            self.failures, self._next_at = 0, FOREVER
        elif self._next_at == FOREVER:
            self._next_at = now + self._minute_ns
        return notifications if now >= self._next_at else []

    def record_delivery(
        self, notifications: Iterable[JobNotification], now: Instant, *, delivered: bool
    ) -> None:
        """Record a delivery attempt; failures back off exponentially from a minute to an hour."""
        if not delivered:
            self._next_at = now + min(2**self.failures, HOUR) * self._minute_ns
            self.failures += 1
            return
        self.failures, self._next_at = 0, FOREVER
        for notification in notifications:
            state = self._states[notification.run.job, notification.run.election]
            state.failing_since = FOREVER if notification.is_recovered else notification.since
            state.sent.update(state.unsent)  # each notification counts all recent failures
            state.unsent = {}
            if notification.run.state in FAILURE_STATES:
                state.rate_limited_until = now + HOUR * self._minute_ns

    def _update_unsent(self, state: _JobNotificationState, runs: Sequence[CachedRun], now: Instant) -> None:
        """Update the unsent failures: a missed tick may have started since, or a run been evicted."""
        failures = {known.run.nonce: known for known in runs if known.run.state in FAILURE_STATES}
        state.sent.intersection_update(failures)
        unsent = {
            nonce: known
            for nonce, known in failures.items()
            if nonce in state.unsent or (nonce not in state.sent and not self._is_old(known, now))
        }
        is_full = len(runs) == MAX_STORED_RUNS
        evicted = {n: k for n, k in state.unsent.items() if is_full and k.since < runs[-1].since}
        state.unsent = unsent or evicted

    def _is_old(self, known: CachedRun, now: Instant) -> bool:
        """Return whether a run ended an hour ago or, if interrupted (end unknown), began a day ago."""
        minutes = DAY if known.run.state is RunState.INTERRUPTED else HOUR
        return now - known.since - known.run.duration_ms * NS_PER_MS >= minutes * self._minute_ns


def _failing_since(runs: Iterable[CachedRun]) -> Instant:
    """Return the call time of the latest finished run if it failed, else `FOREVER`."""
    last = _last_finished(runs)
    return last.since if last is not None and last.run.state in FAILURE_STATES else FOREVER


def _due_notifications(
    state: _JobNotificationState, runs: Sequence[CachedRun], now: Instant
) -> Iterable[JobNotification]:
    """Yield the notification that is due for one job, if any."""
    last, failures = _last_finished(runs), sum(known.run.state in FAILURE_STATES for known in runs)
    is_recovered = last is not None and last.run.state is RunState.DONE
    subject = next(iter(state.unsent.values())) if state.unsent and now >= state.rate_limited_until else None
    if subject is None and last is not None and is_recovered and last.since >= state.failing_since:
        subject = last
    if subject is not None:
        yield JobNotification(subject.run, subject.since, failures, len(runs), is_recovered)
