"""Recognize a cluster's only Redis server under a new address.

A provider may promote a replica and hand out its URL. The data still names the old list, so rule R10 refuses
every node. Accepting the new address would be unsafe: the promoted replica is a copy, and a node with the old
URL may still lead on the original. Only the operator can know that no such node is left.
"""

from leader.election.rules.calls import QuorumCompatibilityKey
from leader.election.rules.quorum import JointQuorum

MOVED_SERVER = "moved-server"
"""What a node publishes as the reason for such a rejection."""


def may_have_moved(
    voters: JointQuorum, own: QuorumCompatibilityKey, stored: QuorumCompatibilityKey | None
) -> bool:
    """Return whether a new address would explain why the only server stores another configuration.

    A wrong list in this node's file looks the same, since a server stores only a digest of the list.
    Another generation means that a quorum change has moved the cluster, and this node has missed it.
    """
    return (
        stored is not None
        and len(voters.instances) == 1
        and stored.generation == own.generation
        and stored.fingerprint != own.fingerprint
    )
