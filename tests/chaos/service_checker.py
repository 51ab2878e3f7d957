"""The checker's rules for a service: never two copies of its daemon, and one again after the faults."""

from collections.abc import Iterator

from tests.chaos.history import (
    DAEMON_BROKEN,
    DAEMON_CRASHED,
    NS_PER_S,
    History,
    ServiceRecovery,
    Violation,
    quiet_ns,
)

SERVICE_START_WITHIN_NS = 6 * NS_PER_S
"""Max time until the leader's daemon runs: a slow stop (3.2 s), the restart delay (1 s) and the startup."""
MAX_BACKOFF_NS = 30 * NS_PER_S
"""Max delay before a daemon that has exited by itself is started again."""


def one_daemon_runs_at_most(history: History) -> Iterator[Violation]:
    """Check that no copy of the daemon found their shared lock taken."""
    for event in history.daemons:
        if event.event == "conflict":
            what = f"the daemon started on {event.node} with term {event.term}, beside another copy"
            yield Violation(event.at, "two copies", what)


def the_service_recovers(history: History) -> Iterator[Violation]:
    """Check that the leader's daemon runs again soon after the faults end."""
    for period in history.service_recoveries:
        if not period.is_running:
            yield Violation(period.begin, "service", "the daemon did not run again on the leader")
        elif (late_ns := service_delay_ns(history, period)) > SERVICE_START_WITHIN_NS:
            what = (
                f"the daemon did not run for {late_ns / NS_PER_S:.1f} s, under a leader and with no backoff"
            )
            yield Violation(period.begin, "service", what)


def service_delay_ns(history: History, period: ServiceRecovery) -> int:
    """Return the longest time without overload in which the daemon did not run, though no backoff applied."""
    exits = (DAEMON_CRASHED, DAEMON_BROKEN)
    backoffs = [f.end + MAX_BACKOFF_NS for f in history.faults if f.kind in exits and f.begin < period.begin]
    return quiet_ns(history, max([period.begin, *backoffs]), period.end)
