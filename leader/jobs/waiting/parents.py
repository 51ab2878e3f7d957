"""The wait of one run for the jobs of its `LEADER_NEEDS`."""

from collections.abc import Callable, Sequence

from leader.base import clock
from leader.base.durations import MINUTE_MS, MINUTE_NS
from leader.election.rules.events import Instant
from leader.jobs.history.store import JobHistoryStore
from leader.jobs.waiting.rules import (
    Obstacle,
    ParentState,
    latest_due_ms,
    moved_run_ms,
    nearer_run_ms,
    scheduled_parent_state,
    unscheduled_parent_state,
)
from leader.model.gap import DEFAULT_GAP_MS
from leader.model.job_history import JobHistoryEntry
from leader.model.job_status import LateRunForecast, LateRunOutcome
from leader.model.run_details import RunStage
from leader.model.runs import JobKey, find_parent_key, is_line_run
from leader.model.stop_causes import StopCause
from leader.problems.unstarted_runs import PLAIN_PARENT

UNKNOWN_TIMEOUT_NS = 2 * MINUTE_NS
"""How long a parent's run may be unknown: its call may be slow, or its agent may be restarting."""
type LateRunForecaster = Callable[[JobKey], LateRunForecast | None]


class ParentWait:
    """Follows the parents of one waiting run."""

    def __init__(self, history: JobHistoryStore, forecast: LateRunForecaster, key: JobKey) -> None:
        self._history = history
        self._forecast = forecast
        self._key = key
        self._due_ms: dict[JobKey, int] = {}
        """The run of each parent that is needed. A deploy during the wait does not change it."""
        self._unknown_since: dict[str, Instant] = {}

    def reset_timeouts(self) -> None:
        """Give each unknown parent its full time again, because this node could not hear from it."""
        self._unknown_since.clear()

    def find_obstacle(self, run: JobHistoryEntry, parents: Sequence[str]) -> Obstacle | None:
        """Return the parent that ends the run, or else one for which it must wait."""
        obstacles = [obstacle for name in parents if (obstacle := self._check_parent(run, name))]
        # This comes last. Earlier, one failure of a frequent parent would end a wait for another parent.
        if not obstacles and (nearer_ms := self._find_nearer_runs(run)):
            self._due_ms |= nearer_ms
            return self.find_obstacle(run, parents)
        return max(obstacles, key=lambda obstacle: bool(obstacle.cause), default=None)

    def _find_nearer_runs(self, run: JobHistoryEntry) -> dict[JobKey, int]:
        return {
            key: nearer_ms
            for key, due_ms in self._due_ms.items()
            if (nearer_ms := nearer_run_ms(self._history.get(key), due_ms, run.tick_ms))
            # Two jobs can take turns, each with the other's previous run.
            if not self._awaits_this_job(key)
        }

    def _check_parent(self, run: JobHistoryEntry, name: str) -> Obstacle | None:
        """Return None if this parent has succeeded, or else why the run must wait or end.

        A parent whose run is unknown counts as failed only after `UNKNOWN_TIMEOUT_NS` (2 minutes). Failing at
        once would be wrong: when both lines are due at 2:00, cron may call the parent second, and an
        interrupted run may still report its result. Waiting forever would be wrong too: a missed parent would
        block the child without any failure.

        The timeout runs only while the state stays unknown without a break. It does not run while a late
        start of the parent is expected, because a late start has a deadline of its own.

        A running parent gets no timeout, since a job may take any time. A cycle must therefore be detected:
        if two jobs need each other, both waiting runs count as running, and would wait forever.
        """
        key, now = self._find_job(name, self._key[1]), clock.now_ns()
        if key == self._key:
            return Obstacle(
                "it waits for itself: remove its name from its LEADER_NEEDS", StopCause.DEPENDENCY, name
            )
        # Removing the time restarts the timeout, unless it is put back below.
        state, unknown_since = self._state(key, run), self._unknown_since.pop(name, now)
        if state is ParentState.SUCCEEDED:
            return None
        if state is ParentState.RUNNING and self._awaits_this_job(key):
            return Obstacle(f"it and {name} wait for each other", StopCause.DEPENDENCY, name)
        if state is ParentState.UNKNOWN and not self._may_start_late(key):
            self._unknown_since[name] = unknown_since
            if now - unknown_since >= UNKNOWN_TIMEOUT_NS:
                state = ParentState.FAILED
        if state is ParentState.FAILED:
            reason = f"{name} has not succeeded" if self._is_known(key) else f"there is no job {name}"
            if (success := self._history.get(key).last_success) and is_line_run(success.nonce):
                reason = f"{name} {PLAIN_PARENT}"
            return Obstacle(reason, StopCause.DEPENDENCY, name)
        return Obstacle(f"waiting for {name}", parent=name)

    def _state(self, key: JobKey, run: JobHistoryEntry) -> ParentState:
        parent = self._history.get(key)
        if key not in self._due_ms:
            lines = self._history.crontabs.lines(key)
            # The rule for a parent without a schedule could accept yesterday's success.
            if lines is None and parent.was_in_crontab:
                return ParentState.RUNNING if parent.running else ParentState.UNKNOWN
            due_ms = latest_due_ms(lines or (), run.tick_ms)
            if due_ms is None:
                return unscheduled_parent_state(parent, self._history.get(self._key), run.started_ms)
            self._due_ms[key] = self._find_moved_run(key, due_ms, run) or due_ms
        return scheduled_parent_state(parent, self._due_ms[key])

    def _find_moved_run(self, key: JobKey, due_ms: int, run: JobHistoryEntry) -> int | None:
        """Return when a parent ran at its old time, if its line came too late for the run of `due_ms`."""
        crontabs = self._history.crontabs
        may_still_be_called = run.started_ms - due_ms < DEFAULT_GAP_MS
        # Cron reads a changed crontab only at its next minute.
        if may_still_be_called or crontabs.last_installed_ms(key) <= due_ms - MINUTE_MS:
            return None
        lines, own_lines = crontabs.lines(key) or (), crontabs.lines(self._key) or ()
        return moved_run_ms(self._history.get(key), lines, own_lines, due_ms)

    def _may_start_late(self, key: JobKey) -> bool:
        forecast = self._forecast(key)
        return forecast is not None and forecast.outcome != LateRunOutcome.STAYS_MISSED

    def _is_known(self, key: JobKey) -> bool:
        return self._history.crontabs.is_in_crontab(key) or key in self._history.jobs()

    def _find_job(self, name: str, election: str) -> JobKey:
        return find_parent_key(name, election, self._history.crontabs.job_keys(), self._history.jobs())

    def _awaits_this_job(self, key: JobKey) -> bool:
        """Return whether a parent waits for this job, directly or through others.

        A ticket names one parent at a time, so a cycle shows once the parents outside it have succeeded.
        """
        visited = set()
        while key != self._key and key not in visited:
            visited.add(key)
            tickets = (self._history.tickets.get(key, run) for run in self._history.get(key).running)
            names = (ticket.blocker for ticket in tickets if ticket.stage == RunStage.AWAITING_PARENTS)
            if name := next(names, ""):
                key = self._find_job(name, key[1])
        return key == self._key
