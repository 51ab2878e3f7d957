"""The listener of the chaos runs picks the releases out of everything that the servers publish."""

import json

import pytest

from leader.redis_client.keyspace import ClusterRedisKeyspace
from tests.chaos.listener import term_released

pytestmark = pytest.mark.stage("everyday")
KEYSPACE = ClusterRedisKeyspace("prod", "web1", 0)
RELEASE = json.dumps(["default", "1", "process", "7", "nonce", "released", "42", "web1:abc:42", "5000", ""])


def test_release_on_the_lease_channel_gives_its_term():
    """The term is the last part of the holder."""
    assert term_released(["pmessage", "leader:*", KEYSPACE.channel, RELEASE]) == 42


@pytest.mark.parametrize("channel", [KEYSPACE.shared_record_channel, KEYSPACE.node_channel("2")])
@pytest.mark.parametrize("payload", ["", "eJwDAAAAAAE=", RELEASE])
def test_message_on_another_channel_is_no_release(channel, payload):
    """The requests between nodes, for example, are Base64."""
    assert term_released(["pmessage", "leader:*", channel, payload]) is None
