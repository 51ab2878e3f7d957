"""Per-process wall clocks that the lab can set at run time."""

import struct
import subprocess
from collections.abc import Mapping
from mmap import mmap
from pathlib import Path

US_PER_S = 1_000_000
SOURCE, COMPILER = Path(__file__).with_name("clock_shim.c"), "gcc"


def compiled_shim(directory: Path) -> Path | None:
    """Compile the clock preload library and return its path, or None without a compiler."""
    shim = directory / "clock_shim.so"
    try:
        subprocess.run([COMPILER, "-shared", "-fPIC", "-O2", "-o", str(shim), str(SOURCE)], check=True)
    except FileNotFoundError:
        return None
    return shim


class WallClock:
    """The wall clock of processes started with `environment`; the host's clock if there is no shim."""

    def __init__(self, file: Path, shim: Path | None) -> None:
        self._file = file
        self._file.write_bytes(struct.pack("q", 0))
        self.ahead_s = 0.0
        self.environment: Mapping[str, str] = (
            {"LD_PRELOAD": str(shim), "CHAOS_CLOCK": str(file)} if shim is not None else {}
        )

    def set_ahead(self, seconds: float) -> None:
        """Set the offset from the host's clock."""
        self.ahead_s = seconds
        with self._file.open("r+b") as file, mmap(file.fileno(), 8) as ahead:
            ahead[:] = struct.pack("q", int(seconds * US_PER_S))

    def step(self, seconds: float) -> None:
        """Step the clock forward, or backward if `seconds` is negative."""
        self.set_ahead(self.ahead_s + seconds)
