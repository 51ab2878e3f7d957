"""Run all crontab rules, and convert their problems to findings."""

from collections.abc import Collection, Iterator
from dataclasses import replace

from leader.base.shell_parser import TextEdit
from leader.doctor import (
    DoctorFinding,
    FindingLine,
    FindingSeverity,
    cron_call_rules,
    cron_claim_rules,
    cron_duplicate_rules,
    cron_exit_rules,
    cron_file_rules,
    cron_guard_rules,
    cron_job_rules,
    cron_lock_rules,
    cron_process_rules,
    cron_redirect_rules,
    cron_result_rules,
    cron_retry_rules,
    cron_shell_rules,
    cron_timing_rules,
    cron_variable_rules,
)
from leader.doctor.cron_chain_rules import JobDefinition, job_definitions
from leader.doctor.cron_problem import CrontabProblem, apply_edits
from leader.jobs.crontab.crontab_file import CrontabFile, is_backup, load_crontab
from leader.jobs.crontab.draft import load_draft
from leader.jobs.crontab.parser import CronHostEnvironment, ParsedCrontab
from leader.model.inventory import SOCKET_DENIED, USER_REFUSED

RULES = (
    *cron_file_rules.RULES,
    *cron_shell_rules.RULES,
    *cron_variable_rules.RULES,
    *cron_call_rules.RULES,
    *cron_guard_rules.RULES,
    *cron_timing_rules.RULES,
    *cron_result_rules.RULES,
    *cron_exit_rules.RULES,
    *cron_process_rules.RULES,
    *cron_redirect_rules.RULES,
    *cron_retry_rules.RULES,
    *cron_lock_rules.RULES,
    *cron_duplicate_rules.RULES,
    *cron_job_rules.RULES,
    *cron_claim_rules.RULES,
)
"""In the order in which their findings are reported."""
ADVISORY_RULES = {
    cron_guard_rules.check_guard_prefix,
    cron_shell_rules.check_bash_redirects,
    *cron_result_rules.RULES,
    *cron_exit_rules.RULES,
    *cron_process_rules.RULES,
    *cron_lock_rules.RULES,
    cron_call_rules.check_program_paths,
    cron_job_rules.check_cleanup_jobs,
    *cron_claim_rules.RULES,
}
"""Rules without a critical finding. The agent's scan skips them, because its CPU time is limited."""
SYSTEM_CRON_RULES = {
    cron_file_rules.check_file_name,
    cron_file_rules.check_permissions,
    cron_file_rules.check_spool_permissions,
    cron_job_rules.check_per_machine_jobs,
    cron_job_rules.check_cleanup_jobs,
    cron_job_rules.check_mailed_output,
    cron_result_rules.check_primary_tests,
}
"""Rules about cron's directories, its mail or lines without a guard. `leader cron` has none of these."""
SHARED_CAUSE_CODES = {USER_REFUSED, SOCKET_DENIED, "crontab-election", "crontab-program-missing"}
"""The problems that one change outside the crontab can fix for all lines."""


def check_crontab(
    file: CrontabFile, elections: Collection[str], host: CronHostEnvironment
) -> tuple[list[DoctorFinding], list[JobDefinition]]:
    """Return a crontab's own findings, and its jobs for the rules that span several crontabs.

    Election names are not checked if `elections` is empty.
    """
    load = load_crontab if host.owner_of(file.name) else load_draft
    crontab = load(file.name, file.text, host, elections, file.status)
    return to_findings(crontab, find_problems(crontab, file.content)), list(job_definitions(crontab))


def critical_problems(crontab: ParsedCrontab, content: bytes = b"") -> list[tuple[int, str]]:
    """Return the line number (0 for the whole file) and error code of each critical problem in a crontab.

    The result contains no command text, so it is safe to share with other nodes. `content` is the raw file.
    """
    problems = (
        find_problems(crontab, content, skipped=ADVISORY_RULES)
        if crontab.uses_leader and not is_backup(crontab.name, crontab.host.cron)
        else []
    )
    return sorted(
        (problem.number, problem.code) for problem in problems if problem.severity is FindingSeverity.CRITICAL
    )


def find_problems(
    crontab: ParsedCrontab, content: bytes = b"", skipped: Collection[object] = ()
) -> list[CrontabProblem]:
    """Run the lint rules on a crontab, and return each kind of problem at most once per line.

    Most rules skip files that do not use `leader`, unless the host asks for them.
    """
    is_checked = crontab.uses_leader or crontab.host.is_deploy_check or crontab.host.scheduler
    rules = (
        RULES if is_checked else (cron_job_rules.check_unguarded, cron_claim_rules.check_guards_in_scripts)
    )
    problems: list[CrontabProblem] = []
    if crontab.host.scheduler:
        skipped = {*skipped, *SYSTEM_CRON_RULES}
    else:
        problems += cron_file_rules.check_encoding(content, crontab.host.cron, crontab.name)
    for rule in rules:
        if rule not in skipped:
            problems += rule(crontab)
    unique: dict[tuple[str, int], CrontabProblem] = {}
    for problem in problems:
        unique.setdefault((problem.code, problem.number), problem)
    return list(unique.values())


def to_findings(crontab: ParsedCrontab, problems: list[CrontabProblem]) -> list[DoctorFinding]:
    """Convert a crontab's problems to findings, each with its location and corrected line."""
    edits: dict[int, list[TextEdit]] = {}
    for problem in problems:
        edits.setdefault(problem.number, []).extend(problem.edits)
    lines = crontab.text.split("\n")
    return [
        _to_finding(crontab.name, problem, lines[problem.number - 1], edits[problem.number])
        for problem in _merge_repeated(problems)
    ]


def _merge_repeated(problems: list[CrontabProblem]) -> Iterator[CrontabProblem]:
    """Yield the problems, with only one for all lines that have the same cause outside the line."""
    groups: dict[tuple[str, str, int], list[CrontabProblem]] = {}
    for problem in problems:
        number = 0 if problem.code in SHARED_CAUSE_CODES else problem.number
        groups.setdefault((problem.code, problem.summary, number), []).append(problem)
    for first, *others in groups.values():
        yield replace(first, summary=f"{first.summary} ({len(others) + 1} lines)") if others else first


def _to_finding(name: str, problem: CrontabProblem, line: str, edits: list[TextEdit]) -> DoctorFinding:
    """Convert a problem in the crontab file `name` to an entry of the `leader doctor` report.

    If the problem has an automatic fix, the entry shows `line` with `edits` applied. `edits` includes the
    fixes for the other problems in the same line.
    """
    remedy = problem.remedy
    if problem.edits:
        remedy += f"write line {problem.number} as: {apply_edits(line, edits)}"
    name, summary, impact, remedy = map(
        _replace_invalid_bytes, (name, problem.summary, problem.impact, remedy)
    )
    location = f"{name}:{problem.number}" if problem.number else name
    source = FindingLine(name, problem.number, summary) if problem.number else None
    return DoctorFinding(
        problem.severity, problem.code, f"{location}: {summary}", impact, remedy, source, name
    )


def _replace_invalid_bytes(text: str) -> str:
    return text.encode(errors="surrogateescape").decode(errors="replace")
