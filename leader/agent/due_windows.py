"""Delay planned hand-overs while an `is-leader` line is due. `protocol/handover.py` says when and why."""

import asyncio
from collections.abc import Collection

from leader import clock
from leader.agent.election_driver import ElectionDriver
from leader.agent.inventory import LocalInventory
from leader.agent.logs import log
from leader.agent.scheduling import HeartbeatSchedule
from leader.protocol.events import NS_PER_MS, PreemptionDeferred
from leader.protocol.handover import AFTER_DUE_MS, BEFORE_DUE_MS, DueWindow, due_windows, window_minute_ms
from leader.protocol.inventory import NodeInventory

POLL_INTERVAL_S = 0.05
UPDATE_INTERVAL_NS = 5 * clock.SECOND_NS


class DueWindowMonitor:
    """Track the due windows of this node's crontabs for stops, step-downs and preemption."""

    def __init__(self, driver: ElectionDriver, inventory: LocalInventory) -> None:
        self._driver = driver
        self._inventory = inventory
        self._preempting = [name for name, elector in driver.electors.items() if elector.settings.preempt]
        self._windows: dict[str, DueWindow] = {}
        self._computed_for: tuple[NodeInventory, int] | None = None
        self._logged: DueWindow | None = None
        inventory.subscribe(self._update_electors)

    async def run(self, heartbeats: HeartbeatSchedule) -> None:
        """Keep the electors that preempt informed of the next window, until cancelled."""
        while self._preempting:
            await heartbeats.sleep(UPDATE_INTERVAL_NS)
            self._update_electors()

    def _update_electors(self) -> None:
        """Pass the next window, on the monotonic clock, to each elector that preempts."""
        now_ms = clock.wall_ms()
        offset_ns = clock.now_ns() - now_ms * NS_PER_MS
        for election in self._preempting:
            window = self._windows_at(now_ms).get(election)
            bounds_ms = (window.start_ms, window.end_ms) if window else (now_ms, now_ms)
            self._driver.feed(election, PreemptionDeferred(*(ms * NS_PER_MS + offset_ns for ms in bounds_ms)))

    def open_window(self, election: str) -> DueWindow | None:
        """Return the window that delays a hand-over of this node's leadership right now, if any."""
        now_ms = clock.wall_ms()
        window = self._windows_at(now_ms).get(election)
        if window is None or not window.contains(now_ms):
            return None
        elector = self._driver.electors.get(election)
        leads = elector is not None and elector.leads(clock.now_ns())
        return window if leads and self._inventory.check_cron() is not False else None

    def must_wait(self, election: str) -> bool:
        """Return whether a requested hand-over must wait, and log each window that delays one."""
        window = self.open_window(election)
        if window is not None and window != self._logged:
            self._logged = window
            log.info(
                "the hand-over waits until %s, because the `is-leader` line at %s is due",
                clock.utc_iso(window.end_ms),
                window.line.location,
                extra={"fields": {"election": election}},
            )
        return window is not None

    async def wait(self, elections: Collection[str]) -> None:
        """Wait until these elections may be handed over: one window at most, even if the clock is set."""
        deadline = clock.now_ns() + (BEFORE_DUE_MS + AFTER_DUE_MS) * NS_PER_MS
        while any(map(self.must_wait, elections)) and clock.now_ns() < deadline:  # noqa: ASYNC110 - cron's exit raises no event
            await asyncio.sleep(POLL_INTERVAL_S)

    def _windows_at(self, now_ms: int) -> dict[str, DueWindow]:
        """Return the windows by election, evaluating the schedules only once per minute and inventory."""
        inventory = self._inventory.current
        key = inventory, window_minute_ms(now_ms)
        if key != self._computed_for:
            self._computed_for, self._windows = key, due_windows(inventory, now_ms)
        return self._windows
