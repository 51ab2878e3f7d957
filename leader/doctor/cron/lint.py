"""Run all crontab rules, and complete their findings with the file and the corrected line."""

from collections.abc import Collection, Iterable
from dataclasses import replace

from leader.base.shell_parser import TextEdit
from leader.doctor import CRITICAL, DoctorFinding, ProblemKey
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
from leader.doctor.cron.rule import Rule
from leader.jobs.crontab.crontab_file import CrontabFile, is_backup, load_crontab
from leader.jobs.crontab.draft import load_draft
from leader.jobs.crontab.parser import CronHostEnvironment, ParsedCrontab
from leader.model.inventory import SOCKET_DENIED, USER_REFUSED
from leader.problems.kinds import ProblemKind

MODULES = (
    *(file_rules, shell_rules, variable_rules, call_rules, guard_rules, timing_rules, result_rules),
    *(exit_rules, process_rules, redirect_rules, retry_rules, lock_rules, duplicate_rules, job_rules),
    claim_rules,
)
"""In the order in which their findings are reported."""
RULES = [value for module in MODULES for value in vars(module).values() if isinstance(value, Rule)]
ADVISORY_RULES = {rule for rule in RULES if rule.is_advisory}
RULES_WITHOUT_LEADER = job_rules.check_unguarded, claim_rules.check_guards_in_scripts
"""The only rules for a file that does not use `leader`, unless the host asks for all."""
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
    return complete_findings(crontab, lint_crontab(crontab, file.content)), list(job_definitions(crontab))


def critical_findings(crontab: ParsedCrontab, content: bytes = b"") -> list[tuple[int, str]]:
    """Return the line number (0 for the whole file) and error code of each critical finding in a crontab.

    The result contains no command text, so it is safe to share with other nodes. `content` is the raw file.
    """
    if not crontab.uses_leader or is_backup(crontab.name, crontab.host.cron):
        return []
    findings = lint_crontab(crontab, content, skipped=ADVISORY_RULES)
    return sorted((finding.number, finding.code) for finding in findings if finding.severity is CRITICAL)


def lint_crontab(
    crontab: ParsedCrontab, content: bytes = b"", skipped: Collection[Rule] = ()
) -> list[DoctorFinding]:
    """Run the lint rules on a crontab, and return the first finding of each code and line."""
    host = crontab.host
    # `doctor --offline` checks any file before a deploy, and `leader cron` (`host.scheduler`) guards every
    # line of its file, even if none mentions `leader`.
    checks_all = crontab.uses_leader or host.is_deploy_check or host.scheduler
    # `leader cron` decodes its file itself, so the mistakes of a system cron do not apply.
    findings = [] if host.scheduler else list(file_rules.check_encoding(content, host.cron, crontab.name))
    for rule in RULES if checks_all else RULES_WITHOUT_LEADER:
        if not (rule in skipped or (host.scheduler and rule.needs_system_cron)):
            findings += rule.run(crontab)
    unique: dict[tuple[str, int], DoctorFinding] = {}
    for finding in findings:
        unique.setdefault((finding.code, finding.number), finding)
    return list(unique.values())


def complete_findings(crontab: ParsedCrontab, findings: list[DoctorFinding]) -> list[DoctorFinding]:
    """Give each finding its file and its corrected line, and merge those with one cause outside the lines.

    A corrected line has the edits of all findings about it, so that it can be pasted as it is.
    """
    edits: dict[int, list[TextEdit]] = {}
    groups: dict[tuple[str, str, int], list[DoctorFinding]] = {}
    for finding in findings:
        edits.setdefault(finding.number, []).extend(finding.edits)
        number = 0 if finding.code in SHARED_CAUSE_CODES else finding.number
        groups.setdefault((finding.code, finding.summary, number), []).append(finding)
    lines, completed = crontab.text.split("\n"), []
    for first, *others in groups.values():
        summary, remedy, number = first.summary, first.remedy, first.number
        if others:
            summary += f" ({len(others) + 1} lines)"
        if first.edits:
            remedy += f"write line {number} as: {_apply_edits(lines[number - 1], edits[number])}"
        file, summary, why, remedy = map(_replace_invalid_bytes, (crontab.name, summary, first.why, remedy))
        # The agent publishes only a code and a location, since a command may contain a secret.
        kind = ProblemKind.USER_REFUSED if first.code == USER_REFUSED else ProblemKind.CRONTAB
        keys = [ProblemKey(kind, subject=f"{first.code} {file}")]
        completed.append(replace(first, file=file, summary=summary, why=why, remedy=remedy, replaces=keys))
    return completed


def _apply_edits(line: str, edits: Iterable[TextEdit]) -> str:
    """Apply edits to a line, skipping any that overlaps an earlier one."""
    pieces, offset = [], 0
    for edit in sorted(set(edits), key=lambda edit: (edit.start, edit.end > edit.start, -edit.end)):
        if edit.start >= offset:
            pieces += [line[offset : edit.start], edit.text]
            offset = edit.end
    return "".join([*pieces, line[offset:]])


def _replace_invalid_bytes(text: str) -> str:
    return text.encode(errors="surrogateescape").decode(errors="replace")
