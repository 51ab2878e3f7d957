"""Followers announce their calls through a real Redis server, and bad messages change nothing."""

import json
from collections.abc import Iterator

import pytest
import redis

from leader.base.clock import wall_ms
from leader.jobs.cron_failover.state_file import FILE_NAME
from leader.jobs.cron_failover.waiting_calls import CallAnnouncement, WaitingCall
from leader.jobs.cron_failover.wire import encode_calls
from leader.redis_client.keyspace import ClusterRedisKeyspace
from tests.support.agents import CLUSTER, Cluster, Node, Settings, quorum_of, short_directory, term_of
from tests.support.job_api import run_job
from tests.support.polling import until

pytestmark = pytest.mark.stage("cron")

CHANNEL = ClusterRedisKeyspace(CLUSTER, "", 0).calls_channel
RELEASED_PATTERNS = ("resetkeys", f"~leader:{CLUSTER}:*", "resetchannels", f"&leader:{CLUSTER}:*")
"""The keys and channels that every released `leader setup` has granted."""


@pytest.fixture
def restricted() -> Iterator[tuple[Cluster, redis.Redis]]:
    """Yield two agents whose user has only the released patterns, and an administrator's connection."""
    with (
        quorum_of(1) as quorum,
        short_directory() as directory,
        redis.Redis.from_url(quorum.urls[0]) as admin,
    ):
        admin.execute_command("ACL", "SETUSER", "agent", "on", ">pw", "+@all", *RELEASED_PATTERNS)
        url = quorum.urls[0].replace("://", "://agent:pw@")
        with Cluster(directory, Settings([url], lease="5s"), "ab") as cluster:
            yield cluster, admin


def saved_callers(node: Node) -> dict[str, list[str]]:
    """Return the other callers of each job outside the node's crontabs."""
    path = node.directory / FILE_NAME
    elections = json.loads(path.read_text())["elections"] if path.exists() else {}
    jobs = elections["default"]["evidence"]["external_job_calls"] if elections else {}
    return {job: callers for job, (_, callers) in jobs.items()}


def test_leader_learns_of_a_followers_call_and_ignores_bad_messages(
    restricted: tuple[Cluster, redis.Redis],
) -> None:
    """The bad messages come first on the same channel, so they were handled when the call is known."""
    cluster, admin = restricted
    leader = cluster.settle(1)
    (follower,) = cluster.others(leader)
    term = term_of(leader)
    assert run_job(leader, "timer", gap_ms=600_000) == "yours"
    now_ms = wall_ms()
    forged = (
        CallAnnouncement("stranger", "default", (), ("timer",)),
        CallAnnouncement(follower.name, "unknown", (), ("timer",)),
        CallAnnouncement(
            follower.name, "default", (WaitingCall("other", now_ms, now_ms - 60_000),), ("other",)
        ),
    )
    until(lambda: admin.pubsub_numsub(CHANNEL)[0][1] == len(cluster.nodes), "both nodes are subscribed")
    for message in ("", "{}", "[" * 20_000, '["b","default",[[]],[]]', *map(encode_calls, forged)):
        assert admin.publish(CHANNEL, message) == len(cluster.nodes)
    assert run_job(follower, "timer", gap_ms=600_000) == "taken"
    until(lambda: saved_callers(leader) == {"timer": [follower.name]}, "the leader knows the caller", 30)
    assert term_of(leader) == term
