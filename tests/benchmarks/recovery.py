"""Time to a leader after an outage of all servers, for agents and for `etcdctl lock`, both with TLS.

    python -m tests.benchmarks.recovery [--clients 3] [--times 5]

The servers are suspended for one lease, or killed and started again a second after the lease has expired. The
Redis servers restart empty, and etcd keeps its data. Both systems have three servers and the same lease.

The time runs from the end of the outage (SIGCONT, or the start of the server processes) until a client
reports a leadership that then lasts. It is 0 if the leader from before the outage never gave up.
An `etcdctl lock` that exits after losing its lease is restarted at once.
"""

import argparse
import random
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from leader.base.clock import now_ns
from leader.base.durations import MILLISECOND_NS, SECOND_NS
from tests.benchmarks import etcd
from tests.benchmarks.lease import LEASE_S
from tests.benchmarks.nodes import Cluster
from tests.benchmarks.own import started
from tests.benchmarks.peers import Peers
from tests.benchmarks.published import PAUSE, RECOVERY, RESTART
from tests.benchmarks.rows import OWN, Figure, exit_code, latency_figures, report_row
from tests.support.tls_quorum import TlsQuorum, tls_quorum, tls_url

OUTAGES_S = {RESTART: LEASE_S + 1.0, PAUSE: float(LEASE_S)}
"""Both last for at least a lease. After a shorter pause, the old leader would simply carry on."""
STABLE_S = LEASE_S + 1.0
"""How long a leadership must last. etcd's client may notice the end of its lease a second late."""
TIMEOUT_NS = 60 * SECOND_NS
POLL_S = 0.25
LOCK = "recovery"


@dataclass(frozen=True, slots=True)
class System:
    """Running servers and their clients."""

    servers: TlsQuorum | etcd.Etcd
    wait: Callable[[float], None]
    """Follows the clients for so many seconds."""
    stable_leader_since: Callable[[], int | None]
    """Returns when the current leader reported, if it has lasted for `STABLE_S` and is still valid."""


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--clients", type=int, default=3)
    parser.add_argument("--times", type=int, default=5)
    options = parser.parse_args()
    own = measure(agents(options.clients), options.times)
    peer = measure(etcd_locks(options.clients), options.times) if etcd.is_installed() else {}
    for outage in OUTAGES_S:
        report(RECOVERY.format(outage, options.clients), own[outage], peer.get(outage))
    return exit_code()


def report(case: str, own_ms: list[float], etcd_ms: list[float] | None) -> None:
    """Report each system's times. The goal is a leader within three leases."""
    p50, _, worst, count = latency_figures(own_ms)
    figures = [p50, Figure(worst.name, worst.value, worst.unit, most=3 * LEASE_S * 1000), count]
    if etcd_ms and median(etcd_ms):
        figures.append(Figure("ratio", median(own_ms) / median(etcd_ms), "times etcd"))
    report_row(case, OWN, figures, "`leader agent` with TLS and a password; the servers persist nothing")
    if etcd_ms:
        how = (
            f"`etcdctl lock --ttl={LEASE_S} NAME` with TLS; {etcd_ms.count(0)} times the leader never gave up"
        )
        report_row(case, etcd.version(), latency_figures(etcd_ms), how)
    else:
        report_row(case, "etcd", (), etcd.ABSENT)


def measure(running: AbstractContextManager[System], times: int) -> dict[str, list[float]]:
    """Start a system, and return the milliseconds to a leader after each outage of each kind."""
    results: dict[str, list[float]] = {outage: [] for outage in OUTAGES_S}
    with running as system:
        wait_for_stable_leader(system)
        for outage in list(OUTAGES_S) * times:
            system.wait(random.uniform(0, LEASE_S / 3))  # to a random point between renewals
            with system.servers.stopped() if outage == RESTART else system.servers.paused():
                system.wait(OUTAGES_S[outage])
                ended_ns = now_ns()
            results[outage].append(max(0, wait_for_stable_leader(system) - ended_ns) / MILLISECOND_NS)
    return results


def wait_for_stable_leader(system: System) -> int:
    """Wait for a leadership that lasts for `STABLE_S` from now on, and return when it was reported."""
    deadline_ns = now_ns() + TIMEOUT_NS
    system.wait(STABLE_S)
    while (reported_ns := system.stable_leader_since()) is None:
        if now_ns() > deadline_ns:
            raise TimeoutError("no leadership lasts")
        system.wait(POLL_S)
    return reported_ns


def is_stable(reported_ns: int) -> bool:
    """Return whether a report is old enough for its leadership to count."""
    return now_ns() - reported_ns >= STABLE_S * SECOND_NS


class AgentObserver:
    """A reader of the agents' event streams, which notes the time of the latest gain of leadership."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._gained_ns = now_ns()

    def wait(self, seconds: float) -> None:
        """Read events for `seconds`."""
        end_ns = now_ns() + int(seconds * SECOND_NS)
        while True:
            try:
                self._cluster.next_gain((end_ns - now_ns()) / SECOND_NS)
            except TimeoutError:
                return
            self._gained_ns = now_ns()

    def stable_leader_since(self) -> int | None:
        """Return the time of the latest gain, if it is old enough and a node still leads."""
        if not (is_stable(self._gained_ns) and self._cluster.leader()):
            return None
        self.wait(POLL_S)  # that node may have gained the leadership just now, with its event still unread
        return self._gained_ns if is_stable(self._gained_ns) else None


@contextmanager
def agents(count: int) -> Iterator[System]:
    """Run agents on three Redis servers."""
    with tempfile.TemporaryDirectory(prefix="lb-") as directory, tls_quorum(Path(directory)) as quorum:
        urls = [tls_url(port) for port in quorum.ports]
        cluster = Cluster(Path(directory), urls, f"{LEASE_S}s", quorum.settings())
        with started(cluster, count):
            observer = AgentObserver(cluster)
            yield System(quorum, observer.wait, observer.stable_leader_since)


@contextmanager
def etcd_locks(count: int) -> Iterator[System]:
    """Run clients that compete for a lock on three etcd servers."""
    with (
        tempfile.TemporaryDirectory(prefix="lb-") as directory,
        etcd.start_cluster(Path(directory), has_tls=True) as servers,
        Peers(servers.command("lock", f"--ttl={LEASE_S}", LOCK), count) as clients,
    ):
        yield System(servers, clients.let_pass, partial(stable_lock_since, servers, clients))


def stable_lock_since(servers: etcd.Etcd, clients: Peers) -> int | None:
    """Return when the lock's holder printed its key, if that is long enough ago."""
    reports = [report for report in clients.reports if is_stable(report.at_ns)]
    if not reports:
        return None
    # A client can believe that it holds the lock after the servers have expired its lease.
    holder = servers.lock_holder(LOCK)
    return next((report.at_ns for report in reports if report.text.strip() == holder), None)


if __name__ == "__main__":
    sys.exit(main())
