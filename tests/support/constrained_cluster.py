"""A cluster of real agents and TLS servers under a constraint: a slow link, little CPU or many agents."""

import os
import ssl
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

import redis

from tests.faults.link import Link, Wire, links_to
from tests.support.agents import CLUSTER, Cluster, Node, Settings, short_directory
from tests.support.job_api import run_job
from tests.support.polling import until
from tests.support.processes import running
from tests.support.tls_quorum import TlsQuorum, tls_quorum, tls_url

MAX_DURATION_S = 600
BUSY_LOOP = f"import time\nend = time.monotonic() + {MAX_DURATION_S}\nwhile time.monotonic() < end: pass"
START_TIMEOUT_S = 120


@dataclass(frozen=True, slots=True)
class Constraint:
    """The conditions under which a cluster runs."""

    lease_s: int = 5
    round_trip_s: float = 0.0
    bits_per_s: int = 0
    is_link_shared: bool = False
    """Whether the bandwidth is the total for all servers and both directions."""
    agents: int = 3
    one_core: bool = False
    """Whether all agents and servers share one core."""
    busy_processes: int = 0
    """The number of busy loops on that core."""
    system_trust: bool = False
    """Whether the agents trust the system's certificates instead of a CA file."""
    jobs: int = 10
    runs_per_job: int = 1
    more_settings: str = ""
    """TOML to append to each agent's configuration."""


class Traffic(NamedTuple):
    """The connections opened and the bytes sent on all links."""

    connections: int
    bytes: int


@dataclass(frozen=True, slots=True)
class ConstrainedCluster:
    """The agents, their servers, and the link to each server."""

    constraint: Constraint
    cluster: Cluster
    quorum: TlsQuorum
    links: Sequence[Link]

    def leadership(self) -> tuple[Node, int] | None:
        """Return the node that reports that it leads, and its term."""
        answers = ((node, node.leadership()) for node in self.cluster.nodes.values())
        return next(((node, answer.term) for node, answer in answers if answer and answer.leader), None)

    def stored_histories(self) -> list[dict[bytes, bytes]]:
        """Return the job histories on each server."""
        histories = []
        for server in self.quorum.servers:
            with redis.Redis.from_url(server.urls[0]) as client:
                histories.append(dict(client.hscan_iter(f"leader:{CLUSTER}:records", "history/*", 1000)))
        return histories

    def traffic_of_one_lease(self) -> Traffic:
        """Observe the links for one lease."""
        before = self._traffic()
        time.sleep(self.constraint.lease_s)
        after = self._traffic()
        return Traffic(after.connections - before.connections, after.bytes - before.bytes)

    def _traffic(self) -> Traffic:
        return Traffic(sum(link.connections for link in self.links), sum(link.bytes for link in self.links))

    @contextmanager
    def links_cut(self) -> Iterator[None]:
        """Cut the links to all servers during the block."""
        with ExitStack() as stack:
            for link in self.links:
                stack.enter_context(link.cut())
            yield


@contextmanager
def constrained_cluster(constraint: Constraint) -> Iterator[ConstrainedCluster]:
    """Start a cluster and run its jobs, and only then slow down its links and its CPU."""
    with ExitStack() as stack:
        directory = stack.enter_context(short_directory())
        quorum = stack.enter_context(tls_quorum(directory))
        links = stack.enter_context(links_to(quorum.ports))
        if constraint.is_link_shared:
            wire = Wire()
            for link in links:
                link.share(wire)
        more = quorum.settings(system_trust=constraint.system_trust) + constraint.more_settings
        settings = Settings([tls_url(link.port) for link in links], f"{constraint.lease_s}s", more=more)
        cluster = Cluster(directory, settings, names="")
        stack.callback(cluster.__exit__, Exception)  # a hand-over on these links would only take time
        environment = trust_system_and(quorum.ca_file) if constraint.system_trust else {}
        # One at a time, since a cluster that grows gradually never had to survive a mass connect.
        for number in range(constraint.agents):
            node = cluster.add(f"n{number}")
            node.environment |= environment
            node.start()
        constrained = ConstrainedCluster(constraint, cluster, quorum, links)
        run_jobs(constrained)
        for link in links:
            link.round_trip_s, link.bits_per_s = constraint.round_trip_s, constraint.bits_per_s
        if constraint.one_core:
            stack.enter_context(on_one_core(constrained))
        yield constrained


def trust_system_and(ca_file: Path) -> dict[str, str]:
    """Return the environment in which OpenSSL trusts the system's certificates and one more."""
    system_file = ssl.get_default_verify_paths().cafile
    assert system_file, "the system has no CA certificates"
    bundle = ca_file.with_name("bundle.pem")
    bundle.write_bytes(Path(system_file).read_bytes() + ca_file.read_bytes())
    return {"SSL_CERT_FILE": str(bundle)}


def run_jobs(constrained: ConstrainedCluster) -> None:
    """Run the jobs on the leader, and wait until all servers have their histories."""
    constraint = constrained.constraint

    def run_on_leader(job: str) -> bool:
        leadership = constrained.leadership()
        return leadership is not None and run_job(leadership[0], job) == "yours"

    for job in [f"nightly-report-{number}" for number in range(constraint.jobs)] * constraint.runs_per_job:
        until(partial(run_on_leader, job), f"{job} runs", START_TIMEOUT_S)

    def are_stored() -> bool:
        first, *others = constrained.stored_histories()
        return len(first) == constraint.jobs and all(other == first for other in others)

    until(are_stored, "all servers have the histories")


@contextmanager
def on_one_core(constrained: ConstrainedCluster) -> Iterator[None]:
    """Move the agents and servers to one core, and run the busy processes there at the same priority."""
    cores = os.sched_getaffinity(0)
    pids = [node.pid for node in constrained.cluster.nodes.values()]
    pids += [server.pid(0) for server in constrained.quorum.servers]
    for pid in pids:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(ProcessLookupError):
                os.sched_setaffinity(int(thread.name), {max(cores)})
                os.setpriority(os.PRIO_PROCESS, int(thread.name), os.getpriority(os.PRIO_PROCESS, 0))
    with ExitStack() as stack:
        # Restarted servers and the busy processes inherit this thread's core.
        os.sched_setaffinity(0, {max(cores)})
        stack.callback(os.sched_setaffinity, 0, cores)
        for _ in range(constrained.constraint.busy_processes):
            stack.enter_context(running([sys.executable, "-c", BUSY_LOOP]))
        yield
