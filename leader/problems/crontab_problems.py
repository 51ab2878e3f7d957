"""The problems that follow from the nodes' critical crontab findings, and their wording.

Nodes publish only a finding's code and location, because the doctor's own text may quote a command.
"""

from collections.abc import Iterator, Mapping

from leader.model.cluster_state import ClusterState
from leader.model.inventory import CrontabIssue
from leader.problems.model import REFUSAL_CODES, Problem, ProblemKind, list_names
from leader.problems.node_problems import DOCTOR

MAX_SUBJECT_CHARS = 200
DESCRIPTIONS: Mapping[str, str] = {
    "crontab-character": "a pasted character breaks a crontab line",
    "crontab-election": "a crontab line names an unknown election",
    "crontab-encoding": "a crontab has the wrong encoding or line endings",
    "crontab-every-node": "a line that is meant for every node is guarded",
    "crontab-forced": "--force switches a crontab line's guard off",
    "crontab-gap": "a job's gap suppresses scheduled runs",
    "crontab-guard-ends": "part of a crontab line is outside its guard",
    "crontab-guard-not-joined": "a command is not joined to its guard with &&",
    "crontab-ignored-name": "cron ignores a crontab because of its name",
    "crontab-never": "a crontab line is never due",
    "crontab-no-command": "a guard has no command",
    "crontab-no-cron": "no cron daemon is running",
    "crontab-no-newline": "a crontab lacks its final newline",
    "crontab-not-found": "cron does not find the leader program",
    "crontab-not-reloaded": "cron may have overlooked a change, and needs a restart",
    "crontab-percent": "a bare % cuts a command short",
    "crontab-permissions": "cron ignores a crontab because of its owner or mode",
    "crontab-refused": "a crontab line has an invalid setting",
    "crontab-schedule": "a crontab line has an invalid schedule",
    "crontab-shell": "a crontab's SHELL= names no program",
    "crontab-shell-overridden": "a second SHELL= cancels a crontab's guard",
    "crontab-shell-unfit": "cron does not support SHELL= as a guard",
    "crontab-shell-unused": "a crontab's guard comes after all its jobs",
    "crontab-socket": "cron jobs look for the agent at the wrong socket",
    "crontab-syntax": "a crontab line has a syntax error",
    "crontab-too-long": "a crontab or one of its lines is too long for cron",
    "crontab-unknown-command": "a crontab line calls an unknown leader command",
    "crontab-unreadable": "cron cannot parse a crontab line",
    "crontab-user-extra": "a line in a user's crontab has a user column",
    "crontab-user-missing": "a line in a system crontab lacks its user",
    "crontab-user-refused": "a job's user is not in [jobs] users",
    "crontab-user-unknown": "a crontab line's user does not exist",
}


def crontab_problems(state: ClusterState) -> Iterator[Problem]:
    """Yield the problems of the live nodes' crontabs and cron daemons."""
    findings: dict[CrontabIssue, list[str]] = {}
    refused_jobs: dict[str, set[str]] = {}
    for node in state.live_inventories:
        if node.inventory is None or node.inventory.has_failed:
            continue
        if node.status.cron_running is False and node.inventory.elections:
            message = f"cron is not running on {node.node}"
            yield Problem(ProblemKind.CRON_DOWN, message, node=node.node, command=DOCTOR)
        for finding in node.inventory.findings:
            findings.setdefault(finding, []).append(node.node)
        for line in node.inventory.refused_lines:
            refused_jobs.setdefault(line.file, set()).add(line.job)
    reported: set[tuple[str, ...]] = set()
    for finding, nodes in findings.items():
        # One problem covers all such lines of a file. But `leader jobs` finds refused jobs by their line.
        key = (finding.code, finding.location if finding.code in REFUSAL_CODES else finding.file, *nodes)
        if key in reported:
            continue
        reported.add(key)
        message = _describe_finding(finding.code, list_names(nodes))
        # All refused lines of a file share one alert, so its message names all their jobs.
        if finding.code in REFUSAL_CODES and (jobs := refused_jobs.get(finding.file)):
            message = (
                f"{list_names(sorted(jobs))} cannot start on {list_names(nodes)}: a crontab line is refused"
            )
        yield Problem(
            ProblemKind.USER_REFUSED if finding.code == "crontab-user-refused" else ProblemKind.CRONTAB,
            message,
            subject=f"{finding.code} {finding.file[-MAX_SUBJECT_CHARS:]}",
            location=finding.location,
            command=DOCTOR,
        )


def describe_crontab_consequence(state: ClusterState, problem: Problem) -> str:  # noqa: ARG001
    """Summarize a problem of kind `crontab` or `user-refused` in a few words, its consequence first."""
    code, _, file = problem.subject.partition(" ")
    return f"jobs in {file} may not run as intended: {DESCRIPTIONS.get(code, code)}"


def _describe_finding(code: str, nodes: str) -> str:
    """Describe a finding that `nodes` have published. A newer node may publish an unknown code."""
    description = DESCRIPTIONS.get(code)
    return f"on {nodes}, {description}" if description else f"leader doctor reports {code} on {nodes}"
