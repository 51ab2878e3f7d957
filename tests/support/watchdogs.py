"""A fake watchdog device: a FIFO for writes, and a wrapper program that handles the ioctl calls.

Like the kernel's, it counts down once opened, restarts the countdown on each byte, and stops when closed
after a `V`. On timeout, it resets the machine.
"""

import contextlib
import os
import select
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

from leader.base.clock import now_ns
from tests.support.polling import NS_PER_S

FAKE_WATCHDOG_SCRIPT = """
import errno, os, struct, sys
from leader.node import watchdog_device
path = sys.argv.pop(1)
kept = 60
def ioctl(descriptor, request, buffer):
    global kept
    with open(path + ".calls") as file:
        says = file.read().split()
    if request == watchdog_device.GETSUPPORT:
        struct.pack_into("II32s", buffer, 0, 0x8180, 0, b"Stand-in")
    elif request == watchdog_device.SETTIMEOUT:
        kept = struct.unpack("i", buffer)[0]
        with open(path + ".new", "w") as file:
            file.write(str(kept))
        os.replace(path + ".new", path + ".timeout")  # its clock reads it meanwhile
    elif request == watchdog_device.GETTIMEOUT:
        struct.pack_into("i", buffer, 0, kept)
    elif "nowayout" in says:
        raise OSError(errno.EBUSY, "busy")
watchdog_device.ioctl = ioctl
from leader.__main__ import main
main()
"""
"""Runs `leader` with ioctl calls that emulate Linux's softdog."""


class FakeWatchdog:
    """A fake device and its timer. `reset` is called once if a keepalive is late."""

    def __init__(self, directory: Path, reset: Callable[[], None]) -> None:
        self.path = directory / "watchdog"
        self.program = directory / "guarded.py"
        self.program.write_text(FAKE_WATCHDOG_SCRIPT)
        self.written = b""
        self.gaps_ns: list[int] = []
        """The intervals between keepalives while the timer was running."""
        self.reset_at: int | None = None
        self._reset = reset
        self._ends = threading.Event()
        os.mkfifo(self.path)
        self.say("")

    def say(self, words: str) -> None:
        """Set the device's options. Only `nowayout` is supported."""
        self.path.with_suffix(".calls").write_text(words)

    @property
    def timeout_s(self) -> int:
        """The configured timeout."""
        return int(self.path.with_suffix(".timeout").read_text())

    @property
    def is_stopped(self) -> bool:
        """Whether the last byte written is the magic close character."""
        return self.written.endswith(b"V")

    def watch(self) -> None:
        """Read keepalives until the timeout expires or `close` is called."""
        reader = os.open(self.path, os.O_RDONLY | os.O_NONBLOCK)
        poll = select.poll()
        poll.register(reader, select.POLLIN)
        fed_at: int | None = None
        while not self._ends.is_set():
            poll.poll(5)
            with contextlib.suppress(BlockingIOError):
                told = os.read(reader, 4096)
                if told:
                    now = now_ns()
                    self.written += told
                    if fed_at is not None and not told.startswith(b"V"):
                        self.gaps_ns.append(now - fed_at)
                    fed_at = None if told.endswith(b"V") else now
            if fed_at is not None and now_ns() - fed_at > self.timeout_s * NS_PER_S:
                self.reset_at = now_ns()
                self._reset()
                break
            self._ends.wait(0.005)
        os.close(reader)

    def spare(self) -> None:
        """Disable resets, however slow the machine is."""
        self._reset = lambda: None

    def close(self) -> None:
        """Stop monitoring."""
        self._ends.set()


@contextlib.contextmanager
def fake_watchdog(directory: Path, reset: Callable[[], None]) -> Iterator[FakeWatchdog]:
    """Run a fake watchdog during the block."""
    device = FakeWatchdog(directory, reset)
    thread = threading.Thread(target=device.watch, daemon=True)
    thread.start()
    try:
        yield device
    finally:
        device.close()
        thread.join()
