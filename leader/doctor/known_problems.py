"""Which findings restate a problem of the agent's verdict, so that the report says each thing once.

The doctor probes the cluster itself, because the agent may be down or wrong. So both usually notice a stopped
server. The report then shows the agent's problem, as all other screens do, with the finding's impact and
code. If the finding knows more, as for a crontab line that only this machine can read, it is shown instead.
The JSON and the exit code always have all findings.
"""

from collections.abc import Callable
from typing import NamedTuple

from leader.base.sanitize import printable
from leader.doctor import DoctorFinding
from leader.problems.kinds import DOCTOR, ProblemKind, ProblemVariant
from leader.problems.model import Problem
from leader.redis_client.error_replies import RedisFailureKind
from leader.redis_client.server_faults import SILENT_KINDS

type Matcher = Callable[[DoctorFinding, Problem], bool]


class Restatement(NamedTuple):
    """The problems that the findings with one code can restate."""

    kinds: tuple[str, ...]
    """Empty for any kind."""
    matches: Matcher
    is_more_exact: bool = False


def _always(_finding: DoctorFinding, _problem: Problem) -> bool:
    return True


def _same_text(finding: DoctorFinding, problem: Problem) -> bool:
    return printable(finding.what) == printable(problem.message)


def _same_server(finding: DoctorFinding, problem: Problem) -> bool:
    return finding.subject == problem.subject


def _same_remedy(finding: DoctorFinding, problem: Problem) -> bool:
    return finding.remedy == problem.remedy


def _same_server_fault(finding: DoctorFinding, problem: Problem) -> bool:
    # The doctor reads the file, and the agent may still have an earlier password.
    return _same_server(finding, problem) and _same_remedy(finding, problem)


def _same_node(finding: DoctorFinding, problem: Problem) -> bool:
    return finding.subject in (problem.node, *problem.nodes)


def _explains_absence(finding: DoctorFinding, problem: Problem) -> bool:
    return problem.kind == ProblemKind.NO_MAJORITY or _same_node(finding, problem)


def _same_election(finding: DoctorFinding, problem: Problem) -> bool:
    return finding.subject == problem.election


def _same_safeguard(finding: DoctorFinding, problem: Problem) -> bool:
    return finding.subject == problem.properties.breaks_safeguard


def _is_about_time_zones(_finding: DoctorFinding, problem: Problem) -> bool:
    return problem.variant == ProblemVariant.TIME_ZONES


_SERVER = (ProblemKind.SERVER_DOWN,)
_CRON = ProblemKind.CRON_DOWN, ProblemKind.COMMAND_MISSING
_LOST_NODES = ProblemKind.SERVER_DOWN, ProblemKind.NO_SPARE, ProblemKind.NO_LEADER
# A dead machine causes these in turn, so the agent and the doctor may each see another one.
INCIDENT_CODES = ("agent-frozen", "agent-suspended", "agent-clock-jumped")
_NO_CONNECTION = RedisFailureKind.REFUSED, *SILENT_KINDS
RESTATEMENTS = {
    **{f"instance-{kind}": Restatement(_SERVER, _same_server_fault) for kind in RedisFailureKind},
    **{f"instance-{kind}": Restatement(_SERVER, _same_server) for kind in _NO_CONNECTION},
    "configuration-note": Restatement((ProblemKind.PORT_CLOSED,), _same_remedy),
    "instance-rights": Restatement(_SERVER, _same_server, is_more_exact=True),
    "node-minority": Restatement((ProblemKind.NO_MAJORITY,), _always),
    "node-gone": Restatement((*_LOST_NODES, ProblemKind.NO_MAJORITY), _explains_absence),
    "node-aside": Restatement(_LOST_NODES, _same_node),
    **{
        f"node-other-{what}": Restatement((ProblemKind.BARRED,), _same_node, is_more_exact=True)
        for what in ("list", "server", "generation")
    },
    "instance-other-configuration": Restatement((ProblemKind.BARRED,), _always, is_more_exact=True),
    "node-twin": Restatement((ProblemKind.NODE_TWIN,), _same_node),
    "node-step": Restatement((ProblemKind.QUORUM_CHANGE,), _always),
    "node-time-zones": Restatement((ProblemKind.DRIFT,), _is_about_time_zones, is_more_exact=True),
    "node-cron-not-ready": Restatement(_CRON, _same_node),
    "leader-cron-not-ready": Restatement((ProblemKind.LEADER_NOT_READY,), _same_election),
    "agent-leaderless": Restatement((ProblemKind.NO_LEADER,), _same_election),
    "agent-paused": Restatement((ProblemKind.PAUSED,), _always),
    "agent-unfit": Restatement((ProblemKind.UNFIT,), _always),
    **dict.fromkeys(INCIDENT_CODES, Restatement((ProblemKind.INCIDENT,), _always)),
    "crontab-inventory-incomplete": Restatement((ProblemKind.SCAN_INCOMPLETE,), _same_node),
    "safeguard-off": Restatement((), _same_safeguard),
    "safeguard-weakened": Restatement((), _same_text),
}
EFFECTS_OF_A_MOVE = "node-other-cluster", "node-aside", "agent-leaderless", "agent-unfit"


def restates(finding: DoctorFinding, problem: Problem, this_node: str) -> bool:
    """Return whether a finding and a problem are about the same fault."""
    if _is_same_crontab_fault(finding, problem):
        return True
    if finding.code == "crontab-no-cron":
        return (problem.kind, problem.node) == (ProblemKind.CRON_DOWN, this_node)
    if finding.code == "instance-other-configuration" and problem.node != this_node:
        return False  # it compares the server with this node's file
    if (problem.kind, problem.node) == (ProblemKind.MOVED, this_node) and finding.code in EFFECTS_OF_A_MOVE:
        return True
    rule = RESTATEMENTS.get(finding.code)
    return bool(rule and (not rule.kinds or problem.kind in rule.kinds) and rule.matches(finding, problem))


def is_more_exact(finding: DoctorFinding, problem: Problem) -> bool:
    """Return whether a finding that restates a problem should be shown in its place."""
    rule = RESTATEMENTS.get(finding.code)
    # Such a problem only sends its reader to the doctor.
    is_unexplained = problem.remedy == DOCTOR or _is_same_crontab_fault(finding, problem)
    return is_unexplained or bool(rule and rule.is_more_exact)


def _is_same_crontab_fault(finding: DoctorFinding, problem: Problem) -> bool:
    is_of_crontab = problem.kind in (ProblemKind.CRONTAB, ProblemKind.USER_REFUSED)
    return is_of_crontab and problem.subject == f"{finding.code} {finding.subject}"
