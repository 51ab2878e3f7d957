"""Findings for the safeguards that are off, and for the node faults that `leader health` warns about."""

from collections.abc import Iterable, Iterator, Sequence

from leader.doctor import DoctorFinding, FindingSeverity
from leader.problems.model import Problem
from leader.problems.safeguards import Safeguard, SafeguardName, SafeguardState

SAFEGUARD_OFF = "safeguard-off"
IMPACTS: dict[str, str] = {
    SafeguardName.MISSED_RUNS: "if no node starts a run of the lines there, nobody is told",
    SafeguardName.CRON_FAILOVER: "if the leader's cron fails, runs are missed until someone steps in",
    SafeguardName.SPARE_LEADER: "if the leader fails, no node runs the jobs",
    SafeguardName.CRASH_SURVIVAL: "the other nodes stop waiting for a run before the next leader is elected",
    SafeguardName.ALERT_DELIVERY: "alerts are late, or nobody is told about failed and missed runs",
}


def check_safeguards(safeguards: Iterable[Safeguard], problems: Sequence[Problem]) -> Iterator[DoctorFinding]:
    """Report the agent's view. A safeguard that is off is only a note, unless `leader health` warns too."""
    broken = {problem.properties.breaks_safeguard for problem in problems}
    for safeguard in safeguards:
        if safeguard.state == SafeguardState.OFF:
            yield _safeguard_finding(safeguard, is_fault=safeguard.name in broken)
    for problem in problems:
        if impact := problem.properties.impact:
            yield DoctorFinding(
                FindingSeverity.WARNING, "safeguard-weakened", problem.message, impact, problem.remedy
            )


def check_without_agent(safeguards: Iterable[Safeguard]) -> Iterator[DoctorFinding]:
    """Report the safeguards that the configuration switches off. A missing alert program is a fault."""
    for safeguard in safeguards:
        yield _safeguard_finding(safeguard, is_fault=safeguard.name == SafeguardName.ALERT_DELIVERY)


def _safeguard_finding(safeguard: Safeguard, *, is_fault: bool) -> DoctorFinding:
    return DoctorFinding(
        FindingSeverity.WARNING if is_fault else FindingSeverity.INFO,
        "safeguard-off",
        safeguard.describe(),
        IMPACTS.get(safeguard.name, "it does not protect the jobs"),
        safeguard.remedy or "see: leader status --safeguards",
        subject=safeguard.name,
    )
