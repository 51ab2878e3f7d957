"""A simulated agent with the real inventory, hand-over waits, and recorder of lost `is-leader` runs.

This module connects them as `leader/agent` does. An older version is the current code without the shared
tables that it lacks: 0.3 saves no dates of lines, and 0.2 no checkpoints either.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Mapping
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from leader.agent.agent import FINAL_REPLICATION_TIMEOUT_S
from leader.base import clock
from leader.base.event_bus import AgentEvent
from leader.config.model import JobsConfig
from leader.cron_failover.blackout_monitor import HandoverBlackoutMonitor, wait_for_blackouts
from leader.election.rules.calls import PublishedLeaseRecord
from leader.election.rules.events import NS_PER_MS, LeadershipEnded, LeadershipGained, LeaseClaimFailed
from leader.election.shutdown import ShutdownPlan
from leader.inventory.local_inventory import LocalCrontabInventory
from leader.membership.entry import FEATURES, IS_LEADER_CHECKPOINT, PublishedLeadershipEndCause
from leader.missed_runs.records import IS_LEADER_LINES_SCHEMA, LEASE_CHECK_SCHEMA
from leader.missed_runs.service import PossiblyMissedRunRecorder
from tests.simulation import registry
from tests.simulation.cron_agent import ELECTION, CronAgent
from tests.simulation.event_loop import Replacement
from tests.simulation.is_leader_checker import LostRunChecker
from tests.simulation.is_leader_machine import CURRENT_VERSION, IsLeaderMachine
from tests.simulation.jobs_history_agent import JobHistoryAgent
from tests.simulation.machine import AgentSettings
from tests.simulation.network import Notifications

POLL_S = 0.25
MISSING_TABLE = SimpleNamespace(get=lambda _key: None, put=lambda _key, _value: None)


class IsLeaderAgent(CronAgent, JobHistoryAgent):
    """One incarnation of one machine's agent."""

    def __init__(
        self,
        machines: Mapping[str, IsLeaderMachine],
        checker: LostRunChecker,
        setup: AgentSettings,
        *arguments: Any,
    ) -> None:
        self.machine, self._checker = machines[setup.node], checker
        self._is_stopping = False
        self._last_seen_term = 0
        super().__init__(machines, setup, *arguments)

    # Wiring.

    def _replacements(self) -> Iterator[Replacement]:
        yield from super()._replacements()
        yield from self.machine.replacements()
        yield clock, "wall_ns", lambda: self.machine.wall_ms * NS_PER_MS
        yield clock, "monotonic_ns", lambda: self.now

    def _make_components(self) -> None:
        super()._make_components()
        version = self.machine.version
        self._checkpoints = MISSING_TABLE if version == "0.2" else self.records.table(LEASE_CHECK_SCHEMA)
        self._dates = (
            self.records.table(IS_LEADER_LINES_SCHEMA) if version == CURRENT_VERSION else MISSING_TABLE
        )
        self._config.jobs, self._config.api = JobsConfig(), SimpleNamespace(group="")
        self._config.elections = {ELECTION: SimpleNamespace(follow_cron=True)}
        self.registry._decode = self._decode_entry
        self.inventory = LocalCrontabInventory(
            self._config, Path("/socket"), self._heartbeats, Path("/nonexistent")
        )
        self.machine.published = self.inventory.current

    def _decode_entry(self, node: str, text: str) -> SimpleNamespace:
        machine = self._hosts[node]
        features = set(FEATURES) - {IS_LEADER_CHECKPOINT} if machine.version == "0.2" else FEATURES
        published = registry.read(text)
        entry = SimpleNamespace(priorities={ELECTION: 1}, features=features, roles={}, ended=published.ended)
        entry.readiness = {ELECTION: published.cron}
        return SimpleNamespace(entry=entry)

    def own_ends(self) -> tuple[PublishedLeadershipEndCause, ...]:
        """Return why this machine's last leadership has ended."""
        return self.machine.ended

    def _heartbeat_offset_ns(self) -> int:
        # The recorder then wakes with each heartbeat, just before its reply brings the registry.
        return self._heartbeats.started_at % self._heartbeats.interval_ns

    def _background_work(self) -> Iterator[Coroutine[Any, Any, None]]:
        yield from super()._background_work()
        yield self.inventory.run()

    def start(self) -> None:
        """Start the elections, and then the components that need the electors."""
        super().start()
        self._time.count("agent starts")
        with self.loop.installed():
            self._start_recorder()

    def _start_recorder(self) -> None:
        driver = SimpleNamespace(electors=self.electors, wait_until=_poll_until)
        self._blackouts = HandoverBlackoutMonitor(driver, self.inventory)
        self.recorder = PossiblyMissedRunRecorder(
            self._config,
            self._directory,
            checkpoints=self._checkpoints,
            line_histories=self._dates,
            cluster=self.cluster,
            cron=self.inventory,
            driver=driver,
            event_bus=self._event_bus,
            registry=self.registry,
            is_synced=lambda: self.records.is_first_sync_over,
            is_restart=False,
        )
        self.inventory.listeners += self.recorder.on_inventory_change, self._on_inventory_change
        self._event_bus.subscribe(self._checker.on_event)
        is_reloaded, self.machine.is_reloading = self.machine.is_reloading, False
        self.loop.create_task(self.recorder.run(self._heartbeats, is_reloaded=is_reloaded))
        self.loop.create_task(self.recorder.file.run())

    # Events.

    def _on_inventory_change(self) -> None:
        self._inventory = self.machine.published = self.inventory.current
        self._after_callback(self._observe)

    def _on_role_change(
        self, election: str, effect: LeadershipGained | LeadershipEnded | LeaseClaimFailed
    ) -> None:
        super()._on_role_change(election, effect)
        if isinstance(effect, LeadershipGained):
            self._time.count(f"version {self.machine.version} leads")
            self._send_event({"event": "gained", "term": effect.holder.term, "resumed": effect.resumed})
        elif isinstance(effect, LeadershipEnded):
            self.machine.on_leadership_end(effect.holder.term, effect.cause)
            self._checker.on_leadership_end(self.machine, effect.cause)
            self._send_event({"event": "lost", "term": effect.holder.term, "cause": effect.cause})

    def _send_event(self, event: AgentEvent) -> None:
        # A resumed leadership begins before the recorder exists.
        self.loop.call_soon(lambda: self.recorder.on_event({"election": ELECTION, **event}))

    def notice(self, name: str, notices: Notifications) -> None:
        """Handle an instance's notifications, and show its lease records to the recorder."""
        super().notice(name, notices)
        for published in notices:
            if isinstance(published, PublishedLeaseRecord):
                self.act(partial(self.recorder.gaps.on_record, ELECTION, published.record))
        holder = self.electors[ELECTION].election_state.current_holder(self.now)
        if holder is not None and holder.term != self._last_seen_term:
            self._last_seen_term = holder.term
            self._send_event({"event": "leader-changed"})

    # Planned hand-overs.

    def ask_to_step_down(self, to: str | None) -> None:
        """Hand over once no line is due."""
        self._after_blackout(partial(super().ask_to_step_down, to))

    def leave(self, leaving: ShutdownPlan, gone: Callable[[], None]) -> None:
        """Stop or reload once no line is due."""
        leave = super().leave

        def begin() -> None:
            self.act(partial(self.recorder.update, is_final=True))
            leave(leaving, lambda: self.spawn(close))

        async def close() -> None:
            if not leaving.is_reload and self.records.has_majority():
                await self.records.wait_replicated(FINAL_REPLICATION_TIMEOUT_S)
            self.recorder.close()
            self.machine.is_reloading = leaving.is_reload
            self._after_callback(gone)

        if not self._is_stopping:
            self._is_stopping = True
            self._after_blackout(begin)

    def _after_blackout(self, action: Callable[[], None]) -> None:
        async def wait() -> None:
            await wait_for_blackouts(self._blackouts.must_wait, (ELECTION,))
            self._after_callback(action)

        self.spawn(wait)


async def _poll_until(condition: Callable[[], bool]) -> None:
    while not condition():  # noqa: ASYNC110 - the simulated elections raise no event
        await asyncio.sleep(POLL_S)
