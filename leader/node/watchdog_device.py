"""Access to a Linux watchdog device. Source: the kernel's Documentation/watchdog/watchdog-api.rst."""

import errno
import os
import struct
from fcntl import ioctl

GETSUPPORT = 0x80285700
SETOPTIONS = 0x80045704
SETTIMEOUT = 0xC0045706
GETTIMEOUT = 0x80045707
"""From <linux/watchdog.h>. MIPS, PowerPC and SPARC encode the direction bits differently."""
CAN_SET_TIMEOUT = 0x0080
DISABLE_CARD = 0x0001
MAGIC_CLOSE = b"V"
"""Writing this just before closing stops the device; otherwise it keeps running."""
KEEPALIVE = b"1"

_SUPPORT = struct.Struct("II32s")
"""struct watchdog_info: options, firmware version, identity."""
_INT = struct.Struct("i")


class WatchdogDeviceError(Exception):
    """The watchdog device cannot be opened, configured or kept alive."""


class WatchdogDevice:
    """A Linux watchdog device. Once opened, it resets the machine unless it is kept alive."""

    def __init__(self, path: str, inherited: int | None = None) -> None:
        """Store the path of the watchdog device without opening it.

        `inherited` is the device's open file descriptor, if the previous agent passed it on at a reload.
        """
        self.path = path
        self.identity = ""
        self._descriptor = inherited
        if inherited is not None:
            os.set_inheritable(inherited, False)

    @property
    def is_open(self) -> bool:
        """Whether this process has the device open."""
        return self._descriptor is not None

    def check_access(self) -> str:
        """Return why this user cannot open the watchdog device, or "" if it is accessible.

        The check does not open the device, because that would arm it.
        """
        if self.is_open or os.access(self.path, os.W_OK):
            return ""
        reason = "this user may not write to it" if os.path.exists(self.path) else "it is not there"  # noqa: PTH110
        return f"the watchdog {self.path} cannot be opened: {reason}"

    def open(self, timeout_s: int) -> None:
        """Arm the watchdog with exactly this timeout in seconds, disarming it again on failure.

        Raises:
            WatchdogDeviceError: the device cannot be opened or rejects the timeout.
        """
        if self._descriptor is None:
            try:
                self._descriptor = os.open(self.path, os.O_WRONLY | os.O_CLOEXEC)
            except OSError as error:
                raise WatchdogDeviceError(
                    f"the watchdog {self.path} cannot be opened: {_describe_error(error)}"
                ) from error
        try:
            self._set_up(timeout_s)
        except OSError as error:
            self.stop()
            raise WatchdogDeviceError(
                f"{self.path} is not a watchdog device: {_describe_error(error)}"
            ) from error
        except WatchdogDeviceError:
            self.stop()
            raise

    def _set_up(self, timeout_s: int) -> None:
        support = bytearray(_SUPPORT.size)
        ioctl(self._open_descriptor, GETSUPPORT, support)
        options, _, identity = _SUPPORT.unpack(support)
        self.identity = identity.split(b"\0")[0].decode(errors="replace")
        if options & CAN_SET_TIMEOUT:
            self._set_timeout(timeout_s)
        actual = bytearray(_INT.size)
        ioctl(self._open_descriptor, GETTIMEOUT, actual)
        (actual_s,) = _INT.unpack(actual)
        if actual_s != timeout_s:
            raise WatchdogDeviceError(
                f"the watchdog {self.path} waits {actual_s} s, and {timeout_s} s are needed: use another "
                "one, or another quorum.lease"
            )

    def _set_timeout(self, timeout_s: int) -> None:
        """Request a timeout. The driver may choose another or reject one that is out of range."""
        try:
            ioctl(self._open_descriptor, SETTIMEOUT, bytearray(_INT.pack(timeout_s)))
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            raise WatchdogDeviceError(
                f"the watchdog {self.path} cannot wait for {timeout_s} s, which are needed: use another "
                "one, or another quorum.lease"
            ) from error

    def keep_alive(self) -> None:
        """Restart the watchdog's countdown to a reboot.

        Raises:
            WatchdogDeviceError: the write to the device failed.
        """
        try:
            os.write(self._open_descriptor, KEEPALIVE)
        except OSError as error:
            raise WatchdogDeviceError(
                f"the watchdog {self.path} cannot be kept alive: {_describe_error(error)}"
            ) from error

    def stop(self) -> bool:
        """Disarm and close the watchdog; return False if its driver forbids disarming (`nowayout`)."""
        try:
            ioctl(self._open_descriptor, SETOPTIONS, bytearray(_INT.pack(DISABLE_CARD)))
        except OSError as error:
            if error.errno == errno.EBUSY:
                return False  # other errors are fine: many drivers support only the magic close
        try:
            os.write(self._open_descriptor, MAGIC_CLOSE)
        except OSError:
            pass  # closing it is all that is left to do
        finally:
            os.close(self._open_descriptor)
            self._descriptor = None
        return True

    def make_inheritable(self) -> str:
        """Keep the device's file descriptor open across exec, and return its number as a string.

        Return "" if the device is closed.
        """
        if self._descriptor is None:
            return ""
        os.set_inheritable(self._descriptor, True)
        return str(self._descriptor)

    @property
    def _open_descriptor(self) -> int:
        assert self._descriptor is not None, "it is not open"
        return self._descriptor


def _describe_error(error: OSError) -> str:
    if error.errno == errno.EBUSY:
        return "another program has it open"
    return error.strerror or str(error)
