"""Wall time of `leader status` as a whole process, and the time its response blocks an agent's event loop.

    python -m tests.benchmarks.status --times 15

A fake agent serves generated elections and nodes; the installed command runs piped and on a terminal of 100
columns. Goal: 400 ms for 50 elections x 200 nodes. CPU time is also shown, since background load affects
it little.
"""

import argparse
import asyncio
import fcntl
import json
import os
import pty
import resource
import statistics
import struct
import subprocess
import sys
import tempfile
import termios
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from leader.base.clock import now_ns
from leader.base.snapshot import ClusterStatusView, LeadershipHistoryView
from leader.election.rules.calls import RawNodeRegistryEntry
from leader.membership.entry import NodeRegistryEntry, encode
from leader.membership.registry import NodeRegistry
from leader.model.job_status import JobStatusReport
from leader.problems.model import ProblemReport
from leader.server.binding import bind_socket
from leader.server.http import json_line
from leader.tui.web.model import WebPageData, WebPageQuery
from leader.tui.web.page import write_page
from tests.benchmarks.goals import check_max, exit_code, record_value
from tests.unit.api.fakes import FakeSource, fake_server
from tests.unit.tui.examples import large

SIZES = ((50, 200, 400),)
"""Elections, nodes, and the maximum time in milliseconds."""
NS_PER_MS = 1_000_000
COLUMNS = struct.pack("HHHH", 30, 100, 0, 0)
COMMAND = Path(sys.executable).with_name("leader")
BARE = [sys.executable, "-I", "-c", "pass"]


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--times", type=int, default=15)
    parser.add_argument("--serve", nargs=3, metavar=("SOCKET", "ELECTIONS", "NODES"))
    options = parser.parse_args()
    if options.serve:
        path, elections, nodes = options.serve
        asyncio.run(serve(Path(path), large(int(elections), int(nodes))))
    bare = time_runs(lambda: piped(BARE), options.times)
    print(f"python -I -c pass: {bare}")
    for elections, nodes, goal in SIZES:
        compare(elections, nodes, goal, options.times, bare)
    measure_loop_blocking(options.times)
    return exit_code()


@dataclass(frozen=True, slots=True)
class Timing:
    """Median and maximum wall time, and median CPU time, of several runs in milliseconds."""

    wall: float
    worst: float
    processor: float

    def __str__(self) -> str:
        return f"median {self.wall:.1f} ms, worst {self.worst:.1f} ms, processor {self.processor:.1f} ms"


def compare(elections: int, nodes: int, goal: int, times: int, bare: Timing) -> None:
    """Time the command at one cluster size, piped and on a terminal."""
    with tempfile.TemporaryDirectory(prefix="lb-") as directory:
        path = Path(directory) / "s"
        with serving(path, elections, nodes):
            command = [str(COMMAND), "status", "--socket", str(path)]
            for how, run in (("piped", piped), ("on a terminal", on_terminal)):
                took = time_runs(lambda run=run: run(command), times)
                what = f"{elections} x {nodes} {how}"
                ratio = took.processor / bare.processor
                print(f"{what}: {took}, {ratio:.1f} x bare; {check_max(what, took.wall, goal, 'ms')}")


def time_runs(action: Callable[[], object], times: int, who: int = resource.RUSAGE_CHILDREN) -> Timing:
    """Time repeated runs of an action, after one warm-up run."""
    action()
    wall, processor = [], []
    for _ in range(times):
        began, used = now_ns(), used_ms(who)
        action()
        wall.append((now_ns() - began) / NS_PER_MS)
        processor.append(used_ms(who) - used)
    return Timing(statistics.median(wall), max(wall), statistics.median(processor))


def used_ms(who: int) -> float:
    """Return the CPU time used so far by this process or by its reaped children."""
    usage = resource.getrusage(who)
    return (usage.ru_utime + usage.ru_stime) * 1000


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

    wait_until_known: ClusterStatusView | None = None

    def view(self) -> ClusterStatusView:
        """Return the fixed view."""
        assert self.wait_until_known is not None
        return self.wait_until_known


async def serve(path: Path, view: ClusterStatusView) -> None:
    """Serve the view until killed; print a line when ready."""
    server = fake_server(FixedViewSource(wait_until_known=view))
    server.serve(bind_socket(path))
    print("serving", flush=True)
    await asyncio.Event().wait()


@contextmanager
def serving(path: Path, elections: int, nodes: int) -> Iterator[None]:
    """Run a fake agent process on this socket during the block."""
    command = [
        sys.executable,
        "-m",
        "tests.benchmarks.status",
        "--serve",
        str(path),
        str(elections),
        str(nodes),
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            assert server.stdout.readline() == "serving\n"
            yield
        finally:
            server.kill()


# The agent's side.


def measure_loop_blocking(times: int) -> None:
    """Measure how long the largest status response blocks the event loop of an agent that knows all nodes."""
    elections, nodes, _ = SIZES[-1]
    view = large(elections, nodes)
    registry = build_registry(view)
    no_history = LeadershipHistoryView((), ())
    for kind, write in (
        ("JSON", json_line),
        (
            "the page",
            lambda known: write_page(
                WebPageData(known, no_history, JobStatusReport("", 0), ProblemReport("", 0)), WebPageQuery()
            ),
        ),
    ):
        took = time_runs(
            lambda write=write: write(replace(view, nodes=registry.views(now_ns()))),
            times,
            resource.RUSAGE_SELF,
        )
        what = f"{elections} x {nodes}: nodes and {kind} on the agent's loop"
        record_value(what, took.wall, "ms")
        print(f"{what}: {took}")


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
