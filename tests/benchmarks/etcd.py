"""A local three-node etcd cluster for comparisons, which are skipped if etcd is not installed.

On Debian: `apt install etcd-server etcd-client`. The nodes listen on loopback ports and write to disk with
etcd's default settings.
"""

import re
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from leader.base.clock import now_ns
from tests.support.certificates import Authority
from tests.support.ports import free_port

NODES = 3
START_TIMEOUT_NS = 30_000_000_000
ABSENT = "absent: apt install etcd-server etcd-client"


class Etcd:
    """An etcd cluster. With `has_tls`, its clients connect with TLS."""

    def __init__(self, directory: Path, *, has_tls: bool) -> None:
        self._directory = directory
        self._client_options: list[str] = []
        server_options: list[str] = []
        if has_tls:
            authority = Authority(directory)
            cert, key = authority.issue("etcd")
            server_options = [f"--cert-file={cert}", f"--key-file={key}"]
            self._client_options = [f"--cacert={authority.ca_file}"]
        clients = [f"{'https' if has_tls else 'http'}://127.0.0.1:{free_port()}" for _ in range(NODES)]
        peers = [f"http://127.0.0.1:{free_port()}" for _ in range(NODES)]
        everyone = ",".join(f"e{number}={url}" for number, url in enumerate(peers))
        self._commands = [
            [
                *("etcd", "--name", f"e{number}", "--data-dir", str(directory / f"etcd{number}")),
                *("--listen-client-urls", client, "--advertise-client-urls", client),
                *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer),
                *("--initial-cluster", everyone, "--initial-cluster-state", "new"),
                *server_options,
            ]
            for number, (client, peer) in enumerate(zip(clients, peers, strict=True))
        ]
        self.endpoints = ",".join(clients)
        self.processes: list[subprocess.Popen[bytes]] = []

    def command(self, *words: str) -> list[str]:
        """Build an `etcdctl` command line for this cluster."""
        return ["etcdctl", f"--endpoints={self.endpoints}", *self._client_options, *words]

    def is_healthy(self) -> bool:
        """Return whether every node is healthy."""
        done = subprocess.run(self.command("endpoint", "health"), capture_output=True, check=False)
        return done.returncode == 0

    def lock_holder(self, name: str) -> bytes:
        """Return the key that holds a lock according to the servers; empty if there is none or no reply."""
        # Without an explicit order, etcd applies the limit before it sorts.
        oldest = ("--sort-by=CREATE", "--order=ASCEND", "--limit=1")
        command = self.command("get", "--prefix", f"{name}/", *oldest, "--keys-only")
        return subprocess.run(command, capture_output=True, check=False).stdout.strip()

    def start(self) -> None:
        """Start the nodes' processes, with the data that they had."""
        for number, command in enumerate(self._commands):
            with (self._directory / f"etcd{number}.log").open("ab") as log:
                self.processes.append(
                    subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
                )

    def kill(self) -> None:
        """Kill all nodes."""
        for process in self.processes:
            process.kill()
        while self.processes:
            self.processes.pop().wait()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Suspend all nodes during the block."""
        for process in self.processes:
            process.send_signal(signal.SIGSTOP)
        yield
        for process in self.processes:
            process.send_signal(signal.SIGCONT)

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Kill all nodes, and start them with their data after the block."""
        self.kill()
        yield
        self.start()


def is_installed() -> bool:
    """Return whether the server and the client are installed."""
    return all(shutil.which(program) for program in ("etcd", "etcdctl"))


def version() -> str:
    """Return the name and version, such as `etcd 3.4.23`."""
    if not is_installed():
        return "etcd"
    said = subprocess.run(["etcd", "--version"], capture_output=True, text=True, check=True).stdout
    found = re.search(r"Version: (\S+)", said)
    return f"etcd {found[1]}" if found else "etcd"


@contextmanager
def start_cluster(directory: Path, *, has_tls: bool = False) -> Iterator[Etcd]:
    """Start three nodes, wait until they are healthy, and kill them on exit."""
    cluster = Etcd(directory, has_tls=has_tls)
    try:
        cluster.start()
        deadline = now_ns() + START_TIMEOUT_NS
        while not cluster.is_healthy():
            if now_ns() > deadline:
                raise TimeoutError(f"etcd does not become healthy; see {directory}/etcd0.log")
            time.sleep(0.1)
        yield cluster
    finally:
        cluster.kill()
