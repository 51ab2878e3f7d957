"""Deleting the stored configuration is advised only if a new address explains the rejection."""

from dataclasses import replace

import pytest

from leader.config.load import from_document
from leader.election.configuration import compatibility_key, quorum_voters
from leader.election.rules.calls import QuorumCompatibilityKey
from leader.election.rules.moved_server import may_have_moved
from leader.election.rules.quorum import JointQuorum


@pytest.mark.parametrize(
    ("hosts", "differences", "expected"),
    [
        ("a", {"fingerprint": "other"}, True),
        ("abc", {"fingerprint": "other"}, False),
        ("a", {"fingerprint": "other", "generation": 3}, False),
        ("a", {"lease_ms": 5000}, False),
    ],
    ids=["new-address", "quorum", "missed-change", "other-lease"],
)
def test_only_a_single_server_with_another_list_may_have_moved(hosts, differences, expected):
    """In the other cases, the node's own settings are wrong."""
    config = from_document({"cluster": "c", "quorum": {"instances": [f"redis://{h}" for h in hosts]}}, "test")
    own = compatibility_key(config)
    assert may_have_moved(quorum_voters(config.quorum), own, replace(own, **differences)) is expected


def test_server_without_a_stored_configuration_has_not_moved():
    """It is merely empty."""
    assert not may_have_moved(JointQuorum((("x",),)), QuorumCompatibilityKey(1, "list", 1000), None)
