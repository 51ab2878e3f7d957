"""Control of the watchdog, which resets the machine if a leading agent freezes.

The device runs from before a claim's first request until all jobs of the leadership are gone. A renewal
sends a keepalive only if the reset would still come before the votes expire (rule R3). The leader stops
leading a margin before that (`reserve_ms`).
"""

import asyncio
import os
from dataclasses import dataclass

from leader import clock
from leader.agent.election_driver import Conductor
from leader.agent.eligibility import Contention
from leader.agent.logs import log
from leader.agent.watchdog_device import (
    UnusableError,
    WatchdogDevice,
)
from leader.clock import SECOND_NS
from leader.config.model import WatchdogConfig, WatchdogMode
from leader.protocol.elector import Elector
from leader.protocol.events import NS_PER_MS, Cause, Instant, StepDownAsked
from leader.protocol.tenure import Stage

INHERITED = "LEADER_INHERITED_WATCHDOG"
"""Holds the descriptor and path of a running device inherited at a reload."""

RETRY_S = 5.0
"""The retry interval for an unusable device."""

TOO_LATE = "its renewals came too late to keep the watchdog alive"


@dataclass(frozen=True, slots=True)
class Guarded:
    """The agent components and timing that the watchdog controller depends on."""

    conductor: Conductor
    contention: Contention
    lease_ns: int
    started_at: Instant


def device_of(config: WatchdogConfig) -> WatchdogDevice | None:
    """Return the configured watchdog device, if any, adopting one inherited at a reload."""
    descriptor, _, path = os.environ.pop(INHERITED, "").partition(" ")
    left = WatchdogDevice(path, int(descriptor)) if descriptor else None
    if config.mode is not WatchdogMode.OFF and left is not None and path == config.device:
        return left
    if left is not None and not left.stop():
        log.error("the watchdog %s cannot be stopped (nowayout): it resets this machine", path)
    return None if config.mode is WatchdogMode.OFF else WatchdogDevice(config.device)


class Watchdog:
    """Keep the watchdog device armed while this node claims, leads or still runs jobs."""

    def __init__(self, config: WatchdogConfig, device: WatchdogDevice, guarded: Guarded) -> None:
        self._device = device
        self._required = config.mode is WatchdogMode.REQUIRED
        self._timeout_s = config.timeout_s
        self._timeout_ns = config.timeout_s * SECOND_NS
        self._sure_ns = self._timeout_ns - config.margin_ms * NS_PER_MS
        """How long a leader may lead without a renewal: the timeout minus the margin."""
        self._reserve_ns = config.reserve_ms(guarded.lease_ns // NS_PER_MS) * NS_PER_MS
        self._guarded = guarded
        self._complaint = ""
        self._retry_at: Instant = 0
        self._fed_at: Instant = 0
        self._fed_for: Instant = 0
        """The reset deadline that the last keepalive was sent for."""
        self._cannot_stop = False
        self._looking = False
        self._timer: asyncio.TimerHandle | None = None

    # Lifecycle.

    def begin(self) -> None:
        """Start following this node's elections and arm the device when needed."""
        self._judge()
        if self._device.is_open and not self._is_busy():  # the lease may have changed
            self._start(clock.now_ns())
        self._guarded.conductor.changed = self.look
        self.look()

    async def run(self) -> None:
        """Check periodically that the device is usable, until cancelled."""
        while True:
            await asyncio.sleep(RETRY_S)
            self._judge()

    def close(self, *, hands_on: bool, is_followed: bool = False) -> None:
        """Stop the device unless jobs still run, or pass it to the next process if `keeps_leading`.

        Any reload also passes on a device that cannot be stopped, so that it is kept alive.
        """
        self._guarded.conductor.changed = None
        self._set_timer(None)
        if not self._device.is_open:
            return
        if not hands_on and not self._is_busy() and self._device.stop():
            return
        if hands_on or (is_followed and not self._is_busy()):
            os.environ[INHERITED] = f"{self._device.hand_on()} {self._device.path}"
        else:
            log.error(
                "the watchdog %s keeps running, and resets this machine within %d s: %s",
                self._device.path,
                self._timeout_s,
                "jobs of the last leadership still run"
                if self._is_busy()
                else "it cannot be stopped (nowayout)",
            )

    def look(self) -> None:
        """Start, keep alive or stop the device to match this node's leaderships and jobs."""
        if self._looking:
            return
        self._looking = True
        try:
            self._act(clock.now_ns())
        finally:
            self._looking = False

    def _act(self, now: Instant) -> None:
        busy = self._is_busy()
        if busy and not self._device.is_open:
            self._start(now)
        elif not busy and self._device.is_open and not self._cannot_stop:
            self._stop()
        elif self._device.is_open:
            self._keep_alive(now)

    # Deadlines.

    def _is_busy(self) -> bool:
        guards = self._guarded.conductor.guards
        electors = self._guarded.conductor.electors
        return any(one.tenure is not None or not guards.are_gone(name) for name, one in electors.items())

    def _reset_by(self, name: str, elector: Elector, now: Instant) -> Instant | None:
        """Return the latest safe reset time for an election, or None if no keepalive is allowed."""
        tenure = elector.tenure
        if tenure is not None and tenure.leads(now):
            return (tenure.deadline or now) + self._reserve_ns
        some_day = now + 2 * self._timeout_ns
        if tenure is None or tenure.stage in (Stage.SAVING_TERM, Stage.CLAIMING):
            claims = tenure is not None and tenure.stage is Stage.CLAIMING
            moment = tenure.began + self._sure_ns + self._reserve_ns if tenure and claims else some_day
            return moment if self._guarded.conductor.guards.are_gone(name) else None
        if tenure.stage in (Stage.SAVING_RESUME, Stage.RESUMING):
            is_over = now >= self._guarded.started_at + self._sure_ns
            return some_day if is_over else None  # the previous process may have been leading
        return None

    # Device control.

    def _start(self, now: Instant) -> None:
        if now < self._retry_at and not self._required:
            return
        try:
            self._device.open(self._timeout_s)
        except UnusableError as error:
            self._retry_at = now + int(RETRY_S * SECOND_NS)
            self._complain(str(error))
            return
        self._complain("")
        self._feed(now, 0)
        log.info("the watchdog %s (%s) is armed", self._device.path, self._device.identity)
        self._watch_the_end(now)

    def _keep_alive(self, now: Instant) -> None:
        electors = self._guarded.conductor.electors
        moments = [self._reset_by(name, elector, now) for name, elector in electors.items()]
        if None not in moments:
            reset_by = min(moment for moment in moments if moment is not None)
            is_news = (
                reset_by > self._fed_for if self._leads(now) else now - self._fed_at > self._timeout_ns // 8
            )
            if is_news and now + self._timeout_ns <= reset_by:
                self._feed(now, reset_by)
        self._watch_the_end(now)

    def _feed(self, now: Instant, reset_by: Instant) -> None:
        try:
            self._device.keep_alive()
        except UnusableError as error:
            self._complain(str(error))
            return
        self._fed_at, self._fed_for = now, reset_by if self._leads(now) else 0

    def _watch_the_end(self, now: Instant) -> None:
        """Schedule the next update, or step down if the device is about to reset a leader."""
        if not self._leads(now):
            self._set_timer(
                now + (self._guarded.lease_ns // 30 if self._is_busy() else self._timeout_ns // 4)
            )
            return
        ends_at = self._fed_at + self._sure_ns
        if now < ends_at:
            self._set_timer(ends_at)
        else:
            self._guarded.conductor.feed_all(StepDownAsked(TOO_LATE, cause=Cause.QUORUM_LOST, rests=False))
            self._set_timer(now + self._guarded.lease_ns // 30)

    def _leads(self, now: Instant) -> bool:
        return any(elector.leads(now) for elector in self._guarded.conductor.electors.values())

    def _set_timer(self, at: Instant | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        if at is not None:
            delay_ns = max(NS_PER_MS, at - clock.now_ns())
            self._timer = asyncio.get_running_loop().call_later(delay_ns / SECOND_NS, self.look)

    def _stop(self) -> None:
        self._set_timer(None)
        if not self._device.stop():
            self._cannot_stop = True
            log.warning(
                "the watchdog %s cannot be stopped (nowayout): it is kept alive while this agent runs, and "
                "resets this machine %d s after that ends",
                self._device.path,
                self._timeout_s,
            )
            self._keep_alive(clock.now_ns())

    # Error reporting.

    def _judge(self) -> None:
        self._complain(self._device.complaint())

    def _complain(self, complaint: str) -> None:
        if complaint and complaint != self._complaint:
            log.warning("%s%s", complaint, "" if self._required else "; this node leads without a watchdog")
        self._complaint = complaint
        if complaint and self._required:
            self._guarded.contention.forbid(Cause.UNGUARDED, complaint)
        elif self._required:
            self._guarded.contention.allow(Cause.UNGUARDED)
