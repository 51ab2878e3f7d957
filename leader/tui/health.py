"""The one-line output of `leader health` for monitoring systems, as a pure function of the read model.

It follows the Monitoring Plugins convention: OK, WARNING, CRITICAL and UNKNOWN are 0 to 3, and `|` is
followed by `label=value[unit];warn;crit;min;max`. A standby node that leads nothing is healthy.

Source: Monitoring Plugins Development Guidelines, "Plugin Output" and "Performance data".
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum

from leader.protocol.snapshot import AgentView, ElectionView, IncidentView, JobView
from leader.sanitize import printable
from leader.tui.formatting import NAMED, brief, who_leads

LATELY_MS = 3_600_000
"""How long a missed or interrupted run, a freeze or a clock jump stays a warning."""

LOST = ("missed", "interrupted")


class NagiosState(IntEnum):
    """The severity of a check result; the value is the exit code."""

    OK = 0
    WARNING = 1
    CRITICAL = 2
    UNKNOWN = 3


@dataclass(frozen=True, slots=True)
class JudgedHealth:
    """The agent status and the selected elections, jobs and incidents that `leader health` evaluates."""

    agent: AgentView
    elections: tuple[ElectionView, ...]
    jobs: tuple[JobView, ...]
    incidents: tuple[IncidentView, ...]


def leaderless(known: JudgedHealth) -> list[str]:
    """Return the names of the elections without a known leader."""
    return [election.election for election in known.elections if not election.leader]


def verdict(known: JudgedHealth) -> tuple[NagiosState, str]:
    """Return the overall severity and the line to print for the monitoring system."""
    found = troubles(known)
    severity = max((severity for severity, _ in found), default=NagiosState.OK)
    said = "; ".join([sentence for _, sentence in found]) or _well(known)
    return severity, line(severity, said, _performance(known))


def troubles(known: JudgedHealth) -> list[tuple[NagiosState, str]]:
    """Return the severity and message of every problem, critical ones first."""
    critical = [(NagiosState.CRITICAL, sentence) for sentence in _critical(known)]
    return critical + [(NagiosState.WARNING, sentence) for sentence in _warning(known)]


def line(severity: NagiosState, said: str, performance: Iterable[str] = ()) -> str:
    """Format a plugin output line, replacing any `|` in the message, as it would start performance data."""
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
            yield instance.problem or f"Redis server {instance.name} has not responded within the last lease"
    if agent.pause is not None:
        yield f"this node is paused: {agent.pause.reason or 'no reason was given'}"
    if agent.unfit:
        yield f"this node fails its health check: {agent.unfit}"
    for barred in dict.fromkeys(e.barred for e in known.elections if e.barred):
        yield f"this node cannot become leader: {barred}"
    yield from _jobs(known)
    for incident in known.incidents:
        if incident.ms_ago < LATELY_MS:
            yield f"{incident.sentence} {brief(incident.ms_ago)} ago"


def _jobs(known: JudgedHealth) -> Iterable[str]:
    """Yield warnings about undelivered alerts, failing jobs and recently missed or interrupted runs."""
    if known.agent.untold:
        yield known.agent.untold
    troubled = [job for job in known.jobs if job.in_trouble]
    yield from map(_trouble, troubled[:NAMED])
    if len(troubled) > NAMED:
        yield f"{len(troubled) - NAMED} more jobs are failing"
    for job in known.jobs:
        if not job.in_trouble:
            yield from _lost_ticks(job)


def _trouble(job: JobView) -> str:
    """Describe a failing job by its latest finished run, if the agent reported one."""
    over = [run for run in job.runs if run.state != "running"]
    last = f" {over[0].state} {brief(over[0].ms_ago)} ago on {over[0].node}" if over else " is failing"
    return f"job {job.job}{last}"


def _lost_ticks(job: JobView) -> Iterable[str]:
    for state in LOST:
        lately = [run for run in job.runs if run.state == state and run.ms_ago < LATELY_MS]
        if lately:
            times = "a scheduled run" if len(lately) == 1 else f"{len(lately)} scheduled runs"
            yield f"{times} of job {job.job} {state} in the last hour, the last {brief(lately[0].ms_ago)} ago"


def _well(known: JudgedHealth) -> str:
    """Summarize the leaders and the quorum of a healthy cluster."""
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
