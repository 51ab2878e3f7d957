"""Decide whether a running agent may switch to another quorum configuration.

This protects availability. Safety rests on rule R10: the Redis servers refuse a configuration that is not
adjacent to the stored one, so a cluster that reloaded such a configuration everywhere would have no leader.
"""

from collections.abc import Mapping

from leader.base.durations import format_duration
from leader.base.immutable import immutable
from leader.election.rules.calls import QuorumCompatibilityKey


@immutable
class ActiveQuorumConfig:
    """The quorum configuration that an agent currently uses, and the file that it came from.

    `usable` is false if the Redis servers reject the configuration or too few of them respond. `generations`
    maps every other live node to the version number of its configuration.
    """

    cluster: str
    source: str
    configuration: QuorumCompatibilityKey
    usable: bool
    generations: Mapping[str, int]


def is_legal_step(current: QuorumCompatibilityKey, new: QuorumCompatibilityKey) -> bool:
    """Return whether an agent can switch directly from the `current` quorum configuration to `new`.

    The two must be equal, or be consecutive steps of a rolling reconfiguration, in either order.
    """
    return new == current or new.is_adjacent_to(current)


def restore_command(own: QuorumCompatibilityKey, stored: QuorumCompatibilityKey) -> str:
    """Return the command that replaces a file's `own` configuration with the one that the servers store."""
    if own.fingerprint == stored.fingerprint:
        return f"`leader quorum --lease {format_duration(stored.lease_ms)}`"
    # The servers store only a digest of their list.
    return "`leader quorum --set ADDRESS…` with the cluster's current servers"


def reload_refusal(running: ActiveQuorumConfig, cluster: str, new: QuorumCompatibilityKey) -> str:
    """Return why the agent must keep its configuration, or an empty string if it may switch to `new`."""
    current = running.configuration
    if new == current or cluster != running.cluster or not running.usable:
        return ""
    if not is_legal_step(current, new):
        if new.generation < current.generation:
            return (
                f"[quorum] has generation = {new.generation}, but the cluster is at settings version "
                f"{current.generation}, and the Redis servers would refuse it: update the tool that writes "
                f"this file; to repair a node that has it, run {restore_command(new, current)}"
            )
        option = "--lease DURATION" if new.fingerprint == current.fingerprint else "--set ADDRESS…"
        return (
            f"[quorum] is neither the running configuration (settings version {current.generation}) nor a "
            "step next to it, and the Redis servers would refuse it: undo the edit, then run "
            f"`leader quorum {option} --ssh USER@HOST`"
        )
    for node, generation in sorted(running.generations.items()):
        if abs(generation - new.generation) > 1:
            return (
                f"node {node} uses settings version {generation}, which could elect a second leader beside "
                f"version {new.generation}: bring all nodes to version {current.generation} first, "
                "see `leader quorum`"
            )
    return ""
