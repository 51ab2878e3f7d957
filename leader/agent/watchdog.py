"""A watchdog device resets the machine if the agent stands still: when is it started, kept alive, stopped?

It runs from before the first request of a claim until nothing that a leadership started is left. Each
renewal keeps it alive, if the reset would still come before the votes are too old to lead by (rule R3); a
leader stops leading a margin before that (`Identity.reserve_ms`). Source of the calls:
Documentation/watchdog/watchdog-api.rst.
"""

import asyncio
import errno
import os
import struct
from dataclasses import dataclass
from fcntl import ioctl

from leader import clock
from leader.agent.election_driver import Conductor
from leader.agent.fitness import Contention
from leader.agent.logs import log
from leader.clock import SECOND_NS
from leader.config.model import WatchdogConfig, WatchdogMode
from leader.protocol.elector import Elector
from leader.protocol.events import NS_PER_MS, Cause, Instant, StepDownAsked
from leader.protocol.tenure import Stage

GETSUPPORT = 0x80285700
SETOPTIONS = 0x80045704
SETTIMEOUT = 0xC0045706
GETTIMEOUT = 0x80045707
"""As <linux/watchdog.h> has them, but on MIPS, PowerPC and SPARC, which count directions otherwise."""
CAN_SET_TIMEOUT = 0x0080
DISABLE_CARD = 0x0001
MAGIC_CLOSE = b"V"
"""Written last before the file is closed, it stops the device; without it, the device runs on."""
SIGN_OF_LIFE = b"1"

_SUPPORT = struct.Struct("II32s")
"""struct watchdog_info: options, firmware version, identity."""
_INT = struct.Struct("i")


class UnusableError(Exception):
    """The device cannot guard this machine; the sentence says why."""


class WatchdogDevice:
    """One device, open or not; whoever opens it must keep it alive."""

    def __init__(self, path: str, inherited: int | None = None) -> None:
        """`inherited` is the descriptor that the process before this one has left open, and running."""
        self.path = path
        self.identity = ""
        self._descriptor = inherited
        if inherited is not None:
            os.set_inheritable(inherited, False)

    @property
    def is_open(self) -> bool:
        """Whether it runs, as far as this process is concerned."""
        return self._descriptor is not None

    def complaint(self) -> str:
        """What keeps this user from opening it, without opening it; empty if nothing does."""
        if self.is_open or os.access(self.path, os.W_OK):
            return ""
        what = "this user may not write to it" if os.path.exists(self.path) else "it is not there"  # noqa: PTH110
        return f"the watchdog {self.path} cannot be opened: {what}"

    def open(self, timeout_s: int) -> None:
        """Start it, with exactly this time-out; if that fails, it is stopped again.

        Raises:
            UnusableError: it cannot be opened, or does not take the time-out.
        """
        if self._descriptor is None:
            try:
                self._descriptor = os.open(self.path, os.O_WRONLY | os.O_CLOEXEC)
            except OSError as error:
                raise UnusableError(f"the watchdog {self.path} cannot be opened: {_why(error)}") from error
        try:
            self._set_up(timeout_s)
        except OSError as error:
            self.stop()
            raise UnusableError(f"{self.path} is no watchdog: {_why(error)}") from error
        except UnusableError:
            self.stop()
            raise

    def _set_up(self, timeout_s: int) -> None:
        support = bytearray(_SUPPORT.size)
        ioctl(self._open, GETSUPPORT, support)
        options, _, identity = _SUPPORT.unpack(support)
        self.identity = identity.split(b"\0")[0].decode(errors="replace")
        if options & CAN_SET_TIMEOUT:
            self._set_timeout(timeout_s)
        kept = bytearray(_INT.size)
        ioctl(self._open, GETTIMEOUT, kept)
        (kept_s,) = _INT.unpack(kept)
        if kept_s != timeout_s:
            raise UnusableError(
                f"the watchdog {self.path} waits {kept_s} s, and {timeout_s} s are needed: use another "
                "one, or another quorum.lease"
            )

    def _set_timeout(self, timeout_s: int) -> None:
        """Ask for this time-out; a driver may take another one, or refuse what is out of its range."""
        try:
            ioctl(self._open, SETTIMEOUT, bytearray(_INT.pack(timeout_s)))
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            raise UnusableError(
                f"the watchdog {self.path} cannot wait for {timeout_s} s, which are needed: use another "
                "one, or another quorum.lease"
            ) from error

    def keep_alive(self) -> None:
        """Let it wait for its whole time-out again.

        Raises:
            UnusableError: it cannot be told.
        """
        try:
            os.write(self._open, SIGN_OF_LIFE)
        except OSError as error:
            raise UnusableError(f"the watchdog {self.path} cannot be kept alive: {_why(error)}") from error

    def stop(self) -> bool:
        """Stop and close it; False if it cannot be stopped (nowayout): then it stays open, and runs on."""
        try:
            ioctl(self._open, SETOPTIONS, bytearray(_INT.pack(DISABLE_CARD)))
        except OSError as error:
            if error.errno == errno.EBUSY:
                return False  # of the others, many drivers know the magic close alone
        try:
            os.write(self._open, MAGIC_CLOSE)
        except OSError:
            pass  # closing it is all that is left to do
        finally:
            os.close(self._open)
            self._descriptor = None
        return True

    def hand_on(self) -> str:
        """Let the program that this process executes find it open; its descriptor, or nothing."""
        if self._descriptor is None:
            return ""
        os.set_inheritable(self._descriptor, True)
        return str(self._descriptor)

    @property
    def _open(self) -> int:
        assert self._descriptor is not None, "it is not open"
        return self._descriptor


def _why(error: OSError) -> str:
    if error.errno == errno.EBUSY:
        return "another program has it open"
    return error.strerror or str(error)


INHERITED = "LEADER_INHERITED_WATCHDOG"
"""Descriptor and path of a device that the process before this one has left running."""

RETRY_S = 5.0
"""How often a device is looked for that could not be used."""

TOO_LATE = "its renewals came too late to keep the watchdog alive"


@dataclass(frozen=True, slots=True)
class Guarded:
    """What of the agent is guarded."""

    conductor: Conductor
    contention: Contention
    lease_ns: int
    started_at: Instant


def device_of(config: WatchdogConfig) -> WatchdogDevice | None:
    """The configured device, if any; one that the process before this one has left running is taken over."""
    descriptor, _, path = os.environ.pop(INHERITED, "").partition(" ")
    left = WatchdogDevice(path, int(descriptor)) if descriptor else None
    if config.mode is not WatchdogMode.OFF and left is not None and path == config.device:
        return left
    if left is not None and not left.stop():
        log.error("the watchdog %s cannot be stopped (nowayout): it resets this machine", path)
    return None if config.mode is WatchdogMode.OFF else WatchdogDevice(config.device)


class Watchdog:
    """The watchdog of one agent."""

    def __init__(self, config: WatchdogConfig, device: WatchdogDevice, guarded: Guarded) -> None:
        self._device = device
        self._required = config.mode is WatchdogMode.REQUIRED
        self._timeout_s = config.timeout_s
        self._timeout_ns = config.timeout_s * SECOND_NS
        self._sure_ns = self._timeout_ns - config.margin_ms * NS_PER_MS
        """How long a leader is one without a renewal; then a margin is left."""
        self._reserve_ns = config.reserve_ms(guarded.lease_ns // NS_PER_MS) * NS_PER_MS
        self._guarded = guarded
        self._complaint = ""
        self._retry_at: Instant = 0
        self._fed_at: Instant = 0
        self._fed_for: Instant = 0
        """The latest moment that the last sign of life may have the machine reset at."""
        self._cannot_stop = False
        self._looking = False
        self._timer: asyncio.TimerHandle | None = None

    # Its life.

    def begin(self) -> None:
        """Guard what this node claims and leads from now on."""
        self._judge()
        if self._device.is_open and not self._is_busy():  # it may have been set for another lease
            self._start(clock.now_ns())
        self._guarded.conductor.changed = self.look
        self.look()

    async def run(self) -> None:
        """Look again and again whether the device can be used, until cancelled."""
        while True:
            await asyncio.sleep(RETRY_S)
            self._judge()

    def close(self, *, hands_on: bool, is_followed: bool = False) -> None:
        """Stop the device, unless something still runs that it guards; or leave it to the next program.

        If one follows in any case, it gets a device that cannot be stopped, too, and keeps that alive.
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
                "the watchdog %s runs on, and resets this machine within %d s: %s",
                self._device.path,
                self._timeout_s,
                "jobs of the last leadership still run"
                if self._is_busy()
                else "it cannot be stopped (nowayout)",
            )

    def look(self) -> None:
        """Start, keep alive or stop the device, by what this node leads and runs now."""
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

    # Whether it is needed, and how long it may wait.

    def _is_busy(self) -> bool:
        guards = self._guarded.conductor.guards
        electors = self._guarded.conductor.electors
        return any(one.tenure is not None or not guards.are_gone(name) for name, one in electors.items())

    def _reset_by(self, name: str, elector: Elector, now: Instant) -> Instant | None:
        """When the machine must be reset at the latest, as far as this election goes; None if it must now."""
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
            return some_day if is_over else None  # what the process before this one led
        return None

    # Telling the device.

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
        log.info("the watchdog %s (%s) guards what this node leads", self._device.path, self._device.identity)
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
        """Be there in time: before the device acts on a leader, and while jobs of an ended leadership run."""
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

    # Saying what is wrong with it.

    def _judge(self) -> None:
        self._complain(self._device.complaint())

    def _complain(self, complaint: str) -> None:
        if complaint and complaint != self._complaint:
            log.warning("%s%s", complaint, "" if self._required else "; this node leads without")
        self._complaint = complaint
        if complaint and self._required:
            self._guarded.contention.forbid(Cause.UNGUARDED, complaint)
        elif self._required:
            self._guarded.contention.allow(Cause.UNGUARDED)
