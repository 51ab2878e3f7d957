"""Wall time of `leader status` as a whole process, and the time its response blocks an agent's event loop.

    python -m tests.benchmarks.status --times 15

A fake agent serves generated elections and nodes; the installed command runs piped and on a terminal of 100
columns. Goal: 400 ms for 50 elections x 200 nodes.
"""

import argparse
import fcntl
import json
import os
import pty
import statistics
import struct
import subprocess
import sys
import termios
import timeit
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from leader.base.clock import now_ns
from leader.base.snapshot import ClusterStatusView
from leader.display.screen_data import ScreenData
from leader.display.web.model import WebPageQuery
from leader.display.web.page import write_page
from leader.election.rules.calls import RawNodeRegistryEntry
from leader.http_server.http import json_line
from leader.membership.entry import NodeRegistryEntry, encode
from leader.membership.registry import NodeRegistry
from leader.problems.model import ProblemReport
from tests.benchmarks.goals import check_max, exit_code, record_value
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
        for how, run in (("piped", piped), ("on a terminal", on_terminal)):
            case, took_ms = f"{SIZE} {how}", median_ms(partial(run, command), times)
            print(f"{case}: median {took_ms:.1f} ms; {check_max(case, took_ms, MAX_MS, 'ms')}")
    measure_loop_blocking(view, times)
    return exit_code()


def median_ms(action: Callable[[], object], times: int) -> float:
    """Time repeated runs of an action, after one warm-up run."""
    action()
    return statistics.median(timeit.repeat(action, "gc.enable()", repeat=times, number=1)) * 1000


def piped(command: list[str]) -> None:
    """Run a command, and read its output from a pipe."""
    subprocess.run(command, check=True, capture_output=True)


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


# The fake agent.


@dataclass
class FixedViewSource(FakeSource):
    """An API source with a fixed status view."""

    fixed_view: ClusterStatusView | None = None

    def view(self) -> ClusterStatusView:
        """Return the fixed view."""
        assert self.fixed_view is not None
        return self.fixed_view


# The agent's side.


def measure_loop_blocking(view: ClusterStatusView, times: int) -> None:
    """Measure how long the web page blocks the event loop of an agent that knows all nodes."""
    registry = build_registry(view)

    def render_page() -> str:
        known = replace(view, nodes=registry.views(now_ns()))
        data = ScreenData(known, ProblemReport("", 0))
        return write_page(data, WebPageQuery())

    case, took_ms = f"{SIZE}: nodes and the page on the agent's loop", median_ms(render_page, times)
    record_value(case, took_ms, "ms")
    print(f"{case}: median {took_ms:.1f} ms")


def build_registry(view: ClusterStatusView) -> NodeRegistry:
    """Build a node registry in which every instance has reported all nodes."""
    registry = NodeRegistry()
    shown = [
        RawNodeRegistryEntry(
            node.name,
            node.seen_ms_ago,
            encode(
                NodeRegistryEntry(
                    node.name,
                    node.version,
                    1,
                    0,
                    "i",
                    contends=True,
                    sees_majority=True,
                    vitals=node.vitals,
                    priorities=node.priority,
                    roles=node.roles,
                )
            ),
        )
        for node in view.nodes
    ]
    for instance in view.instances:
        registry.update(instance.name, shown, now_ns())
    assert len(registry.views(now_ns())) == len(json.loads(json_line(view))["nodes"])
    return registry


if __name__ == "__main__":
    sys.exit(main())
