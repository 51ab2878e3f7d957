"""Time from a daemon's crash until it runs again, under `leader run --service` and under `etcdctl lock`.

    python -m tests.benchmarks.service_restart [--times 10]

Both get three nodes, three servers, the same lease and daemon, and are timed in rotation: from SIGKILL
to the daemon until a new copy reports that it runs. Each sample has its own election or lock, and its daemon
has run for a minute, so that no backoff applies. The daemon starts again on the same node, or else stays
broken there and has to move. `etcdctl lock` restarts nothing, so each case gets the shell loop that suits it.
"""

import argparse
import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median

from leader.base.clock import now_ns
from leader.base.durations import MILLISECOND_NS, SECOND_NS
from leader.base.process_group import KillOnExitProcessGroup
from leader.guards.restart_policy import STABLE_NS
from tests.benchmarks import etcd, surroundings
from tests.benchmarks.lease import LEASE_S
from tests.benchmarks.precedence import describe_priority, realtime_priority
from tests.benchmarks.published import DAEMON_CRASH, OTHER_NODE, SAME_NODE
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.support.agents import Cluster, Settings, quorum_of, short_directory

NODES = "abc"
TIMEOUT_S = 120.0
DAEMON = '[ -e "$1/broken-$2" ] && exit 1; echo "$2 $$" > "$1/starts"; exec sleep infinity'
RESTART_LOOP = ("sh", "-c", 'while :; do "$@"; sleep 1; done', "loop")


class Daemon:
    """One daemon, of which the system under test runs a copy on one of the nodes."""

    def __init__(self, directory: Path, case: str) -> None:
        self.case = case
        self.name = directory.name
        self._directory = directory
        self._node, self._pid = "", 0
        directory.mkdir()
        os.mkfifo(directory / "starts")
        self._starts = os.open(
            directory / "starts", os.O_RDWR
        )  # a reader alone would see EOF after each start

    def close(self) -> None:
        """Stop listening for starts."""
        os.close(self._starts)

    def command(self, node: str) -> list[str]:
        """Return the daemon's command line on a node."""
        return ["sh", "-c", DAEMON, "daemon", str(self._directory), node]

    def wait_for_start(self) -> None:
        """Wait until a new copy reports that it runs."""
        if not select.select([self._starts], [], [], TIMEOUT_S)[0]:
            raise TimeoutError(f"the daemon {self.name} does not start")
        node, pid = os.read(self._starts, 4096).decode().split()
        self._node, self._pid = node, int(pid)

    def measure_restart_ms(self) -> float:
        """Kill the running copy, and return the milliseconds until the next one runs."""
        assert not select.select([self._starts], [], [], 0)[0], (
            f"{self._directory} has restarted without a crash"
        )
        crashed_on = self._node
        if self.case == OTHER_NODE:
            (self._directory / f"broken-{crashed_on}").touch()
        with realtime_priority():
            began = now_ns()
            os.kill(self._pid, signal.SIGKILL)
            self.wait_for_start()
            took_ms = (now_ns() - began) / MILLISECOND_NS
        assert (self._node == crashed_on) == (self.case == SAME_NODE), f"{self.name} runs on {self._node}"
        return took_ms


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--times", type=int, default=10)
    cases = [SAME_NODE, OTHER_NODE] * parser.parse_args().times
    with ExitStack() as stack:
        systems = {OWN: stack.enter_context(under_leader(cases))}
        if etcd.is_installed():
            systems[etcd.version()] = stack.enter_context(under_etcd(cases))
        time.sleep(STABLE_NS / SECOND_NS + 1)
        times: dict[tuple[str, str], list[float]] = {}
        for index, case in enumerate(cases):
            for system, daemons in systems.items():
                times.setdefault((system, case), []).append(daemons[index].measure_restart_ms())
    how = f"kill -9 of the daemon, {describe_priority()}, at a load average of {surroundings.load():.1f}"
    for system in systems:
        medians = [Figure(case, median(times[system, case]), "ms") for case in (SAME_NODE, OTHER_NODE)]
        worst = [Figure(f"{case}, worst", max(times[system, case]), "ms") for case in (SAME_NODE, OTHER_NODE)]
        report_row(DAEMON_CRASH, system, [*medians, *worst, Figure("of", len(cases) // 2, "times")], how)
    if not etcd.is_installed():
        report_row(DAEMON_CRASH, "etcd", (), etcd.ABSENT)
    return exit_code()


@contextmanager
def created_daemons(cases: list[str]) -> Iterator[list[Daemon]]:
    """Yield a daemon for each case, without starting it."""
    with short_directory() as directory, ExitStack() as stack:
        daemons = [Daemon(directory / f"d{index}", case) for index, case in enumerate(cases)]
        for daemon in daemons:
            stack.callback(daemon.close)
        yield daemons


@contextmanager
def under_leader(cases: list[str]) -> Iterator[list[Daemon]]:
    """Run daemons as services, each in its own election."""
    with (
        created_daemons(cases) as daemons,
        short_directory() as directory,
        quorum_of(etcd.NODES, transport="tcp") as quorum,
    ):
        settings = Settings(quorum.urls, f"{LEASE_S}s", {daemon.name: 100 for daemon in daemons})
        with Cluster(directory, settings, NODES, quorum) as cluster:
            for daemon in daemons:
                for name, node in cluster.nodes.items():
                    options = daemon.name, "--service", daemon.name
                    node.begin("run", *options, "--", *daemon.command(name), output=node.log_file)
                daemon.wait_for_start()  # all of them at once would starve the agents on a small machine
            yield daemons


@contextmanager
def under_etcd(cases: list[str]) -> Iterator[list[Daemon]]:
    """Run daemons under `etcdctl lock`, each with its own lock and with a waiter on both other nodes."""
    group = KillOnExitProcessGroup()
    with created_daemons(cases) as daemons, short_directory() as directory, ExitStack() as stack:
        servers = stack.enter_context(etcd.start_cluster(directory))
        processes = stack.enter_context(ExitStack())
        stack.callback(group.close)  # before `processes` waits for them
        for daemon in daemons:
            lock = servers.command("lock", f"--ttl={LEASE_S}", daemon.name, "--")
            # A loop inside the lock keeps it. A loop around it releases it at the crash, and queues again.
            wrapper = [*lock, *RESTART_LOOP] if daemon.case == SAME_NODE else [*RESTART_LOOP, *lock]
            for node in NODES:
                command = [*wrapper, *daemon.command(node)]
                processes.enter_context(
                    subprocess.Popen(command, stderr=subprocess.DEVNULL, process_group=group.id)
                )
            daemon.wait_for_start()
        yield daemons


if __name__ == "__main__":
    sys.exit(main())
