"""Run all crontab rules, and convert their findings to findings."""

from collections.abc import Collection, Iterator
from dataclasses import replace

from leader.base.shell_parser import TextEdit
from leader.doctor import DoctorFinding, FindingLine, FindingSeverity
from leader.doctor.cron import (
    call_rules,
    claim_rules,
    duplicate_rules,
    exit_rules,
    file_rules,
    guard_rules,
    job_rules,
    lock_rules,
    process_rules,
    redirect_rules,
    result_rules,
    retry_rules,
    shell_rules,
    timing_rules,
    variable_rules,
)
from leader.doctor.cron.chain_rules import JobDefinition, job_definitions
from leader.doctor.cron.finding import CrontabFinding, apply_edits
from leader.jobs.crontab.crontab_file import CrontabFile, is_backup, load_crontab
from leader.jobs.crontab.draft import load_draft
from leader.jobs.crontab.parser import CronHostEnvironment, ParsedCrontab
from leader.model.inventory import SOCKET_DENIED, USER_REFUSED

RULES = (
    *file_rules.RULES,
    *shell_rules.RULES,
    *variable_rules.RULES,
    *call_rules.RULES,
    *guard_rules.RULES,
    *timing_rules.RULES,
    *result_rules.RULES,
    *exit_rules.RULES,
    *process_rules.RULES,
    *redirect_rules.RULES,
    *retry_rules.RULES,
    *lock_rules.RULES,
    *duplicate_rules.RULES,
    *job_rules.RULES,
    *claim_rules.RULES,
)
"""In the order in which their findings are reported."""
ADVISORY_RULES = {
    guard_rules.check_guard_prefix,
    shell_rules.check_bash_redirects,
    *result_rules.RULES,
    *exit_rules.RULES,
    *process_rules.RULES,
    *lock_rules.RULES,
    call_rules.check_program_paths,
    job_rules.check_cleanup_jobs,
    *claim_rules.RULES,
}
"""Rules without a critical finding. The agent's scan skips them, because its CPU time is limited."""
SYSTEM_CRON_RULES = {
    file_rules.check_file_name,
    file_rules.check_permissions,
    file_rules.check_spool_permissions,
    job_rules.check_per_machine_jobs,
    job_rules.check_cleanup_jobs,
    job_rules.check_mailed_output,
    result_rules.check_primary_tests,
}
"""Rules about cron's directories, its mail or lines without a guard. `leader cron` has none of these."""
SHARED_CAUSE_CODES = {USER_REFUSED, SOCKET_DENIED, "crontab-election", "crontab-program-missing"}
"""The findings that one change outside the crontab can fix for all lines."""


def check_crontab(
    file: CrontabFile, elections: Collection[str], host: CronHostEnvironment
) -> tuple[list[DoctorFinding], list[JobDefinition]]:
    """Return a crontab's own findings, and its jobs for the rules that span several crontabs.

    Election names are not checked if `elections` is empty.
    """
    load = load_crontab if host.owner_of(file.name) else load_draft
    crontab = load(file.name, file.text, host, elections, file.status)
    return to_doctor_findings(crontab, lint_crontab(crontab, file.content)), list(job_definitions(crontab))


def critical_findings(crontab: ParsedCrontab, content: bytes = b"") -> list[tuple[int, str]]:
    """Return the line number (0 for the whole file) and error code of each critical finding in a crontab.

    The result contains no command text, so it is safe to share with other nodes. `content` is the raw file.
    """
    findings = (
        lint_crontab(crontab, content, skipped=ADVISORY_RULES)
        if crontab.uses_leader and not is_backup(crontab.name, crontab.host.cron)
        else []
    )
    return sorted(
        (finding.number, finding.code) for finding in findings if finding.severity is FindingSeverity.CRITICAL
    )


def lint_crontab(
    crontab: ParsedCrontab, content: bytes = b"", skipped: Collection[object] = ()
) -> list[CrontabFinding]:
    """Run the lint rules on a crontab, and return each kind of finding at most once per line.

    Most rules skip files that do not use `leader`, unless the host asks for them.
    """
    is_checked = crontab.uses_leader or crontab.host.is_deploy_check or crontab.host.scheduler
    rules = RULES if is_checked else (job_rules.check_unguarded, claim_rules.check_guards_in_scripts)
    findings: list[CrontabFinding] = []
    if crontab.host.scheduler:
        skipped = {*skipped, *SYSTEM_CRON_RULES}
    else:
        findings += file_rules.check_encoding(content, crontab.host.cron, crontab.name)
    for rule in rules:
        if rule not in skipped:
            findings += rule(crontab)
    unique: dict[tuple[str, int], CrontabFinding] = {}
    for finding in findings:
        unique.setdefault((finding.code, finding.number), finding)
    return list(unique.values())


def to_doctor_findings(crontab: ParsedCrontab, findings: list[CrontabFinding]) -> list[DoctorFinding]:
    """Convert a crontab's findings to findings, each with its location and corrected line."""
    edits: dict[int, list[TextEdit]] = {}
    for finding in findings:
        edits.setdefault(finding.number, []).extend(finding.edits)
    lines = crontab.text.split("\n")
    return [
        _to_finding(crontab.name, finding, lines[finding.number - 1], edits[finding.number])
        for finding in _merge_repeated(findings)
    ]


def _merge_repeated(findings: list[CrontabFinding]) -> Iterator[CrontabFinding]:
    """Yield the findings, with only one for all lines that have the same cause outside the line."""
    groups: dict[tuple[str, str, int], list[CrontabFinding]] = {}
    for finding in findings:
        number = 0 if finding.code in SHARED_CAUSE_CODES else finding.number
        groups.setdefault((finding.code, finding.summary, number), []).append(finding)
    for first, *others in groups.values():
        yield replace(first, summary=f"{first.summary} ({len(others) + 1} lines)") if others else first


def _to_finding(name: str, finding: CrontabFinding, line: str, edits: list[TextEdit]) -> DoctorFinding:
    """Convert a finding in the crontab file `name` to an entry of the `leader doctor` report.

    If the finding has an automatic fix, the entry shows `line` with `edits` applied. `edits` includes the
    fixes for the other findings in the same line.
    """
    remedy = finding.remedy
    if finding.edits:
        remedy += f"write line {finding.number} as: {apply_edits(line, edits)}"
    name, summary, impact, remedy = map(
        _replace_invalid_bytes, (name, finding.summary, finding.impact, remedy)
    )
    location = f"{name}:{finding.number}" if finding.number else name
    source = FindingLine(name, finding.number, summary) if finding.number else None
    return DoctorFinding(
        finding.severity, finding.code, f"{location}: {summary}", impact, remedy, source, name
    )


def _replace_invalid_bytes(text: str) -> str:
    return text.encode(errors="surrogateescape").decode(errors="replace")
