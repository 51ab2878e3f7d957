"""How well is it, for a monitoring system? One line with performance data: a pure function of the read model.

The convention is that of the Monitoring Plugins: OK, WARNING, CRITICAL and UNKNOWN are 0 to 3, and what
follows `|` is `label=value[unit];warn;crit;least;most`. A node that leads nothing is well: it stands by.

Source: Monitoring Plugins Development Guidelines, "Plugin Output" and "Performance data".
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum

from leader.protocol.snapshot import AgentView, ElectionView, IncidentView, JobView
from leader.sanitize import printable
from leader.tui.formatting import NAMED, brief, who_leads

LATELY_MS = 3_600_000
"""How long a tick that was lost, a freeze or a jump of a clock is told."""

LOST = ("missed", "interrupted")


class NagiosState(IntEnum):
    """How bad it is; the value is the exit code."""

    OK = 0
    WARNING = 1
    CRITICAL = 2
    UNKNOWN = 3


@dataclass(frozen=True, slots=True)
class JudgedHealth:
    """What is judged: all that the agent knows, which of its elections are meant, jobs, incidents."""

    agent: AgentView
    elections: tuple[ElectionView, ...]
    jobs: tuple[JobView, ...]
    incidents: tuple[IncidentView, ...]


def leaderless(known: JudgedHealth) -> list[str]:
    """The elections that nobody leads."""
    return [election.election for election in known.elections if not election.leader]


def verdict(known: JudgedHealth) -> tuple[NagiosState, str]:
    """How bad it is, and the line that says so."""
    found = troubles(known)
    severity = max((severity for severity, _ in found), default=NagiosState.OK)
    said = "; ".join([sentence for _, sentence in found]) or _well(known)
    return severity, line(severity, said, _performance(known))


def troubles(known: JudgedHealth) -> list[tuple[NagiosState, str]]:
    """All that is wrong, the worst first, a sentence each; nothing if all is well."""
    critical = [(NagiosState.CRITICAL, sentence) for sentence in _critical(known)]
    return critical + [(NagiosState.WARNING, sentence) for sentence in _warning(known)]


def line(severity: NagiosState, said: str, performance: Iterable[str] = ()) -> str:
    """One line as a monitoring system reads it; a bar would begin the performance data."""
    text = f"LEADER {severity.name} - {printable(said).replace('|', '/')}"
    return " ".join([text, "|", *performance]) if performance else text


def _critical(known: JudgedHealth) -> Iterable[str]:
    if known.agent.tolerates < 0:
        yield known.agent.verdict
    yield from who_leads(known.elections)


def _warning(known: JudgedHealth) -> Iterable[str]:
    agent = known.agent
    for instance in agent.instances:
        if not instance.votes:
            yield instance.problem or f"instance {instance.name} has not answered within the last lease"
    if agent.pause is not None:
        yield f"this node is paused: {agent.pause.reason or 'no reason was given'}"
    if agent.unfit:
        yield f"this node is unfit: {agent.unfit}"
    for barred in dict.fromkeys(e.barred for e in known.elections if e.barred):
        yield f"this node may claim nothing: {barred}"
    yield from _jobs(known)
    for incident in known.incidents:
        if incident.ms_ago < LATELY_MS:
            yield f"{incident.sentence} {brief(incident.ms_ago)} ago"


def _jobs(known: JudgedHealth) -> Iterable[str]:
    """Which jobs are in trouble, and which ones have lost a tick lately."""
    if known.agent.untold:
        yield known.agent.untold
    troubled = [job for job in known.jobs if job.in_trouble]
    yield from map(_trouble, troubled[:NAMED])
    if len(troubled) > NAMED:
        yield f"{len(troubled) - NAMED} more jobs are in trouble"
    for job in known.jobs:
        if not job.in_trouble:
            yield from _lost_ticks(job)


def _trouble(job: JobView) -> str:
    """How its newest run went that is over; the agent may have said of the job that it runs, and no more."""
    over = [run for run in job.runs if run.state != "running"]
    last = f" {over[0].state} {brief(over[0].ms_ago)} ago on {over[0].node}" if over else " is in trouble"
    return f"job {job.job}{last}"


def _lost_ticks(job: JobView) -> Iterable[str]:
    for state in LOST:
        lately = [run for run in job.runs if run.state == state and run.ms_ago < LATELY_MS]
        if lately:
            times = "a tick" if len(lately) == 1 else f"{len(lately)} ticks"
            yield f"{times} of job {job.job} {state} in the last hour, the last {brief(lately[0].ms_ago)} ago"


def _well(known: JudgedHealth) -> str:
    """Who leads what, and how the quorum is."""
    node = known.agent.node
    led = [f"{e.election}: {'this node' if e.leader == node else e.leader} leads" for e in known.elections]
    more = [f"{len(led) - NAMED} more elections"] if len(led) > NAMED else []
    return "; ".join([*led[:NAMED], *more, known.agent.verdict])


def _performance(known: JudgedHealth) -> list[str]:
    agent, total = known.agent, len(known.agent.instances)
    voting = sum(instance.votes for instance in agent.instances)
    trips = [instance.round_trip_ms for instance in agent.instances if instance.round_trip_ms is not None]
    led = [election for election in known.elections if election.remaining_ms]
    values = [
        f"instances={voting};{total}:;{agent.majority}:;0;{total}",
        f"leaderless={len(leaderless(known))};;0;0;{len(known.elections)}",
        f"led={len(led)};;;0;{len(known.elections)}",
        f"nodes={len(agent.nodes)};;;0",
    ]
    if led:
        values.append(
            f"lease_remaining={min(e.remaining_ms for e in led) / 1000:.3f}s;;;0;{agent.lease_ms / 1000:g}"
        )
    if trips:
        values.append(f"round_trip={max(trips) / 1000:.6f}s;;;0")
    return values
