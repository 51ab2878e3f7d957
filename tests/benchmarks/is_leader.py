"""Wall time of `leader is-leader` on the leader and on a follower, and of a probe, as a whole process.

    python -m tests.benchmarks.is_leader [--quick]

The package is installed from a wheel. The peers read the leader's name from one key over loopback TCP, which
costs the same on every node.
"""

import argparse
import os
import shutil
import sys
import tempfile
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from leader.base.clock import now_ns
from tests.benchmarks import etcd
from tests.benchmarks.lease import LEASE_S
from tests.benchmarks.own import own_cluster
from tests.benchmarks.rows import OWN, Figure, exit_code, latency_figures, report_row
from tests.e2e.installed import install, run
from tests.support.redis_servers import RedisServers

LEADER, FOLLOWER = "on the leader", "on a follower"
SHELL, PYTHON = "`sh -c true`", "bare Python"
BASELINES = {LEADER: SHELL, FOLLOWER: PYTHON}
PROBE, MAX_PROBE_RATIO = "`health --live`", 1.2
WARM_UP_RUNS = 5
DISCARD_OUTPUT = (os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)


@dataclass(frozen=True, slots=True)
class Command:
    """A command line, the agent's socket if it needs one, and the expected exit code."""

    argv: list[str]
    socket: Path | None = None
    code: int = 0

    @property
    def environment(self) -> dict[str, str]:
        """Return a minimal environment, like cron's."""
        return {"PATH": os.defpath, "LEADER_SOCKET": str(self.socket or "")}


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--quick", action="store_true")
    runs = 10 if parser.parse_args().quick else 200
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="lb-")))
        programs = install(directory)
        cluster, _ = stack.enter_context(own_cluster(LEASE_S, 2, 3))
        leader = cluster.wait_for_leader()
        (follower,) = (node for node in cluster.nodes.values() if node is not leader)
        argv = [str(programs / "leader"), "is-leader"]
        # Timed separately: a shell that runs right after a large program finds the CPU caches cold.
        shells = {SHELL: Command(["/bin/sh", "-c", "true"]), LEADER: Command(argv, leader.socket_path)}
        times = time_interleaved(shells, 5 * runs)
        pythons = {
            PYTHON: Command([str(programs / "python"), "-I", "-c", "pass"]),
            FOLLOWER: Command(argv, follower.socket_path, code=1),
            PROBE: Command([str(programs / "leader"), "health", "--live"], follower.socket_path),
        }
        peers = start_peers(stack, directory)
        times |= time_interleaved(pythons | peers, runs)
        for case, baseline in BASELINES.items():
            ratio = Figure("ratio", median(times[case]) / median(times[baseline]), f"times {baseline}")
            report_row(case, OWN, [*latency_figures(times[case]), ratio])
            for peer in peers:
                report_row(case, peer, latency_figures(times[peer]))
        probe_ratio = median(times[PROBE]) / median(times[FOLLOWER])
        ratio = Figure("ratio", probe_ratio, "times `is-leader` on a follower", most=MAX_PROBE_RATIO)
        report_row(PROBE, OWN, [*latency_figures(times[PROBE]), ratio])
    return exit_code()


def start_peers(stack: ExitStack, directory: Path) -> dict[str, Command]:
    """Store a key in each installed peer, and return the commands that read it."""
    peers = {}
    if etcd.is_installed():
        endpoint = stack.enter_context(etcd.start_cluster(directory)).endpoints.split(",")[0]
        client = ["etcdctl", f"--endpoints={endpoint}"]
        run([*client, "put", "leader", "n0"])
        peers["`etcdctl get`"] = Command([*client, "get", "leader"])
    if shutil.which("redis-cli"):
        client = [
            "redis-cli",
            "-u",
            stack.enter_context(RedisServers(directory / "q", 1, "tcp")).urls[0],
        ]
        run([*client, "set", "leader", "n0"])
        peers["`redis-cli get`"] = Command([*client, "get", "leader"])
    return peers


def time_interleaved(commands: Mapping[str, Command], runs: int) -> dict[str, list[float]]:
    """Time the commands in rotation, so that background load affects all of them equally."""
    rounds = [{name: time_ms(each) for name, each in commands.items()} for _ in range(WARM_UP_RUNS + runs)]
    return {name: [times[name] for times in rounds[WARM_UP_RUNS:]] for name in commands}


def time_ms(command: Command) -> float:
    """Time one process, without the overhead of `subprocess`."""
    start = now_ns()
    pid = os.posix_spawnp(command.argv[0], command.argv, command.environment, file_actions=[DISCARD_OUTPUT])
    _, status = os.waitpid(pid, 0)
    elapsed_ms = (now_ns() - start) / 1e6
    assert os.waitstatus_to_exitcode(status) == command.code, command
    return elapsed_ms


if __name__ == "__main__":
    sys.exit(main())
