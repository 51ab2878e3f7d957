"""Recover the cluster's quorum settings from its Redis servers, if they reject the local file.

This needs no working node, so it also repairs a cluster in which all nodes have an old file.
"""

from dataclasses import replace

from leader.admin.reconfigure.machine import read_config_file
from leader.admin.reconfigure.plan import ParsedConfigFile, QuorumChangePlan, make_plan
from leader.admin.setup.servers import query_servers
from leader.base.durations import format_duration
from leader.config.model import Config
from leader.election.configuration import compatibility_key, quorum_voters
from leader.election.rules.calls import HeartbeatReply, QuorumCompatibilityKey
from leader.election.rules.reload_policy import is_legal_step


def restore_plan(plan: QuorumChangePlan) -> QuorumChangePlan:
    """Return `plan`, or one that starts from the servers' settings if they reject the local file."""
    restored = _with_stored_step(read_config_file(plan.old.config.source), plan.new)
    return replace(make_plan(restored, lease=plan.requested_lease), is_restored=True) if restored else plan


def _with_stored_step(current: ParsedConfigFile, requested: ParsedConfigFile) -> ParsedConfigFile | None:
    """Return the local file with the settings that the servers store, or None if they are no replacement.

    The servers store only a digest of their list, so that comes from `requested`, the file after the change.
    """
    own, stored = compatibility_key(current.config), _stored_by_majority(requested.config)
    if stored is None or is_legal_step(own, stored):
        return None
    if stored.previous or stored.fingerprint != requested.config.quorum.fingerprint:
        return None
    # The servers may have been rolled back.
    if stored.generation < own.generation:
        return None
    # If the file's own servers accept it, the requested ones are another cluster's. Switching to them without
    # a joint step would give two leaders.
    if stored.fingerprint != own.fingerprint and _stored_by_majority(current.config) == own:
        return None
    return requested.with_step(
        {**requested.step, "generation": stored.generation, "lease": format_duration(stored.lease_ms)}
    )


def _stored_by_majority(config: Config) -> QuorumCompatibilityKey | None:
    """Return the configuration that a majority of the servers in `config` store, if any."""
    holders: dict[QuorumCompatibilityKey, list[str]] = {}
    for name, reply in query_servers(config).items():
        if isinstance(reply, HeartbeatReply) and reply.configuration:
            holders.setdefault(reply.configuration, []).append(name)
    voters = quorum_voters(config.quorum)
    return next((stored for stored, names in holders.items() if voters.spare_votes(names) >= 0), None)
