"""Compare each line of a notification with the copies of a service. An unknown line counts as false."""

import re
from collections.abc import Iterator

from leader.base.durations import MINUTE_MS, SECOND_MS
from tests.virtual.accidents.notifications import ALERT_DELAY_MS, RECOVERY, reported_time_ms

FAILURE = r"on (?P<node>\w+) with exit code (?P<code>\d+)"
DOWN = re.compile(rf"service \w+ is down: it fails {FAILURE}")
MOVED = re.compile(rf"service \w+ moved to (?P<target>\w+): it failed {FAILURE}")
STABLE_MS = MINUTE_MS + 15 * SECOND_MS
"""A service has recovered after a minute of running, at the next of four checks per minute."""


def untrue_service_notifications(cluster) -> Iterator[str]:
    """Yield each alarm that matches no recent failure, and each recovery of a service that was down."""
    for sent in cluster.alerts.received:
        for line in sent.text.splitlines():
            service = re.search(r"service (\w+)", line)
            if service and RECOVERY.match(line):
                if not _working_nodes(cluster.daemon(service[1]), sent.at_ms):
                    yield f"a recovery before the repair: {line}"
            elif not (service and _is_alarm_true(cluster.daemon(service[1]), line, sent.at_ms)):
                yield f"a false alarm: {line}"


def _is_alarm_true(daemon, line: str, at_ms: int) -> bool:
    if down := DOWN.match(line):
        return bool(_recent_failures_ms(daemon, down, at_ms)) and not _working_nodes(daemon, at_ms, STABLE_MS)
    if moved := MOVED.match(line):
        errors_ms = (abs(it - reported_time_ms(line)) for it in _recent_failures_ms(daemon, moved, at_ms))
        return any(it < 2 * SECOND_MS for it in errors_ms) and moved["target"] in _working_nodes(
            daemon, at_ms
        )
    return False


def _recent_failures_ms(daemon, alarm: re.Match, at_ms: int) -> list[int]:
    """Return when a copy exited on the alarm's node with the alarm's exit code."""
    copies = (it for it in daemon.copies if (it.machine.name, str(it.result)) == alarm.group("node", "code"))
    return [it.ended_ms for it in copies if it.result and 0 <= at_ms - it.ended_ms <= ALERT_DELAY_MS]


def _working_nodes(daemon, at_ms: int, min_age_ms: int = SECOND_MS) -> set[str]:
    """Return where a copy had been running for some time. A broken one exits within a second."""
    return {it.machine.name for it in daemon.copies if it.started_ms + min_age_ms < at_ms < it.ended_ms}
