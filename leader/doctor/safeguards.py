"""Findings for the safeguards that are off, and for the node faults that `leader health` warns about."""

from collections.abc import Iterable, Sequence

from leader.base.sanitize import printable
from leader.doctor import INFO, WARNING, DoctorFinding, Findings, ProblemKey
from leader.problems.kinds import ProblemKind, properties_of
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


def check_safeguards(safeguards: Iterable[Safeguard], problems: Sequence[Problem]) -> Findings:
    """Report the agent's view. A safeguard that is off is only a note, unless `leader health` warns too.

    Finding `safeguard-off`: A protection against lost runs, such as a spare leader or alert delivery, [would
    not work now](status.md#would-a-failover-work-now). A failure could then stop jobs or go unreported.
    """
    broken = {problem.properties.breaks_safeguard for problem in problems}
    for safeguard in safeguards:
        if safeguard.state == SafeguardState.OFF:
            yield _safeguard_finding(safeguard, is_fault=safeguard.name in broken)
    for problem in problems:
        if impact := problem.properties.impact:
            yield weakened_finding(problem, impact)


def weakened_finding(problem: Problem, impact: str) -> DoctorFinding:
    """Return one of the agent's problems as a warning, so that it counts for the doctor's exit code.

    Finding `safeguard-weakened`: The agent has noticed a condition under which runs can be lost or a failover
    can fail, such as crontabs that differ between nodes or a full disk. The finding names the condition and
    its effect.
    """
    key = ProblemKey(problem.kind, problem.election, problem.node, problem.subject)
    summary, remedy = printable(problem.message), printable(problem.remedy)
    return DoctorFinding(WARNING, "safeguard-weakened", summary, impact, remedy, restates=[key])


def check_without_agent(safeguards: Iterable[Safeguard]) -> Findings:
    """Report the safeguards that the configuration switches off. A missing alert program is a fault."""
    for safeguard in safeguards:
        yield _safeguard_finding(safeguard, is_fault=safeguard.name == SafeguardName.ALERT_DELIVERY)


def _safeguard_finding(safeguard: Safeguard, *, is_fault: bool) -> DoctorFinding:
    causes = (kind for kind in ProblemKind if properties_of(kind).breaks_safeguard == safeguard.name)
    return DoctorFinding(
        WARNING if is_fault else INFO,
        SAFEGUARD_OFF,
        safeguard.describe(),
        IMPACTS.get(safeguard.name, "it does not protect the jobs"),
        safeguard.remedy or "see: leader status --safeguards",
        restates=[ProblemKey(kind) for kind in causes],
    )
