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
from leader.tui.formatting import MAX_LISTED_NAMES, describe_leaderless, short_duration

WARNING_WINDOW_MS = 3_600_000
"""How long a missed or interrupted run, a freeze or a clock jump stays a warning."""

LOST_RUN_STATES = ("missed", "interrupted")


class NagiosState(IntEnum):
    """The severity of a check result; the value is the exit code."""

    OK = 0
    WARNING = 1
    CRITICAL = 2
    UNKNOWN = 3


@dataclass(frozen=True, slots=True)
class HealthInputs:
    """The agent status and the selected elections, jobs and incidents that `leader health` evaluates."""

    agent: AgentView
    elections: tuple[ElectionView, ...]
    jobs: tuple[JobView, ...]
    incidents: tuple[IncidentView, ...]


def leaderless(inputs: HealthInputs) -> list[str]:
    """Return the names of the elections without a known leader."""
    return [election.election for election in inputs.elections if not election.leader]


def evaluate_health(inputs: HealthInputs) -> tuple[NagiosState, str]:
    """Return the overall severity and the line to print for the monitoring system."""
    problems = find_problems(inputs)
    severity = max((severity for severity, _ in problems), default=NagiosState.OK)
    summary = "; ".join([message for _, message in problems]) or _healthy_summary(inputs)
    return severity, format_plugin_output(severity, summary, _performance_data(inputs))


def find_problems(inputs: HealthInputs) -> list[tuple[NagiosState, str]]:
    """Return the severity and message of every problem, critical ones first."""
    critical = [(NagiosState.CRITICAL, message) for message in _critical_problems(inputs)]
    return critical + [(NagiosState.WARNING, message) for message in _warnings(inputs)]


def format_plugin_output(severity: NagiosState, summary: str, performance: Iterable[str] = ()) -> str:
    """Format a plugin output line, replacing any `|` in the message, as it would start performance data."""
    text = f"LEADER {severity.name} - {printable(summary).replace('|', '/')}"
    return " ".join([text, "|", *performance]) if performance else text


def _critical_problems(inputs: HealthInputs) -> Iterable[str]:
    if inputs.agent.tolerates < 0:
        yield inputs.agent.verdict
    yield from describe_leaderless(inputs.elections)


def _warnings(inputs: HealthInputs) -> Iterable[str]:
    agent = inputs.agent
    for instance in agent.instances:
        if not instance.votes:
            yield instance.problem or f"Redis server {instance.name} has not responded within the last lease"
    if agent.pause is not None:
        yield f"this node is paused: {agent.pause.reason or 'no reason was given'}"
    if agent.unfit:
        yield f"this node fails its health check: {agent.unfit}"
    for barred in dict.fromkeys(e.barred for e in inputs.elections if e.barred):
        yield f"this node cannot become leader: {barred}"
    yield from _job_warnings(inputs)
    for incident in inputs.incidents:
        if incident.ms_ago < WARNING_WINDOW_MS:
            yield f"{incident.sentence} {short_duration(incident.ms_ago)} ago"


def _job_warnings(inputs: HealthInputs) -> Iterable[str]:
    """Yield warnings about undelivered alerts, failing jobs and recently missed or interrupted runs."""
    if inputs.agent.untold:
        yield inputs.agent.untold
    failing = [job for job in inputs.jobs if job.in_trouble]
    yield from map(_describe_failing_job, failing[:MAX_LISTED_NAMES])
    if len(failing) > MAX_LISTED_NAMES:
        yield f"{len(failing) - MAX_LISTED_NAMES} more jobs are failing"
    for job in inputs.jobs:
        if not job.in_trouble:
            yield from _lost_ticks(job)


def _describe_failing_job(job: JobView) -> str:
    """Describe a failing job by its latest finished run, if the agent reported one."""
    finished = [run for run in job.runs if run.state != "running"]
    last = (
        f" {finished[0].state} {short_duration(finished[0].ms_ago)} ago on {finished[0].node}"
        if finished
        else " is failing"
    )
    return f"job {job.job}{last}"


def _lost_ticks(job: JobView) -> Iterable[str]:
    for state in LOST_RUN_STATES:
        recent = [run for run in job.runs if run.state == state and run.ms_ago < WARNING_WINDOW_MS]
        if recent:
            times = "a scheduled run" if len(recent) == 1 else f"{len(recent)} scheduled runs"
            age = short_duration(recent[0].ms_ago)
            yield f"{times} of job {job.job} {state} in the last hour, the last {age} ago"


def _healthy_summary(inputs: HealthInputs) -> str:
    """Summarize the leaders and the quorum of a healthy cluster."""
    node = inputs.agent.node
    led = [f"{e.election}: {'this node' if e.leader == node else e.leader} leads" for e in inputs.elections]
    more = [f"{len(led) - MAX_LISTED_NAMES} more elections"] if len(led) > MAX_LISTED_NAMES else []
    return "; ".join([*led[:MAX_LISTED_NAMES], *more, inputs.agent.verdict])


def _performance_data(inputs: HealthInputs) -> list[str]:
    agent, total = inputs.agent, len(inputs.agent.instances)
    voting = sum(instance.votes for instance in agent.instances)
    trips = [instance.round_trip_ms for instance in agent.instances if instance.round_trip_ms is not None]
    led = [election for election in inputs.elections if election.remaining_ms]
    values = [
        f"instances={voting};{total}:;{agent.majority}:;0;{total}",
        f"leaderless={len(leaderless(inputs))};;0;0;{len(inputs.elections)}",
        f"led={len(led)};;;0;{len(inputs.elections)}",
        f"nodes={len(agent.nodes)};;;0",
    ]
    if led:
        values.append(
            f"lease_remaining={min(e.remaining_ms for e in led) / 1000:.3f}s;;;0;{agent.lease_ms / 1000:g}"
        )
    if trips:
        values.append(f"round_trip={max(trips) / 1000:.6f}s;;;0")
    return values
