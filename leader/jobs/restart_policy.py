"""When a service's command is started again, and when it counts as failing. Times are passed in."""

from leader.api.lease_policy import NEVER_NS
from leader.base.clock import MILLISECOND_NS, SECOND_NS
from leader.model.services import FAILING_MARK_MS, ServiceReport, ServiceState

STABLE_NS = 60 * SECOND_NS
"""An exit before this time is an early exit. A command that has run this long works."""
FAILING_EXITS = 3
MIN_DELAY_S, MAX_DELAY_S = 1, 30


class ServiceRestartPolicy:
    """Counts the consecutive early exits of one service's command."""

    def __init__(self, election: str, name: str) -> None:
        self._election = election
        self._name = name
        self._started_ns: int | None = None
        """When the command started; None while it is not running."""
        self._ended_ns = 0
        self._early_exits = 0
        self._exit_code = 0
        self._failed_ms = 0

    def on_start(self, now: int) -> None:
        """Record that the command has started."""
        self._expire(now)
        self._started_ns = now

    def on_stop(self, now: int) -> int:
        """Record a stop by `leader`, which is no failure; return the seconds until the next start."""
        self._expire(now)
        self._started_ns, self._ended_ns = None, now
        return MIN_DELAY_S

    def on_exit(self, exit_code: int, now: int, wall_ms: int) -> int:
        """Record that the command has exited by itself; return the seconds until the next start."""
        is_early = not self._is_stable(now)
        self.on_stop(now)
        if not is_early:
            return MIN_DELAY_S
        self._early_exits += 1
        self._exit_code = exit_code
        if self._early_exits == FAILING_EXITS:
            self._failed_ms = wall_ms
        return min(MIN_DELAY_S << min(self._early_exits - 1, 16), MAX_DELAY_S)

    def report(self, now: int) -> ServiceReport:
        """Return the state for the agent."""
        self._expire(now)
        election, name = self._election, self._name
        if self._early_exits >= FAILING_EXITS:
            return ServiceReport(
                election, name, ServiceState.FAILING, exit_code=self._exit_code, failed_ms=self._failed_ms
            )
        if self._started_ns is None:
            return ServiceReport(election, name, ServiceState.WAITING)
        return ServiceReport(election, name, ServiceState.RUNNING, is_stable=self._is_stable(now))

    def next_change_ns(self, now: int) -> int:
        """Return the time at which the report may change without any event."""
        return self._expires_ns if now < self._expires_ns else NEVER_NS

    @property
    def _expires_ns(self) -> int:
        """The time from which the earlier exits no longer count."""
        if self._started_ns is not None:
            return self._started_ns + STABLE_NS
        return self._ended_ns + FAILING_MARK_MS * MILLISECOND_NS

    def _is_stable(self, now: int) -> bool:
        return self._started_ns is not None and now >= self._expires_ns

    def _expire(self, now: int) -> None:
        if now >= self._expires_ns:
            self._early_exits = 0
