"""Creation of the election state machines from the configuration and the saved state."""

from collections.abc import Mapping
from pathlib import Path
from random import SystemRandom

from leader.base.scheduling import RedisHeartbeatSchedule
from leader.config.model import Config
from leader.election.configuration import compatibility_key, quorum_voters
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.elector import Elector, ElectorSettings
from leader.election.rules.handover_policy import HandoverPolicy
from leader.election.rules.resume import LeaseResumeScope
from leader.election.store import TermStore, boot_id, directory_id, machine_id


def make_electors(
    config: Config,
    incarnation: str,
    heartbeats: RedisHeartbeatSchedule,
    terms: TermStore,
    resumable: Mapping[str, tuple[LeaseHolder, ...]],
    policies: Mapping[str, HandoverPolicy],
) -> dict[str, Elector]:
    """Create one state machine for each configured election.

    `incarnation` is the random ID of this agent process. `resumable` lists the leases that the node held
    before a restart, and `policies` has the hand-over policies, both by election.
    """
    return {
        name: Elector(
            ElectorSettings(
                cluster=config.cluster,
                election=name,
                node=config.node.name,
                incarnation=incarnation,
                quorum=quorum_voters(config.quorum),
                configuration=compatibility_key(config),
                priority=election.priority,
                preempt=election.preempt,
                preempt_delay_ms=election.preempt_delay_ms,
                heartbeat_offset_ns=heartbeats.started_at % heartbeats.interval_ns,
                reserve_ms=config.watchdog.reserve_ms(config.quorum.held_lease_ms),
            ),
            heartbeats.started_at,
            random=SystemRandom(),
            highest_term=terms.highest(name),
            resumable=resumable.get(name, ()),
            policy=policies.get(name),
        )
        for name, election in config.elections.items()
    }


def resume_scope(config: Config, runtime: Path) -> LeaseResumeScope:
    """Collect the values that must be unchanged for a restarted agent to resume its leases."""
    return LeaseResumeScope(
        boot=boot_id(),
        machine=machine_id(),
        directory=directory_id(runtime),
        cluster=config.cluster,
        node=config.node.name,
        configuration=compatibility_key(config),
    )
