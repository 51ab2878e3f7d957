"""Wall time of `leader status` as a whole process, in a large cluster.

    python -m tests.benchmarks.status --times 15

A fake agent serves generated elections and nodes; the installed command runs on a terminal of 100 columns.
Goal: 400 ms for 50 elections x 200 nodes.
"""

import argparse
import fcntl
import os
import pty
import statistics
import struct
import subprocess
import sys
import termios
import timeit
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from leader.base.snapshot import ClusterStatusView
from tests.benchmarks.goals import check_max, exit_code
from tests.support.agents import short_directory
from tests.unit.api.fakes import FakeSource, thread
from tests.unit.display.examples import large

ELECTIONS, NODES, MAX_MS = 50, 200, 400
SIZE = f"{ELECTIONS} x {NODES}"
COLUMNS = struct.pack("HHHH", 30, 100, 0, 0)
COMMAND = Path(sys.executable).with_name("leader")


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--times", type=int, default=15)
    times, view = parser.parse_args().times, large(ELECTIONS, NODES)
    with short_directory() as directory, thread(directory / "s", FixedViewSource(fixed_view=view)):
        command = [str(COMMAND), "status", "--socket", str(directory / "s")]
        case, took_ms = f"{SIZE} on a terminal", median_ms(partial(on_terminal, command), times)
    print(f"{case}: median {took_ms:.1f} ms; {check_max(case, took_ms, MAX_MS, 'ms')}")
    return exit_code()


def median_ms(action: Callable[[], object], times: int) -> float:
    """Time repeated runs of an action, after one warm-up run."""
    action()
    return statistics.median(timeit.repeat(action, "gc.enable()", repeat=times, number=1)) * 1000


def on_terminal(command: list[str]) -> None:
    """Run a command on a terminal, and read its output."""
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, COLUMNS)
    environment = {**os.environ, "TERM": "xterm-256color"}
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, env=environment) as process:
        os.close(theirs)
        drain(ours)
    os.close(ours)
    assert process.returncode == 0, process.returncode


def drain(descriptor: int) -> None:
    """Read until the other end closes, which Linux reports as an error."""
    try:
        while os.read(descriptor, 65_536):
            pass
    except OSError:
        return


@dataclass
class FixedViewSource(FakeSource):
    """An API source with a fixed status view."""

    fixed_view: ClusterStatusView | None = None

    def view(self) -> ClusterStatusView:
        """Return the fixed view."""
        assert self.fixed_view is not None
        return self.fixed_view


if __name__ == "__main__":
    sys.exit(main())
