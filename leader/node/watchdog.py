"""Control of the watchdog, which resets the machine if a leading agent freezes.

The device runs from before a claim's first request until all jobs of the leadership are gone. A renewal
sends a keepalive only if the reset would still come before the votes expire (rule R3). The leader stops
leading a margin before that (`reserve_ms`).

The device resets the machine T whole seconds after a keepalive, which must be within 0.9 of the lease after
the renewal was sent. A reply may take a tenth, so T is 0.8 of the lease. A live agent that has lost its
majority must stop leading before the reset, or every partition would reset a machine. So its votes are valid
only for T minus the margin.
"""

import asyncio
import os

from leader.base import clock
from leader.base.durations import MILLISECOND_NS, SECOND_NS
from leader.base.logs import log
from leader.config.model import WatchdogConfig, WatchdogMode
from leader.election.driver import ElectionDriver
from leader.election.eligibility import EligibilityTracker
from leader.election.rules.elector import Elector
from leader.election.rules.events import Instant, LeadershipEndCause, StepDownRequested
from leader.election.rules.tenure import TenureStage
from leader.node.watchdog_device import WatchdogDevice, WatchdogDeviceError

INHERITED = "LEADER_INHERITED_WATCHDOG"
"""Contains the descriptor and path of a running device inherited at a reload."""

RETRY_S = 5.0
"""The retry interval for an unusable device."""

TOO_LATE = "its renewals came too late to keep the watchdog alive"


def configured_device(config: WatchdogConfig) -> WatchdogDevice | None:
    """Return the configured watchdog device, or None if the watchdog is off.

    After an agent reload, reuse the open device that the previous process passed on.
    """
    descriptor, _, path = os.environ.pop(INHERITED, "").partition(" ")
    inherited = WatchdogDevice(path, int(descriptor)) if descriptor else None
    if config.mode is not WatchdogMode.OFF and inherited is not None and path == config.device:
        return inherited
    if inherited is not None and not inherited.stop():
        log.error("the watchdog %s cannot be stopped (nowayout): it resets this machine", path)
    return None if config.mode is WatchdogMode.OFF else WatchdogDevice(config.device)


class WatchdogController:
    """Controller of the Linux watchdog device, which reboots the machine if the leading agent freezes.

    The device is armed while this node is acquiring the lease, holds it, or still runs jobs under it.
    """

    def __init__(
        self,
        config: WatchdogConfig,
        device: WatchdogDevice,
        *,
        driver: ElectionDriver,
        eligibility: EligibilityTracker,
        lease_ns: int,
        started_at: Instant,
    ) -> None:
        self._device = device
        self._required = config.mode is WatchdogMode.REQUIRED
        self._timeout_s = config.timeout_s
        self._timeout_ns = config.timeout_s * SECOND_NS
        self._safe_ns = self._timeout_ns - config.margin_ms * MILLISECOND_NS
        """How long a leader may lead without a renewal: the timeout minus the margin."""
        self._reserve_ns = config.reserve_ms(lease_ns // MILLISECOND_NS) * MILLISECOND_NS
        self._driver = driver
        self._eligibility = eligibility
        self._lease_ns = lease_ns
        self._started_at = started_at
        self._problem = ""
        self._retry_at: Instant = 0
        self._fed_at: Instant = 0
        self._fed_for: Instant = 0
        """The reset deadline that the last keepalive was sent for."""
        self._cannot_stop = False
        self._updating = False
        self._timer: asyncio.TimerHandle | None = None

    # Lifecycle.

    def start(self) -> None:
        """Start following this node's elections and arm the device when needed."""
        self._check_device()
        if self._device.is_open and not self._is_busy():  # the lease may have changed
            self._arm(clock.now_ns())
        self._driver.on_change = self.update
        self.update()

    async def run(self) -> None:
        """Check periodically that the device is usable, until cancelled."""
        while True:
            await asyncio.sleep(RETRY_S)
            self._check_device()

    def close(self, *, keeps_leading: bool, is_reload: bool = False) -> None:
        """Disarm the watchdog when the agent exits or reloads, or pass it on to the reloaded agent.

        If this node remains the leader (`keeps_leading`), the reloaded agent inherits the armed device and
        continues the keepalives. Otherwise, the outcome depends on the jobs:

        - If jobs are still running, the device stays armed and reboots the machine.
        - If not, the device is disarmed. If that fails during a reload (`is_reload`), it is passed on.
        """
        self._driver.on_change = None
        self._set_timer(None)
        if not self._device.is_open:
            return
        if not keeps_leading and not self._is_busy() and self._device.stop():
            return
        if keeps_leading or (is_reload and not self._is_busy()):
            os.environ[INHERITED] = f"{self._device.make_inheritable()} {self._device.path}"
        else:
            log.error(
                "the watchdog %s keeps running, and resets this machine within %d s: %s",
                self._device.path,
                self._timeout_s,
                "jobs of the last leadership still run"
                if self._is_busy()
                else "it cannot be stopped (nowayout)",
            )

    def update(self) -> None:
        """Arm or feed the watchdog while this node leads or still runs jobs, and disarm it otherwise."""
        if self._updating:
            return
        self._updating = True
        try:
            self._apply(clock.now_ns())
        finally:
            self._updating = False

    def _apply(self, now: Instant) -> None:
        busy = self._is_busy()
        if busy and not self._device.is_open:
            self._arm(now)
        elif not busy and self._device.is_open and not self._cannot_stop:
            self._disarm()
        elif self._device.is_open:
            self._keep_alive(now)

    # Deadlines.

    def _is_busy(self) -> bool:
        guards = self._driver.guards
        electors = self._driver.electors
        return any(
            elector.tenure is not None or not guards.are_gone(name) for name, elector in electors.items()
        )

    def _reset_deadline(self, name: str, elector: Elector, now: Instant) -> Instant | None:
        """Return the time by which the watchdog must reboot this machine if the agent freezes.

        After that time, another node could win the election `name`. Return None if the watchdog must not
        receive a keepalive now.
        """
        tenure = elector.tenure
        if tenure is not None and tenure.leads(now):
            return (tenure.deadline or now) + self._reserve_ns
        far_future = now + 2 * self._timeout_ns
        if tenure is None or tenure.stage in (TenureStage.SAVING_TERM, TenureStage.CLAIMING):
            claims = tenure is not None and tenure.stage is TenureStage.CLAIMING
            deadline = tenure.began + self._safe_ns + self._reserve_ns if tenure and claims else far_future
            return deadline if self._driver.guards.are_gone(name) else None
        if tenure.stage in (TenureStage.SAVING_RESUME, TenureStage.RESUMING):
            is_over = now >= self._started_at + self._safe_ns
            return far_future if is_over else None  # the previous process may have been leading
        return None

    # Device control.

    def _arm(self, now: Instant) -> None:
        if now < self._retry_at and not self._required:
            return
        try:
            self._device.open(self._timeout_s)
        except WatchdogDeviceError as error:
            self._retry_at = now + int(RETRY_S * SECOND_NS)
            self._report_problem(str(error))
            return
        self._report_problem("")
        self._feed(now, 0)
        log.info("the watchdog %s (%s) is armed", self._device.path, self._device.identity)
        self._schedule_update(now)

    def _keep_alive(self, now: Instant) -> None:
        electors = self._driver.electors
        deadlines = [self._reset_deadline(name, elector, now) for name, elector in electors.items()]
        if None not in deadlines:
            reset_by = min(deadline for deadline in deadlines if deadline is not None)
            is_due = (
                reset_by > self._fed_for if self._leads(now) else now - self._fed_at > self._timeout_ns // 8
            )
            if is_due and now + self._timeout_ns <= reset_by:
                self._feed(now, reset_by)
        self._schedule_update(now)

    def _feed(self, now: Instant, reset_by: Instant) -> None:
        try:
            self._device.keep_alive()
        except WatchdogDeviceError as error:
            self._report_problem(str(error))
            return
        self._fed_at, self._fed_for = now, reset_by if self._leads(now) else 0

    def _schedule_update(self, now: Instant) -> None:
        """Schedule the next watchdog check; give up the leadership if a watchdog reboot is imminent."""
        if not self._leads(now):
            self._set_timer(now + (self._lease_ns // 30 if self._is_busy() else self._timeout_ns // 4))
            return
        ends_at = self._fed_at + self._safe_ns
        if now < ends_at:
            self._set_timer(ends_at)
        else:
            self._driver.feed_all(
                StepDownRequested(TOO_LATE, cause=LeadershipEndCause.QUORUM_LOST, cooldown=False)
            )
            self._set_timer(now + self._lease_ns // 30)

    def _leads(self, now: Instant) -> bool:
        return any(elector.leads(now) for elector in self._driver.electors.values())

    def _set_timer(self, at: Instant | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        if at is not None:
            delay_ns = max(MILLISECOND_NS, at - clock.now_ns())
            self._timer = asyncio.get_running_loop().call_later(delay_ns / SECOND_NS, self.update)

    def _disarm(self) -> None:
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

    def _check_device(self) -> None:
        self._report_problem(self._device.check_access())

    def _report_problem(self, problem: str) -> None:
        if problem and problem != self._problem:
            log.warning("%s%s", problem, "" if self._required else "; this node leads without a watchdog")
        self._problem = problem
        if problem and self._required:
            self._eligibility.forbid(LeadershipEndCause.UNGUARDED, problem)
        elif self._required:
            self._eligibility.allow(LeadershipEndCause.UNGUARDED)
