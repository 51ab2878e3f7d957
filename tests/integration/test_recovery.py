"""A cluster recovers on any link and under any load that it could run on.

All cases use TLS and a password, which make connecting far more expensive than a request.
"""

import time
from collections.abc import Callable
from contextlib import AbstractContextManager

import pytest

from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from tests.support.constrained_cluster import (
    MAX_DURATION_S,
    ConstrainedCluster,
    Constraint,
    Traffic,
    constrained_cluster,
)
from tests.support.polling import until

pytestmark = [pytest.mark.stage("cron"), pytest.mark.needs("openssl"), pytest.mark.timeout(MAX_DURATION_S)]

LEADER_WITHIN_LEASES = 3
SETTLE_WITHIN_LEASES = 12
MAX_TRAFFIC_RATIO = 2
"""The traffic of a settled cluster, relative to the healthy one. A lease holds three or four heartbeats."""
POLL_S = 0.25
"""Faster polling would take a noticeable part of the agents' core."""

SHARED_LINK = Constraint(bits_per_s=500_000, is_link_shared=True, jobs=30, runs_per_job=10)
CONSTRAINTS = [
    # The request timeout is a tenth of the lease. The longer lease leaves a busy machine 200 ms of it.
    pytest.param(Constraint(lease_s=10, round_trip_s=0.8), id="round trips of 80 % of the timeout"),
    pytest.param(Constraint(round_trip_s=0.04, bits_per_s=1_000_000, jobs=60, runs_per_job=11), id="1 Mbps"),
    pytest.param(
        Constraint(one_core=True, busy_processes=2, system_trust=True),
        id="a third of a core and the system's certificates",
        marks=pytest.mark.stage("load"),
    ),
    pytest.param(
        Constraint(one_core=True, agents=30), id="30 agents on one core", marks=pytest.mark.stage("load")
    ),
]
TRIGGERS: dict[str, Callable[[ConstrainedCluster], AbstractContextManager[None]]] = {
    "a pause of the servers": lambda cluster: cluster.quorum.paused(),
    "an empty restart of the servers": lambda cluster: cluster.quorum.stopped(),
    "a cut of the links": lambda cluster: cluster.links_cut(),
}


@pytest.mark.parametrize("constraint", CONSTRAINTS)
def test_constrained_cluster_recovers_from_each_trigger(
    constraint: Constraint, figures: Callable[[str], None]
) -> None:
    """A node leads within three leases, and keeps its term while the records return and traffic settles."""
    lease_s = constraint.lease_s
    with constrained_cluster(constraint) as cluster:
        healthy = wait_for_steady_traffic(cluster, "the cluster is healthy before any trigger")
        histories = cluster.stored_histories()
        for name, trigger in TRIGGERS.items():
            with trigger(cluster):
                time.sleep(lease_s)  # ends the leadership, so the next one needs the servers
            ended_ns = now_ns()
            leadership = until(
                cluster.leadership,
                f"a node leads after {name}",
                LEADER_WITHIN_LEASES * lease_s,
                poll_s=POLL_S,
            )
            leases = [leases_since(ended_ns, lease_s)]
            until(
                lambda: cluster.stored_histories() == histories,
                f"all servers have the job histories after {name}",
                SETTLE_WITHIN_LEASES * lease_s,
                poll_s=POLL_S,
            )
            leases.append(leases_since(ended_ns, lease_s))
            wait_for_steady_traffic(cluster, f"the traffic settles after {name}", healthy)
            leases.append(leases_since(ended_ns, lease_s))
            figures(f"leases to a leader, the records and steady traffic after {name}: {leases}")
            assert cluster.leadership() == leadership, f"the first leader after {name} lost its term"


def test_cluster_on_a_shared_link_recovers_from_the_restart_of_one_server(
    figures: Callable[[str], None],
) -> None:
    """The repair shares one queue with the heartbeats to the other two servers."""
    lease_s = SHARED_LINK.lease_s
    with constrained_cluster(SHARED_LINK) as cluster:
        healthy = wait_for_steady_traffic(cluster, "the cluster is healthy before the restart")
        histories = cluster.stored_histories()
        server = cluster.quorum.servers[-1]
        server.kill(0)
        time.sleep(lease_s)
        server.start()
        restarted_ns = now_ns()
        time.sleep(LEADER_WITHIN_LEASES * lease_s)  # the first term may end in this time
        leadership = cluster.leadership()
        assert leadership is not None
        until(
            lambda: cluster.stored_histories() == histories,
            "the restarted server has the job histories",
            SETTLE_WITHIN_LEASES * lease_s,
            poll_s=POLL_S,
        )
        wait_for_steady_traffic(cluster, "the traffic settles", healthy)
        figures(f"leases to steady traffic: {leases_since(restarted_ns, lease_s)}")
        assert cluster.leadership() == leadership


def leases_since(start_ns: int, lease_s: int) -> float:
    """Return the elapsed time in leases, rounded for display."""
    return round((now_ns() - start_ns) / SECOND_NS / lease_s, 1)


def wait_for_steady_traffic(
    cluster: ConstrainedCluster, description: str, healthy: Traffic | None = None
) -> Traffic:
    """Wait for a lease with one leader, no new connection and normal traffic; return that traffic."""

    def steady_traffic() -> Traffic:
        """Raise LookupError with the unmet condition, which `until` reports at its deadline."""
        leadership, traffic = cluster.leadership(), cluster.traffic_of_one_lease()
        if leadership is None or cluster.leadership() != leadership:
            raise LookupError("no node led for a whole lease")
        if traffic.connections or (healthy and traffic.bytes > MAX_TRAFFIC_RATIO * healthy.bytes):
            raise LookupError(f"{traffic} in one lease; before the triggers: {healthy}")
        return traffic

    return until(steady_traffic, description, SETTLE_WITHIN_LEASES * cluster.constraint.lease_s)
