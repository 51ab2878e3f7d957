"""Find the periods in which this node's cron was stopped or lacked the crontab or the `leader` command.

A short interruption moves no leadership, but an `is-leader` run that was due meanwhile is lost without a
record. Only the node itself can tell: a restart of cron may fit between two of its heartbeats.

All times are by the local wall clock. No election decision depends on this module.
"""

from leader.base.immutable import immutable
from leader.model.cron_readiness import CronReadiness
from leader.model.inventory import CRONTAB_POLL_MS, CrontabInventory
from leader.model.node_cron import CronDaemonObservation, NodeCronSnapshot

CRON_STARTUP_MS = 500
"""How long a new daemon may take to read the clock. It starts no job of the minute that it reads."""


@immutable
class CronInterruption:
    """A period in which cron may have started no jobs. `node` has the lines that outlasted it."""

    cause: CronReadiness
    since_ms: int
    until_ms: int
    node: NodeCronSnapshot


class CronInterruptionDetector:
    """Detects the end of each interruption of one election's jobs. Call `observe` every few seconds."""

    def __init__(self, election: str) -> None:
        self._election = election
        self._last_ready: tuple[NodeCronSnapshot, CronDaemonObservation] | None = None
        self._was_stopped = self._lacked_lines = False
        self._command_missing_since_ms: int | None = None

    def observe(self, node: NodeCronSnapshot, cron: CronDaemonObservation | None) -> CronInterruption | None:
        """Return the interruption that has ended since the last call, if any."""
        if node.inventory is None or not node.are_lines_reliable:
            return None
        self._was_stopped |= node.status.cron_running is False
        self._lacked_lines |= node.has_lines(self._election) is False
        if cron is None or not (node.status.cron_running and node.has_lines(self._election)):
            return None
        if node.missing_command:
            self._command_missing_since_ms = node.missing_command.last_seen_ms
        elif self._command_missing_since_ms is not None:
            since_ms, self._command_missing_since_ms = self._command_missing_since_ms, None
            return CronInterruption(CronReadiness.NO_COMMAND, since_ms, cron.seen_ms, node)
        return self._find_cron_interruption(node, node.inventory, cron)

    def _find_cron_interruption(
        self, node: NodeCronSnapshot, inventory: CrontabInventory, cron: CronDaemonObservation
    ) -> CronInterruption | None:
        last_ready, self._last_ready = self._last_ready, (node, cron)
        lacked_lines, self._lacked_lines = self._lacked_lines, False
        started_ms = cron.started_ms + CRON_STARTUP_MS
        if last_ready is None:
            return (
                CronInterruption(CronReadiness.NO_DAEMON, 0, started_ms, node) if self._was_stopped else None
            )
        last_node, last_cron = last_ready
        if lacked_lines:
            since_ms, until_ms = last_cron.seen_ms - CRONTAB_POLL_MS, max(started_ms, node.status.changed_ms)
            restored = last_node.updated(node.status, inventory)
            return CronInterruption(CronReadiness.NO_LINES, since_ms, until_ms, restored)
        if cron.pid != last_cron.pid and started_ms > last_cron.seen_ms:
            return CronInterruption(CronReadiness.NO_DAEMON, last_cron.seen_ms, started_ms, node)
        return None
