"""Copies of `locking_daemon.py` under real `leader run` processes, and what they have noted."""

import os
import re
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.support import locking_daemon
from tests.support.agents import Node, short_directory
from tests.support.job_api import request
from tests.support.polling import until
from tests.support.processes import Process, spawn

SERVICE = ("--service", "worker")
START_SCRIPT = ("sh", "-c", '"$@"; exit', "sh")
"""It runs the words after it without `exec`, and dies of SIGTERM."""
AS_NOBODY = (
    *("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"),
    *("--inh-caps=-all,+dac_read_search", "--ambient-caps=-all,+dac_read_search"),
)
"""The capability lets that user run root's Python. It grants no access to a socket."""


class DaemonCopies:
    """The copies of one daemon. Each has a name, which is that of its node by default."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.program: Sequence[str] = (sys.executable, "-m", "leader")
        self._processes: list[Process] = []
        directory.chmod(0o755)
        (directory / "events").touch()
        (directory / "events").chmod(0o666)

    def command(self, name: str) -> list[str]:
        """Return the daemon's command line."""
        return [sys.executable, "-IS", locking_daemon.__file__, str(self.directory), name]

    def begin(
        self,
        node: Node,
        name: str = "",
        options: Sequence[str] = SERVICE,
        *,
        command: Sequence[str] = (),
        prefix: Sequence[str] = (),
    ) -> Process:
        """Start `leader run` on a node. `prefix` precedes it, and `command` replaces the daemon."""
        name = name or node.name
        words = [*prefix, *self.program, "run", *options, "--", *(command or self.command(name))]
        (self.directory / f"{name}.log").touch()
        self._processes.append(spawn(words, node.base_environment(), self.directory / f"{name}.log"))
        return self._processes[-1]

    def output(self, name: str) -> str:
        """Return what a copy's `leader run` has printed."""
        return without_stalls((self.directory / f"{name}.log").read_text())

    def events(self) -> list[str]:
        """Return the events in order, such as "a starts"."""
        return [event for event, _ in self._notes()]

    def wait_for(self, event: str, count: int = 1) -> int:
        """Wait until an event has occurred so often, and return the pid of the daemon that noted it."""
        return until(lambda: [pid for noted, pid in self._notes() if noted == event][count - 1], event)

    def has_overlapped(self) -> bool:
        """Return whether any copy has found the shared lock taken."""
        return any(event.endswith("overlaps") for event in self.events())

    def allow_stop(self) -> None:
        """Let each daemon exit as soon as it has got SIGTERM."""
        (self.directory / "may-stop").touch()

    def kill(self) -> None:
        """Kill each `leader run`, and any daemon that has lost its supervisor."""
        for process in self._processes:
            process.kill()
            process.wait()
        for pid in {pid for _, pid in self._notes()}:
            # A pid that has been reused belongs to another command line.
            with suppress(OSError):
                if str(self.directory) in Path(f"/proc/{pid}/cmdline").read_text():
                    os.kill(pid, signal.SIGKILL)

    def _notes(self) -> list[tuple[str, int]]:
        lines = (line.rpartition(" ") for line in (self.directory / "events").read_text().splitlines())
        return [(event, int(pid)) for event, _, pid in lines]


@contextmanager
def daemon_copies() -> Iterator[DaemonCopies]:
    """Yield copies that are killed when the block ends. A failure shows their events and output."""
    with short_directory() as directory:
        copies = DaemonCopies(directory)
        try:
            yield copies
        finally:
            logs = (f"{log.stem}: {log.read_text()}" for log in directory.glob("*.log"))
            print(copies.events(), *logs, sep="\n")  # noqa: T201 - pytest shows it only after a failure
            copies.kill()


def without_stalls(stderr: str) -> str:
    """Drop the notices that `leader run` prints if a stall of the machine delays its agent."""
    return re.sub(r".*: waiting to .*(did not answer in time|timed out|has not accepted).*\n", "", stderr)


def service_state(node: Node, name: str = "worker") -> str:
    """Return the state that a node's agent lists for its own copy of a service, or "" if there is none."""
    services = request(node, "/v1/services")[1]["services"]
    nodes = next((service["nodes"] for service in services if service["name"] == name), {})
    return nodes.get(node.name, {}).get("state", "")


def wait_for_state(node: Node, state: str, name: str = "worker") -> None:
    """Wait until `service_state` returns this state."""
    until(lambda: service_state(node, name) == state, f"{name} is {state or 'gone'} on {node}", poll_s=0.1)
