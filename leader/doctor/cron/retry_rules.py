"""Rules for jobs with retries, and for `--force` in a crontab.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re

from leader.base.durations import format_duration
from leader.base.shell_parser import CompoundShellCommand, ShellCommandList, SimpleShellCommand
from leader.doctor import (
    CRITICAL,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.rule import (
    Scope,
    ShellCommand,
    rule,
)
from leader.jobs.crontab.dialects import shortest_period_ms
from leader.jobs.crontab.guarded_lines import ParsedShellLine, command_name
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab

HARMLESS_REDIRECT = re.compile(r"[\d&]*(?:>>.*|[<>]&(?:\d+|-)|[<>]\|?/dev/null)|2>.*")
"""Appending, copying a descriptor, /dev/null, and standard error, which is a log of all attempts anyway."""
LOG_PROGRAMS = {"logger", "systemd-cat", "mail", "mailx", "ts"}
"""Programs that read a log, in which the output of all attempts is welcome."""


@rule(Scope.CALLING)
def check_retry_redirections(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report a redirection or pipe outside a `leader once` that retries, which all its attempts share.

    Finding `crontab-retry-redirect`: A redirection or pipe is outside a `leader once` that retries, so all
    attempts share it. The file or pipe gets the output of each failed attempt before that of the successful
    one.
    """
    if line.script and _has_shared_stream(line.script, line.script.tree, is_shared=False):
        summary = "a redirection or pipe is outside a guard that retries"
        remedy = "move it inside the quotes of -c"
        impact = "all attempts share it, so the output of a failed attempt stays in front of the next one's"
        yield DoctorFinding(WARNING, "crontab-retry-redirect", summary, impact, remedy)


def _has_shared_stream(script: ParsedShellLine, commands: ShellCommandList, *, is_shared: bool) -> bool:
    """Return whether a guard that retries is in a redirection or pipe; `is_shared` if `commands` are."""
    for pipeline in commands.pipelines:
        for index, part in enumerate(pipeline.parts):
            is_piped = index > 0 or not all(map(_is_log_program, pipeline.parts[index + 1 :]))
            is_redirected = not all(map(HARMLESS_REDIRECT.fullmatch, part.redirects))
            if _retries_in_shared_stream(script, part, is_shared=is_shared or is_piped or is_redirected):
                return True
    return False


def _retries_in_shared_stream(script: ParsedShellLine, part: ShellCommand, *, is_shared: bool) -> bool:
    """Search one command. In `{ leader once --retries 2 a -- x; } > f`, the braces pass their stream on.

    `is_shared` says that the command is in a redirection or pipe, which is opened once for all its attempts.
    """
    if isinstance(part, CompoundShellCommand):
        return any(_has_shared_stream(script, body, is_shared=is_shared) for body in part.lists)
    # The command may be a `leader` call, have a nested script as `sh -c` does, or both.
    call, inner = script.calls.get(id(part)), script.nested.get(id(part))
    if is_shared and call and call.name == "once" and not call.parsed.error and call.parsed.retry_delays_ms:
        return True
    return inner is not None and _has_shared_stream(inner, inner.tree, is_shared=is_shared)


def _is_log_program(part: ShellCommand) -> bool:
    return isinstance(part, SimpleShellCommand) and command_name(part) in LOG_PROGRAMS


@rule(Scope.GUARDED)
def check_retry_delays(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report retries whose delays alone reach the job's next scheduled run.

    Finding `crontab-retry-delay`: The delays between a job's retries reach its next scheduled run, which
    cancels the remaining retries. With a lock or `LEADER_OVERLAP=skip`, that run waits or is skipped instead.
    """
    for job in line.once_jobs:
        total_ms = sum(job.retry_delays_ms)
        period_ms = shortest_period_ms(line.entry.schedule) if total_ms else None
        if period_ms is None or total_ms < period_ms:
            continue
        summary = (
            f"the retries wait for {format_duration(total_ms)} in all, "
            f"but the next run can be due after {format_duration(period_ms)}"
        )
        impact = "that run cancels the remaining retries, and the failure raises an alert"
        if job.skips_overlapping_runs:
            impact = "scheduled runs are skipped meanwhile"
        elif job.settings.has_lock:
            impact = "it keeps its lock meanwhile, so other runs wait or are skipped"
        remedy = "use fewer retries or a shorter delay"
        yield DoctorFinding(WARNING, "crontab-retry-delay", summary, impact, remedy)


@rule(Scope.GUARDED)
def check_delay_without_retries(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report a retry delay on a line that has no retries. A delay for the whole crontab is not reported."""
    is_on_line = line.job is None or "LEADER_RETRY_DELAY" in line.assignments
    if is_on_line and any(
        job.values.get("--retry-delay") and not job.retry_delays_ms for job in line.once_jobs
    ):
        summary, impact = "the retry delay does nothing here", "the job has no retries"
        remedy = "add LEADER_RETRIES=N" if line.job else "add --retries N"
        yield DoctorFinding(WARNING, "crontab-setting-ignored", summary, impact, remedy)


@rule(Scope.CALLING)
def check_forced_runs(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report `leader once --force`, which is meant for an operator's single run.

    Finding `crontab-forced`: The line has `leader once --force`, which switches the guard off, so every node
    runs the job.
    """
    if any(call.name == "once" and "--force" in call.parsed.values for _, call in line.calls):
        summary, impact = "--force switches the guard off", "so the job runs on every node"
        remedy = "remove it, and use leader job run JOB for a manual run"
        yield DoctorFinding(CRITICAL, "crontab-forced", summary, impact, remedy)
