"""What cannot be planted in a server at will: clocks, slow links, certificates, forks, old versions."""

import pytest

from leader.doctor import DoctorFinding
from leader.doctor.instances import (
    DAY_MS,
    QuorumProbeResults,
    check_instances,
    describe_latency,
    min_lease_ms,
)
from leader.doctor.probe import RedisClockOffset, RedisProbeResult
from leader.election.rules.calls import QuorumCompatibilityKey
from leader.election.rules.events import NS_PER_MS
from leader.election.rules.quorum import JointQuorum
from leader.redis_client.error_replies import RedisProblemKind
from leader.redis_client.problems import RedisProblem

LEASE_MS = 10_000
NOW_MS = 1_790_000_000_000


def sound(name: str, **more: object) -> RedisProbeResult:
    """An instance that nothing is wrong with, but for what is said."""
    values: dict[str, object] = {
        "server": "Redis 7.2.4",
        "process": f"{name}:x",
        "connect_ns": NS_PER_MS,
        "heartbeats_ns": (NS_PER_MS,),
        "clocks": (RedisClockOffset(0, 1), RedisClockOffset(0, 1)),
    }
    return RedisProbeResult(name, f"redis://{name}:6379/0", "default", **(values | more))


def found(*examined: RedisProbeResult) -> list[DoctorFinding]:
    """What is found with two sound instances beside."""
    return check_instances(quorum_of(*examined, sound("r8"), sound("r9")), NOW_MS)


def quorum_of(*examined: RedisProbeResult) -> QuorumProbeResults:
    """A quorum that lists these."""
    voters = JointQuorum((tuple(one.name for one in examined),))
    return QuorumProbeResults(examined, QuorumCompatibilityKey(1, "f", LEASE_MS), voters)


@pytest.mark.parametrize(
    ("others", "what_it_means"),
    [
        (2, "2 of 3 Redis servers vote: if one more fails, nobody can lead"),
        (4, "4 of 5 Redis servers vote: 1 more may fail"),
    ],
)
def test_an_instance_that_gives_no_vote_says_what_that_means_for_the_others(
    others: int, what_it_means: str
) -> None:
    """How many more may fail; what is wrong is the instance's own sentence, with its remedy."""
    problem = RedisProblem(RedisProblemKind.BUSY, "instance r1 does not answer; see why")
    silent = RedisProbeResult("r1", "redis://r1:6379/0", "default", problem)
    beside = [sound(f"r{at}") for at in range(2, 2 + others)]
    (finding,) = check_instances(quorum_of(silent, *beside), NOW_MS)
    assert (finding.why, finding.remedy) == (what_it_means, "see why")


def test_nothing_is_found_in_what_is_sound() -> None:
    """Silence means that all is well."""
    assert found(sound("r1")) == []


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
        ({"connect_ns": 1200 * NS_PER_MS}, "instance-slow", "the lease to 12s or more"),
        ({"heartbeats_ns": (NS_PER_MS, 600 * NS_PER_MS)}, "instance-slow", "the lease to 12s or more"),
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
def test_each_fault_is_told_with_its_remedy(more: dict[str, object], code: str, remedy: str) -> None:
    """One finding, of that code, that says what to do."""
    (finding,) = found(sound("r1", **more))
    assert finding.code == code
    assert remedy in finding.remedy
    assert "r1" in finding.what


def test_a_clock_that_differs_from_all_others_is_this_machines() -> None:
    """Three servers agree that we are behind, so nothing is wrong with theirs."""
    ahead = (RedisClockOffset(4000, 1),) * 2
    (finding,) = check_instances(quorum_of(*(sound(n, clocks=ahead) for n in ("r1", "r2", "r3"))), NOW_MS)
    assert finding.code == "host-clock"
    assert "this machine is 4.0 s behind" in finding.what


def test_the_shortest_safe_lease_leaves_time_for_a_connection_and_two_beats() -> None:
    """Ten times the longer of both, as an agent waits for a tenth of it."""
    assert min_lease_ms(sound("r1", connect_ns=30 * NS_PER_MS, heartbeats_ns=(9 * NS_PER_MS,))) == 300
    assert min_lease_ms(sound("r1", connect_ns=10 * NS_PER_MS, heartbeats_ns=(9 * NS_PER_MS,))) == 180


def test_where_no_instance_answers_nothing_is_said_to_be_measured() -> None:
    """Zeroes would look like a fast network."""
    silent = RedisProbeResult(
        "r1",
        "redis://r1:6379/0",
        "default",
        RedisProblem(RedisProblemKind.BUSY, "instance r1 does not answer"),
    )
    assert describe_latency(quorum_of(silent)) == "no answer to measure, the lease is 10s"
    assert describe_latency(quorum_of(silent, sound("r2"))).startswith("slowest answer 1.0 ms, ")


def test_no_lease_is_named_that_a_configuration_may_not_have() -> None:
    """However fast the instances answer."""
    assert describe_latency(quorum_of(sound("r1"))).endswith("shortest safe lease 1s, the lease is 10s")
