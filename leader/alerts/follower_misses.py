"""Decide whether a follower records a call for which no leader started a run.

The crontabs show whether the leader was expected to start it. While they are unknown, either answer could be
wrong: a recorded miss may be a false alert, and a dropped one may be the only trace of a timer's lost run. So
the decision is deferred. Meanwhile `check_schedule` on another node still reports the surely due runs.
"""

from collections.abc import Callable

from leader.alerts.missed_runs import DRIFT_PERIOD_MS
from leader.base import clock
from leader.base.scheduling import CoalescingTimer
from leader.claims.tick_claim import JobClaimRequest

MAX_DEFERRAL_NS = DRIFT_PERIOD_MS * clock.MILLISECOND_NS
MAX_DEFERRED_MISSES = 2000
RETRY_INTERVAL_S = 1.0

FalseMissCheck = Callable[[], bool | None]
"""Returns whether a miss is a false alarm, or None while the crontabs are unknown."""


class DeferredFollowerMisses:
    """The misses that wait for the inventory. One that cannot be decided in time is recorded."""

    def __init__(
        self,
        record: Callable[[JobClaimRequest], None],
        make_timer: Callable[[Callable[[], None]], CoalescingTimer],
    ) -> None:
        self._record = record
        self._timer = make_timer(self._retry)
        self._pending: list[tuple[JobClaimRequest, FalseMissCheck, int]] = []
        self._is_closed = False

    def add(self, request: JobClaimRequest, check: FalseMissCheck) -> bool:
        """Defer a miss. Return False if that is not possible, so that the caller must record it."""
        if self._is_closed or len(self._pending) >= MAX_DEFERRED_MISSES:
            return False
        self._pending.append((request, check, clock.now_ns() + MAX_DEFERRAL_NS))
        self._timer.schedule(RETRY_INTERVAL_S)
        return True

    def close(self) -> None:
        """Decide all deferred misses now, because nothing would do so later."""
        self._is_closed = True
        self._retry()

    def _retry(self) -> None:
        pending, self._pending = self._pending, []
        for request, check, deadline in pending:
            is_false = check()
            if is_false is None and not self._is_closed and clock.now_ns() < deadline:
                self._pending.append((request, check, deadline))
            elif not is_false:
                self._record(request)
        if self._pending:
            self._timer.schedule(RETRY_INTERVAL_S)
