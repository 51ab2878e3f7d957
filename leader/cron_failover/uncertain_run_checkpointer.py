"""Keep the shared checkpoints of `is-leader` runs. `uncertain_run_checkpoint.py` has the rules."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace

from leader.base import clock
from leader.config.model import Config
from leader.cron_failover.handover import is_leader_lines
from leader.cron_failover.uncertain_run_checkpoint import (
    IsLeaderCheckpoint,
    LocalLeadership,
    advance_checkpoint,
    backdate_lines,
    skip_reported_period,
)
from leader.cron_failover.uncertain_runs import MAX_CALL_DELAY_MS, LeaderlessPeriod
from leader.election.rules.elector import Elector
from leader.election.rules.events import NS_PER_MS
from leader.inventory.cron_interruptions import CRON_STARTUP_MS
from leader.inventory.local_inventory import LocalCrontabInventory
from leader.inventory.model import SCAN_TIMEOUT_S, NodeCronSnapshot
from leader.node.membership import NodeRegistry
from leader.node.registry_entry import IS_LEADER_CHECKPOINT
from leader.records.table import ReplicatedRecordTable

MAX_SCAN_WAIT_NS = 2 * SCAN_TIMEOUT_S * clock.SECOND_NS
"""A leader whose lines stay unknown for longer is not expected to confirm runs."""

PeriodReporter = Callable[[NodeCronSnapshot, str, LeaderlessPeriod], None]
"""Reports a node's `is-leader` lines of one election that were due in a period."""


class IsLeaderCheckpointer:
    """Advances the checkpoint of each election that this node leads."""

    def __init__(  # noqa: PLR0913 - keyword arguments
        self,
        config: Config,
        table: ReplicatedRecordTable[IsLeaderCheckpoint | None],
        *,
        electors: Mapping[str, Elector],
        inventory: LocalCrontabInventory,
        registry: NodeRegistry,
        alive: Callable[[], Collection[str]],
        is_synced: Callable[[], bool],
    ) -> None:
        """`is_synced` returns whether the first sync of `table` is over."""
        self._config = config
        self._table = table
        self._electors = electors
        self._inventory = inventory
        self._registry = registry
        self._alive = alive
        self._is_synced = is_synced
        self._lines_reliable_at = 0
        self._leaderships: dict[str, LocalLeadership] = {}
        """By election, those that the last update was able to confirm."""

    @property
    def needs_updates(self) -> bool:
        """Whether `update` may have work to do, even if this node has no `is-leader` lines."""
        return not self._is_synced() or any(self._table.get(election) for election in self._led_terms())

    def will_check(self, election: str, period: LeaderlessPeriod) -> bool:
        """Return whether a period is still ahead of the checkpoint, and so is left to `update`."""
        checkpoint = self._get(election)
        return not self._is_synced() or (checkpoint is not None and not self.has_checked(election, period))

    def has_checked(self, election: str, period: LeaderlessPeriod) -> bool:
        """Return whether the runs up to the end of a period were confirmed or reported."""
        checkpoint = self._get(election)
        return checkpoint is not None and checkpoint.checked_ms + MAX_CALL_DELAY_MS >= period.until_ms

    def refresh_cron_status(self, now_ms: int) -> None:
        """Check cron if a confirmation is due, because it may have died since the inventory's last poll."""
        for election, term in self._led_terms().items():
            checkpoint = self._get(election)
            if checkpoint is not None and not checkpoint.is_current(term, now_ms):
                self._inventory.check_cron()
                return

    def on_reported(self, election: str, period: LeaderlessPeriod, node: NodeCronSnapshot) -> None:
        """Note that this node has published a report on the lines of `node` that were due in a period."""
        if checkpoint := self._get(election):
            node = backdate_lines(node, election, checkpoint, clock.wall_ms())
            self._table.put(election, skip_reported_period(checkpoint, period, node, election))

    def update(self, report: PeriodReporter, now_ms: int, *, is_final: bool = False) -> None:
        """Confirm the minutes up to `now_ms`, and call `report` with each period that nobody confirmed.

        `is_final` writes the checkpoints even within a minute, so that a reloaded agent can continue them.
        """
        node = self._inventory.current
        if node.are_lines_reliable:
            self._lines_reliable_at = clock.now_ns()
        self._leaderships.clear()
        if not self._is_synced():
            return  # the first checkpoint would overwrite one that this node has not received yet
        if self._has_older_agent():
            # It confirms nothing while it leads, so all its runs would be reported.
            for election in self._electors:
                self._remove(election)
            return
        for election, term in self._led_terms().items():
            if not (node.are_lines_reliable and is_leader_lines(node, election)):
                self._remove_if_unable_to_confirm(election)
                continue
            leadership = self._leaderships[election] = self._leadership(election, term)
            checkpoint = self._get(election)
            if is_final or checkpoint is None or not checkpoint.is_current(term, now_ms):
                self._advance(leadership, report, now_ms)

    def on_planned_handover(self, report: PeriodReporter, election: str, term: int, now_ms: int) -> None:
        """Confirm the minutes up to `now_ms`, because this node has just stopped leading on purpose."""
        leadership, node = self._leaderships.pop(election, None), self._inventory.current
        if leadership is None or leadership.term != term:
            return
        if not (node.are_lines_reliable and is_leader_lines(node, election)):
            return  # the crontab has changed since the last update
        self._inventory.check_cron()  # it may have died since the inventory's last poll
        leadership = replace(leadership, cron_since_ms=self._cron_since_ms(election))
        self._advance(leadership, report, now_ms)

    def _advance(self, leadership: LocalLeadership, report: PeriodReporter, now_ms: int) -> None:
        election, checkpoint = leadership.election, self._get(leadership.election)
        node = backdate_lines(self._inventory.current, election, checkpoint, now_ms)
        checkpoint, period = advance_checkpoint(checkpoint, leadership, node, now_ms)
        if period is not None:
            # The report comes first, so that a crash repeats it instead of losing it.
            report(node, election, period)
        self._table.put(election, checkpoint)

    def _get(self, election: str) -> IsLeaderCheckpoint | None:
        checkpoint = self._table.get(election)
        # A checkpoint from a clock that was ahead would hide every period until that time.
        if checkpoint is not None and checkpoint.checked_ms > clock.wall_ms() + MAX_CALL_DELAY_MS:
            return None
        return checkpoint

    def _remove(self, election: str) -> None:
        if self._table.get(election) is not None:
            self._table.put(election, None)

    def _remove_if_unable_to_confirm(self, election: str) -> None:
        """Remove the checkpoint if this leader may run jobs that it does not know as `is-leader` lines."""
        node = self._inventory.current
        if node.has_lines(election) is False:
            return  # without a crontab the runs are really lost, and the next leader must report them
        unknown_since = max(self._lines_reliable_at, self._electors[election].role_since)
        if node.are_lines_reliable or clock.now_ns() - unknown_since > MAX_SCAN_WAIT_NS:
            self._remove(election)

    def _led_terms(self) -> dict[str, int]:
        now = clock.now_ns()
        return {
            name: elector.leading_term(now) for name, elector in self._electors.items() if elector.leads(now)
        }

    def _has_older_agent(self) -> bool:
        nodes = self._registry.nodes().items()
        older = {node for node, (_, entry) in nodes if IS_LEADER_CHECKPOINT not in entry.features}
        # The registry may still show this node's entry from before an upgrade.
        older.discard(self._config.node.name)
        return bool(older) and not older.isdisjoint(self._alive())

    def _leadership(self, election: str, term: int) -> LocalLeadership:
        since_ms = clock.wall_ms() - (clock.now_ns() - self._electors[election].role_since) // NS_PER_MS
        lease_ms = self._config.quorum.held_lease_ms
        return LocalLeadership(election, term, lease_ms, since_ms, self._cron_since_ms(election))

    def _cron_since_ms(self, election: str) -> int | None:
        if daemon := self._inventory.cron_daemon:
            return daemon.started_ms + CRON_STARTUP_MS
        # Without `follow_cron`, cron may run where this agent cannot see it, such as in another container.
        is_down = self._inventory.current.status.cron_running is False
        return None if is_down and self._config.elections[election].follow_cron else 0
