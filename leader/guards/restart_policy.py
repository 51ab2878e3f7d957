"""When a service's command is started again, and when it counts as failing. Times are passed in.

The failing mark belongs to `leader run`, as does the memory that it was forgiven. So a deploy clears both,
and a reload of the agent clears neither.
"""

from leader.api.lease_policy import NEVER_NS
from leader.base.durations import MILLISECOND_NS, SECOND_NS
from leader.model.services import FAILING_MARK_MS, FailingMark, ServiceReport, ServiceState

STABLE_NS = 60 * SECOND_NS
"""An exit before this time is an early exit. A command that has run this long works."""
MIN_BATCH_NS = 5 * SECOND_NS
"""After this time, a clean exit ends a batch, as under a worker's `--max-jobs`. That is no early exit."""
FAILING_MARK_NS = FAILING_MARK_MS * MILLISECOND_NS
FAILING_EXITS = 3
MIN_DELAY_S, MAX_DELAY_S = 1, 30


class ServiceRestartPolicy:
    """Counts the consecutive early exits of one service's command, and keeps its failing mark."""

    def __init__(self, election: str, name: str) -> None:
        self._election = election
        self._name = name
        self._started_ns: int | None = None
        """When the command started; None while it is not running."""
        self._ended_ns = 0
        self._term = 0
        self._batches_ns = 0
        """The total time of the consecutive batches before this run. It counts towards `STABLE_NS`."""
        self._early_exits = 0
        self._exit_code = 0
        self._failed_ms = 0
        self._failed_term = 0
        self._mark = FailingMark.NONE
        self._forgivable_from_ns = 0
        self.leftover = ""
        """As in `ServiceReport`, until the command has stopped."""

    def on_start(self, now: int, term: int) -> None:
        """Record that the command has started while this node leads `term`."""
        self._expire(now)
        if term != self._term:
            self._batches_ns = 0
        self._started_ns, self._term = now, term

    def on_stop(self, now: int) -> int:
        """Record a stop by `leader`, which is no failure; return the seconds until the next start."""
        self._expire(now)
        self._started_ns, self._ended_ns, self._batches_ns = None, now, 0
        self.leftover = ""
        return MIN_DELAY_S

    def on_exit(self, exit_code: int, now: int, wall_ms: int, *, left_processes: bool = False) -> int:
        """Record that the command has exited by itself; return the seconds until the next start."""
        assert self._started_ns is not None
        run_ns, earlier_batches_ns = now - self._started_ns, self._batches_ns
        self.on_stop(now)
        # A daemon that forks into the background also exits with 0, but leaves a process behind.
        if exit_code == 0 and run_ns >= MIN_BATCH_NS and not left_processes:
            self._early_exits, self._batches_ns = 0, earlier_batches_ns + run_ns
            return MIN_DELAY_S
        if run_ns >= STABLE_NS:
            return MIN_DELAY_S
        self._early_exits += 1
        self._exit_code = exit_code
        if self._early_exits >= FAILING_EXITS:
            self._set_mark(now, wall_ms)
        return min(MIN_DELAY_S << min(self._early_exits - 1, 16), MAX_DELAY_S)

    def on_stable_elsewhere(self, now: int) -> None:
        """Record that the service has run stably on another node since it last ran here."""
        self._expire(now)
        if self._mark is FailingMark.NEW:
            self._mark, self._forgivable_from_ns = FailingMark.FORGIVEN, now + FAILING_MARK_NS

    def report(self, now: int) -> ServiceReport:
        """Return the state for the agent."""
        self._expire(now)
        election, name, mark = self._election, self._name, self._mark
        if self.leftover:
            return ServiceReport(election, name, ServiceState.RUNNING, mark=mark, leftover=self.leftover)
        is_running = self._started_ns is not None
        # Within one term, a restart after the backoff proves nothing. But a new term may come long after the
        # cause has gone, and the leader would then hand a working daemon over before its stable minute.
        has_new_chance = is_running and self._term != self._failed_term
        if self._early_exits >= FAILING_EXITS and not has_new_chance:
            return ServiceReport(
                election,
                name,
                ServiceState.FAILING,
                exit_code=self._exit_code,
                failed_ms=self._failed_ms,
                mark=mark,
            )
        state = ServiceState.RUNNING if is_running else ServiceState.WAITING
        is_stable = is_running and now >= self._expires_ns
        return ServiceReport(election, name, state, is_stable=is_stable, mark=mark)

    def next_change_ns(self, now: int) -> int:
        """Return the time at which the report may change without any event."""
        return self._expires_ns if now < self._expires_ns else NEVER_NS

    def _set_mark(self, now: int, wall_ms: int) -> None:
        if self._early_exits == FAILING_EXITS or self._term != self._failed_term:
            self._failed_ms, self._failed_term = wall_ms, self._term
        self._mark = FailingMark.NEW if now >= self._forgivable_from_ns else FailingMark.REPEATED

    @property
    def _expires_ns(self) -> int:
        """The time from which the earlier exits no longer count."""
        if self._started_ns is not None:
            return self._started_ns + STABLE_NS - self._batches_ns
        return self._ended_ns + FAILING_MARK_NS

    def _expire(self, now: int) -> None:
        if now >= self._expires_ns:
            self._early_exits, self._mark = 0, FailingMark.NONE
