"""Redis faults that are hard to inject: clocks, slow links, certificates, forks and old versions."""

from dataclasses import replace

import pytest

from leader.base.durations import DAY_MS, MILLISECOND_NS
from leader.doctor import DoctorFinding
from leader.doctor.instances import (
    check_instances,
    describe_latency,
    min_lease_ms,
)
from leader.doctor.probe import RedisClockOffset, RedisProbeResult
from leader.model.server_hosts import ServerHosts, ServerLauncher
from leader.redis_client.error_replies import RedisFailureKind
from leader.redis_client.failures import RedisFailure
from tests.unit.doctor.probe_examples import NOW_MS, healthy_probe, quorum_of


def findings_for(*examined: RedisProbeResult) -> list[DoctorFinding]:
    """Return the findings for these instances plus two healthy ones."""
    return check_instances(quorum_of(*examined, healthy_probe("r8"), healthy_probe("r9")), NOW_MS)


@pytest.mark.parametrize(
    ("others", "what_it_means"),
    [
        (2, "2 of 3 Redis servers vote: if one more fails, nobody can lead"),
        (4, "4 of 5 Redis servers vote: 1 to spare"),
    ],
)
def test_non_voting_instance_finding_states_remaining_fault_tolerance(
    others: int, what_it_means: str
) -> None:
    """The description and remedy come from the instance's own error message."""
    failure = RedisFailure(RedisFailureKind.BUSY, "instance r1 does not answer", "see why")
    silent = RedisProbeResult("r1", "redis://r1:6379/0", "default", failure)
    beside = [healthy_probe(f"r{at}") for at in range(2, 2 + others)]
    (finding,) = check_instances(quorum_of(silent, *beside), NOW_MS)
    assert (finding.why, finding.remedy) == (what_it_means, "see why")


def test_healthy_instances_give_no_findings() -> None:
    """The doctor reports only faults."""
    assert findings_for(healthy_probe("r1")) == []


@pytest.mark.parametrize(
    ("more", "code", "remedy"),
    [
        (
            {"clocks": (RedisClockOffset(5000, 1),) * 2},
            "instance-clock",
            "on Redis server r1, install and start chrony",
        ),
        (
            {"clocks": (RedisClockOffset(0, 1), RedisClockOffset(900, 1))},
            "instance-clock-jump",
            "nothing else that sets the clock",
        ),
        ({"connect_ns": 12_000 * MILLISECOND_NS}, "instance-slow", "the lease to 12s or more"),
        (
            {"heartbeats_ns": (MILLISECOND_NS, 600 * MILLISECOND_NS)},
            "instance-slow",
            "the lease to 12s or more",
        ),
        ({"certificate_expiry_ms": NOW_MS + 3 * DAY_MS}, "instance-certificate", "renew it there"),
        ({"server": "Redis 5.0.14"}, "instance-old", "install a later version"),
        ({"info": {"latest_fork_usec": "1500000"}}, "instance-fork", "turn saving off there"),
        ({"info": {"rdb_last_bgsave_status": "err"}}, "instance-persistence", "free space there"),
        ({"info": {"maxmemory_policy": "allkeys-lru"}}, "instance-policy", "maxmemory-policy noeviction"),
        ({"info": {"maxmemory": "100", "used_memory": "95"}}, "instance-memory", "raise maxmemory there"),
        ({"info": {"maxclients": "10", "connected_clients": "10"}}, "instance-clients", "raise maxclients"),
        ({"process": "r9:x"}, "instance-duplicate", "list an independent server"),
    ],
)
def test_each_instance_fault_gives_one_finding_with_remedy(
    more: dict[str, object], code: str, remedy: str
) -> None:
    """The finding has the fault's code and names the instance."""
    (finding,) = findings_for(healthy_probe("r1", **more))
    assert finding.code == code
    assert remedy in finding.remedy
    assert "r1" in finding.what


def test_same_offset_on_all_servers_is_blamed_on_host_clock() -> None:
    """Three servers agree that this host is behind, so their clocks are right."""
    ahead = (RedisClockOffset(4000, 1),) * 2
    (finding,) = check_instances(
        quorum_of(*(healthy_probe(n, clocks=ahead) for n in ("r1", "r2", "r3"))), NOW_MS
    )
    assert finding.code == "host-clock"
    assert "this machine is 4.0 s behind" in finding.what


def test_min_lease_allows_for_connect_or_two_heartbeats() -> None:
    """Two heartbeats must fit into a tenth of the lease, and connecting into a whole one."""
    assert (
        min_lease_ms(
            healthy_probe("r1", connect_ns=300 * MILLISECOND_NS, heartbeats_ns=(9 * MILLISECOND_NS,))
        )
        == 300
    )
    assert (
        min_lease_ms(healthy_probe("r1", connect_ns=90 * MILLISECOND_NS, heartbeats_ns=(9 * MILLISECOND_NS,)))
        == 180
    )


def test_latency_summary_has_no_figures_without_responses() -> None:
    """Zeros would look like a fast network."""
    silent = RedisProbeResult(
        "r1",
        "redis://r1:6379/0",
        "default",
        RedisFailure(RedisFailureKind.BUSY, "instance r1 does not answer"),
    )
    assert describe_latency(quorum_of(silent)).startswith("no answer")
    assert describe_latency(quorum_of(silent, healthy_probe("r2"))).startswith("slowest answer 1.0 ms, ")


def test_shortest_safe_lease_is_at_least_configurable_minimum() -> None:
    """This holds however fast the instances respond."""
    assert "shortest safe lease 1s" in describe_latency(quorum_of(healthy_probe("r1")))


@pytest.mark.parametrize("launcher", ServerLauncher)
def test_stopped_server_remedy_names_the_service_if_leader_runs_it(launcher: ServerLauncher) -> None:
    """An external server has another unit, or none."""
    failure = RedisFailure(RedisFailureKind.REFUSED, "r1 refuses connections", "start its server")
    quorum = replace(quorum_of(healthy_probe("r1", failure=failure)), hosts=ServerHosts(launcher=launcher))
    (finding,) = check_instances(quorum, NOW_MS)
    assert ("systemctl start leader-redis" in finding.remedy) == (launcher is ServerLauncher.SYSTEMD)


def test_finding_calls_a_server_by_its_node() -> None:
    """This also holds for a server that still votes."""
    quorum = quorum_of(healthy_probe("r1", server="Redis 5.0.7"))
    (finding,) = check_instances(replace(quorum, hosts=ServerHosts({"r1": "web3"})), NOW_MS)
    assert finding.what == "the Redis server on web3 is Redis 5.0.7"
