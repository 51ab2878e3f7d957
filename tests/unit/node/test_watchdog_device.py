"""The commands sent to a watchdog device and the handling of its responses, with a fake ioctl."""

import errno
import os
import struct
from pathlib import Path

import pytest

from leader.node import watchdog_device
from leader.node.watchdog_device import WatchdogDevice, WatchdogDeviceError

FIXED_TIMEOUT = 0x8100
"""The options of a driver whose timeout cannot be set."""


class FakeWatchdogDriver:
    """Responds to ioctl calls as a kernel driver does."""

    def __init__(self) -> None:
        self.options = 0x8180
        self.timeout_s = 60
        self.longest_s = 100
        self.cannot_stop = 0
        self.refuses = False
        self.calls: list[int] = []

    def ioctl(self, _descriptor: int, request: int, buffer: bytearray) -> None:
        """Handle one ioctl call."""
        self.calls.append(request)
        match request:
            case watchdog_device.GETSUPPORT:
                struct.pack_into("II32s", buffer, 0, self.options, 0, b"Soft Watchdog")
            case watchdog_device.SETTIMEOUT if self.refuses:
                raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
            case watchdog_device.SETTIMEOUT:
                self.timeout_s = min(struct.unpack("i", buffer)[0], self.longest_s)
            case watchdog_device.GETTIMEOUT:
                struct.pack_into("i", buffer, 0, self.timeout_s)
            case watchdog_device.SETOPTIONS if self.cannot_stop:
                raise OSError(self.cannot_stop, os.strerror(self.cannot_stop))


@pytest.fixture
def kernel(monkeypatch: pytest.MonkeyPatch) -> FakeWatchdogDriver:
    """Replace ioctl with a fake driver."""
    kernel = FakeWatchdogDriver()
    monkeypatch.setattr(watchdog_device, "ioctl", kernel.ioctl)
    return kernel


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """Return a regular file that records the writes to the device."""
    file = tmp_path / "watchdog"
    file.touch()
    return file


def test_watchdog_device_opens_keeps_alive_and_stops_with_magic_close(
    kernel: FakeWatchdogDriver, path: Path
) -> None:
    """It gets the requested timeout, and the last byte written is a V."""
    device = WatchdogDevice(str(path))
    assert not device.check_access()
    device.open(8)
    assert (kernel.timeout_s, device.identity, device.is_open) == (8, "Soft Watchdog", True)
    device.keep_alive()
    assert path.read_bytes() == b"1"
    assert device.stop()
    assert not device.is_open
    assert path.read_bytes() == b"1V"
    assert watchdog_device.SETOPTIONS in kernel.calls


def test_watchdog_device_with_nowayout_stays_open(kernel: FakeWatchdogDriver, path: Path) -> None:
    """The kernel returns EBUSY. No V is written, and keep-alives still work."""
    kernel.cannot_stop = errno.EBUSY
    device = WatchdogDevice(str(path))
    device.open(8)
    assert not device.stop()
    assert device.is_open
    device.keep_alive()
    assert path.read_bytes() == b"1"
    kernel.cannot_stop = errno.ENOTTY  # a driver that supports only the magic close
    assert device.stop()
    assert path.read_bytes() == b"1V"


@pytest.mark.parametrize(
    ("attribute", "value", "error"),
    [
        pytest.param("longest_s", 4, "waits 4 s, and 8 s are needed: use another one", id="too short"),
        pytest.param("options", FIXED_TIMEOUT, "waits 60 s, and 8 s are needed: use another one", id="fixed"),
        pytest.param("refuses", True, "cannot wait for 8 s, which are needed: use", id="out of range"),
    ],
)
def test_watchdog_device_without_the_needed_timeout_is_rejected(kernel, path, attribute, value, error):
    """The device is stopped again. The kernel's EINVAL must not be mistaken for another problem."""
    setattr(kernel, attribute, value)
    device = WatchdogDevice(str(path))
    with pytest.raises(WatchdogDeviceError, match=f"^the watchdog {path} {error}"):
        device.open(8)
    assert not device.is_open
    assert path.read_bytes() == b"V"


def test_watchdog_device_with_matching_fixed_timeout_is_accepted(
    kernel: FakeWatchdogDriver, path: Path
) -> None:
    """Some hardware supports only one timeout."""
    kernel.options = FIXED_TIMEOUT
    kernel.timeout_s = 8
    device = WatchdogDevice(str(path))
    device.open(8)
    assert device.is_open
    assert device.stop()


def test_regular_file_is_rejected_as_not_a_watchdog(path: Path) -> None:
    """This uses a real file and the kernel's real response."""
    device = WatchdogDevice(str(path))
    with pytest.raises(
        WatchdogDeviceError, match=f"^{path} is not a watchdog device: Inappropriate ioctl for device$"
    ):
        device.open(8)
    assert not device.is_open


def test_missing_watchdog_device_is_reported_without_opening_it(tmp_path: Path) -> None:
    """This happens when its kernel module is not loaded."""
    device = WatchdogDevice(str(tmp_path / "none"))
    assert device.check_access() == f"the watchdog {tmp_path}/none cannot be opened: it is not there"
    with pytest.raises(WatchdogDeviceError, match=r"cannot be opened: No such file or directory$"):
        device.open(8)


def test_busy_watchdog_device_is_reported_as_in_use(monkeypatch: pytest.MonkeyPatch, path: Path) -> None:
    """A service manager may have opened it, with RuntimeWatchdogSec=."""

    def refuse(*_: object) -> int:
        raise OSError(errno.EBUSY, "Device or resource busy")

    monkeypatch.setattr(os, "open", refuse)
    with pytest.raises(WatchdogDeviceError, match="another program has it open"):
        WatchdogDevice(str(path)).open(8)


def test_failed_watchdog_keep_alive_raises_device_error(kernel: FakeWatchdogDriver) -> None:
    """/dev/full is a real device that rejects writes."""
    assert kernel.timeout_s
    device = WatchdogDevice("/dev/full")
    device.open(8)
    with pytest.raises(
        WatchdogDeviceError, match=r"^the watchdog /dev/full cannot be kept alive: No space left on device$"
    ):
        device.keep_alive()
    assert device.stop()


def test_watchdog_device_stays_open_across_exec(kernel: FakeWatchdogDriver, path: Path) -> None:
    """The next program takes over the descriptor, and does not pass it to its own children."""
    assert kernel.timeout_s
    before = WatchdogDevice(str(path))
    assert before.make_inheritable() == ""
    before.open(8)
    descriptor = int(before.make_inheritable())
    assert os.get_inheritable(descriptor)
    after = WatchdogDevice(str(path), descriptor)
    assert after.is_open
    assert not after.check_access()
    assert not os.get_inheritable(descriptor)
    after.keep_alive()
    assert after.stop()
    assert path.read_bytes() == b"1V"


def test_watchdog_ioctl_numbers_match_kernel_encoding() -> None:
    """<asm-generic/ioctl.h> encodes direction, size, type W and number."""

    def number(direction: int, of: int, size: int) -> int:
        return direction << 30 | size << 16 | ord("W") << 8 | of

    assert number(2, 0, struct.calcsize("II32s")) == watchdog_device.GETSUPPORT
    assert number(2, 4, 4) == watchdog_device.SETOPTIONS
    assert number(3, 6, 4) == watchdog_device.SETTIMEOUT
    assert number(2, 7, 4) == watchdog_device.GETTIMEOUT
