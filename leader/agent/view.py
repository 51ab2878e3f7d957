"""Status snapshots, built on request from the electors, workers, node registry and runs."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import assert_never

from leader import clock
from leader.agent.instance_worker import Lane
from leader.protocol.elector import Elector
from leader.protocol.electorate import Electorate
from leader.protocol.events import NS_PER_MS, Bar, Barred, Instant
from leader.protocol.instance_tracker import Witness
from leader.protocol.notification_policy import is_in_trouble
from leader.protocol.runs import Job, KnownRun, RunState
from leader.protocol.snapshot import (
    NOT_YET,
    UNSEEN,
    ElectionView,
    InstanceView,
    JobView,
    Leadership,
    NodeView,
    Role,
    RunView,
    VoteView,
)

ROUND_TRIPS = 10
"""The number of recent round-trip times included in a snapshot."""


def leadership(elector: Elector, now: Instant) -> Leadership:
    """Return whether this node leads and for how long that is guaranteed (rule R6)."""
    remaining_ms = elector.remaining_ns(now) // NS_PER_MS
    leads = remaining_ms > 0 and elector.tenure is not None
    holder = elector.tenure.holder if leads and elector.tenure else None
    seen = None if leads else elector.electorate.standing_holder(now)
    return Leadership(
        election=elector.identity.election,
        node=elector.identity.node,
        leader=leads,
        term=holder.term if holder else seen.term if seen else 0,
        holder=holder.node if holder else seen.node if seen else "",
        remaining_ms=remaining_ms,
        unknown="" if leads or seen or not elector.electorate.may_hide_holder(now) else UNSEEN,
    )


def election_view(elector: Elector, now: Instant) -> ElectionView:
    """Return an election's detailed status, including why this node does not lead it."""
    answer = leadership(elector, now)
    opens = elector.electorate.opens_at()
    barred = elector.electorate.bar(now)
    return ElectionView(
        election=answer.election,
        role=elector.role(now),
        leader=answer.holder,
        term=answer.term or elector.electorate.known_term,
        since_ms=max(0, now - elector.role_since) // NS_PER_MS,
        remaining_ms=answer.remaining_ms,
        priority=elector.identity.priority,
        preempt=elector.identity.preempt,
        reason="" if answer.leader else why_not(elector, answer, now),
        takeover_in_ms=None if opens is None or answer.leader else max(0, opens - now) // NS_PER_MS,
        votes=tuple(_vote(elector, witness, now) for witness in elector.electorate.witnesses.values()),
        barred=bar_sentence(barred) if barred else "",
        unknown=answer.unknown,
    )


def _vote(elector: Elector, witness: Witness, now: Instant) -> VoteView:
    record = witness.record
    return VoteView(
        instance=witness.name,
        state=str(record.state) if record else "unknown",
        term=record.term if record else 0,
        holder=record.holder.node if record and record.holder else "",
        standing_ms=max(0, now - witness.standing_since) // NS_PER_MS if record else 0,
        granted=elector.tenure is not None and elector.tenure.relies_on(witness.name, now),
    )


def why_not(elector: Elector, answer: Leadership, now: Instant) -> str:
    """Describe the first obstacle that keeps this node from leading."""
    obstacle = _own_obstacle(elector, now) or _quorum_obstacle(elector.electorate, now)
    if obstacle or answer.holder or answer.unknown:
        return obstacle or answer.who("leads")
    return f"{NOT_YET}the lease records must stay unchanged for one lease before a takeover"


def _own_obstacle(elector: Elector, now: Instant) -> str:
    """Return the local reason why this node cannot lead, or an empty string."""
    if elector.role(now) is Role.OBSERVER:
        return "this node only observes: its priority is 0"
    if not elector.allowed:
        return elector.reason
    if elector.disk_fails(now):
        return "the state directory cannot be written, so this node cannot become leader: see its log"
    return ""


def _quorum_obstacle(electorate: Electorate, now: Instant) -> str:
    """Return the problem with the Redis servers that prevents leading, or an empty string."""
    answering = [witness.name for witness in electorate.witnesses.values() if not witness.silent]
    if (spare := electorate.voters.spare(answering)) < 0:
        return (
            f"{len(answering)} of {len(electorate.witnesses)} Redis servers respond, "
            f"at least {-spare} more must"
        )
    barred = electorate.bar(now)
    return bar_sentence(barred) if barred else ""


def bar_sentence(barred: Barred) -> str:
    """Describe the configuration conflict that blocks this node's claims, and its fix."""
    match barred.bar:
        case Bar.OTHER_CONFIGURATION:
            return (
                f"Redis server {barred.instance} has a different server list, lease or generation, "
                "written by node "
                f"{barred.node}: give all nodes the same [quorum]; a change needs [quorum.previous]"
            )
        case Bar.TWO_SERVERS:
            return f"{barred.instance} is a different Redis server on another node: check its address on both"
        case _:
            assert_never(barred.bar)


def instance_view(lane: Lane, now: Instant) -> InstanceView:
    """Return a Redis server's status as seen from this node."""
    instance = lane.instance
    return InstanceView(
        name=instance.name,
        url=instance.url,
        votes=lane.answers(now),
        answered_ms_ago=None if lane.answered_at is None else (now - lane.answered_at) // NS_PER_MS,
        round_trip_ms=_milliseconds(lane.round_trips.median_ns),
        round_trip_p99_ms=_milliseconds(lane.round_trips.p99_ns),
        process=lane.process,
        server=instance.server,
        problem=lane.problem.sentence if lane.problem else "",
        errors=dict(lane.errors),
        last_round_trips_ms=tuple(round(ns / NS_PER_MS, 3) for ns in lane.round_trips.last_ns(ROUND_TRIPS)),
    )


def job_view(job: Job, runs: Sequence[KnownRun], now: Instant, most: int) -> JobView:
    """Return a job's status with up to `limit` recent runs, newest first."""
    states = [known.run.state for known in runs]
    missed, interrupted = states.count(RunState.MISSED), states.count(RunState.INTERRUPTED)
    views = tuple(_run_view(known, now) for known in runs[:most])
    return JobView(*job, missed, interrupted, views, is_in_trouble(runs, now))


def _run_view(known: KnownRun, now: Instant) -> RunView:
    run, has_ended = known.run, known.run.state.is_end
    return RunView(
        tick=clock.utc_iso(run.tick_ms),
        state=run.state,
        node=run.node,
        term=run.term,
        ms_ago=(now - known.since) // NS_PER_MS,
        duration_ms=run.duration_ms if has_ended else None,
        code=run.code if has_ended else None,
    )


def with_roles_now(nodes: Iterable[NodeView], elections: Iterable[ElectionView]) -> tuple[NodeView, ...]:
    """Correct the nodes' roles from the current leaders, since entries may be a heartbeat old."""
    leaders = {election.election: election.leader for election in elections}

    def role_now(node: str, election: str, registered: str) -> str:
        if leaders.get(election) == node:
            return Role.HOLDER
        return Role.CANDIDATE if election in leaders and registered == Role.HOLDER else registered

    return tuple(
        replace(node, roles={e: role_now(node.name, e, role) for e, role in node.roles.items()})
        for node in nodes
    )


def _milliseconds(nanoseconds: int | None) -> float | None:
    return None if nanoseconds is None else round(nanoseconds / NS_PER_MS, 3)
