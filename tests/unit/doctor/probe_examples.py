"""What the doctor reads from healthy Redis servers and from a healthy node."""

from leader import __version__
from leader.base.durations import MILLISECOND_NS
from leader.doctor.instances import (
    QuorumProbeResults,
)
from leader.doctor.probe import RedisClockOffset, RedisProbeResult
from leader.election.rules.calls import QuorumCompatibilityKey
from leader.election.rules.quorum import JointQuorum
from leader.membership.entry import NodeRegistryEntry

LEASE_MS = 10_000
NOW_MS = 1_790_000_000_000


def healthy_probe(name: str, **more: object) -> RedisProbeResult:
    """Build the probe result of a healthy instance, with these fields overridden."""
    values: dict[str, object] = {
        "server": "Redis 7.2.4",
        "process": f"{name}:x",
        "connect_ns": MILLISECOND_NS,
        "heartbeats_ns": (MILLISECOND_NS,),
        "clocks": (RedisClockOffset(0, 1), RedisClockOffset(0, 1)),
    }
    return RedisProbeResult(name, f"redis://{name}:6379/0", "default", **(values | more))


def quorum_of(*examined: RedisProbeResult) -> QuorumProbeResults:
    """Build the probe results of a quorum of these instances."""
    voters = JointQuorum((tuple(one.name for one in examined),))
    return QuorumProbeResults(examined, QuorumCompatibilityKey(1, "f", LEASE_MS), voters)


ENTRY = NodeRegistryEntry(
    "web-1",
    __version__,
    1,
    0,
    "1",
    contends=True,
    sees_majority=True,
    priorities={"default": 1},
    processes={"r1:6379/0": "p1", "r2:6379/0": "p2"},
)
