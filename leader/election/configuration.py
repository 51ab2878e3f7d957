"""The election's view of the configuration: its voters, and the settings that all nodes must agree on."""

from leader.config.model import Config, QuorumConfig, fingerprint_of
from leader.election.rules.calls import QuorumCompatibilityKey
from leader.election.rules.quorum import JointQuorum


def quorum_voters(quorum: QuorumConfig) -> JointQuorum:
    """Return the Redis servers that vote in elections.

    While the server list is being changed, a leader needs a majority of both the old and the new list.
    """
    lists = [quorum.instances, *([quorum.previous.instances] if quorum.previous else [])]
    return JointQuorum(tuple(tuple(instance.name for instance in instances) for instances in lists))


def compatibility_key(config: Config) -> QuorumCompatibilityKey:
    """Return the settings that all nodes of the cluster must agree on (rule R10 in DESIGN.md)."""
    quorum, before = config.quorum, config.quorum.previous
    return QuorumCompatibilityKey(
        quorum.generation,
        quorum.fingerprint,
        quorum.lease_ms,
        fingerprint_of(before.instances) if before else "",
        before.lease_ms if before else 0,
    )
