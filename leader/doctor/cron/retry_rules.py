"""Rules for jobs with retries, and for `--force` in a crontab."""

import re
from collections.abc import Iterator

from leader.base.durations import format_duration
from leader.base.shell_parser import CompoundShellCommand, ShellCommandList, SimpleShellCommand
from leader.doctor.cron.finding import CRITICAL, WARNING, CrontabFinding
from leader.jobs.crontab.dialects import shortest_period_ms
from leader.jobs.crontab.guarded_lines import ParsedShellLine, command_name
from leader.jobs.crontab.parser import ParsedCrontab

HARMLESS_REDIRECT = re.compile(r"[\d&]*(?:>>.*|[<>]&(?:\d+|-)|[<>]\|?/dev/null)|2>.*")
"""Appending, copying a descriptor, /dev/null, and standard error, which is a log of all attempts anyway."""
LOG_PROGRAMS = {"logger", "systemd-cat", "mail", "mailx", "ts"}
"""Programs that read a log, in which the output of all attempts is welcome."""


def check_retry_redirections(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report a redirection or pipe outside a `leader once` that retries, which all its attempts share."""
    for line in crontab.calling:
        if line.script and _has_shared_stream(line.script, line.script.tree, is_shared=False):
            yield CrontabFinding(
                WARNING,
                "crontab-retry-redirect",
                line.entry.number,
                "a redirection or pipe is outside a guard that retries",
                "all attempts share it, so the output of a failed attempt stays in front of the next one's",
                "move it inside the quotes of -c",
            )


def _has_shared_stream(script: ParsedShellLine, commands: ShellCommandList, *, is_shared: bool) -> bool:
    """Return whether a guard that retries is in a redirection or pipe; `is_shared` if `commands` are."""
    for pipeline in commands.pipelines:
        for index, part in enumerate(pipeline.parts):
            is_piped = index > 0 or not all(map(_is_log_program, pipeline.parts[index + 1 :]))
            is_redirected = not all(map(HARMLESS_REDIRECT.fullmatch, part.redirects))
            if _retries_in_shared_stream(script, part, is_shared=is_shared or is_piped or is_redirected):
                return True
    return False


def _retries_in_shared_stream(
    script: ParsedShellLine, part: SimpleShellCommand | CompoundShellCommand, *, is_shared: bool
) -> bool:
    if isinstance(part, CompoundShellCommand):
        return any(_has_shared_stream(script, body, is_shared=is_shared) for body in part.lists)
    call, inner = script.calls.get(id(part)), script.nested.get(id(part))
    if is_shared and call and call.name == "once" and not call.parsed.error and call.parsed.retry_delays_ms:
        return True
    return inner is not None and _has_shared_stream(inner, inner.tree, is_shared=is_shared)


def _is_log_program(part: SimpleShellCommand | CompoundShellCommand) -> bool:
    return isinstance(part, SimpleShellCommand) and command_name(part) in LOG_PROGRAMS


def check_retry_delays(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report retries whose delays alone reach the job's next scheduled run."""
    for line in crontab.guarded:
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
            yield CrontabFinding(WARNING, "crontab-retry-delay", line.entry.number, summary, impact, remedy)


def check_delay_without_retries(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report a retry delay on a line that has no retries. A delay for the whole crontab is not reported."""
    for line in crontab.guarded:
        is_on_line = line.job is None or "LEADER_RETRY_DELAY" in line.assignments
        if is_on_line and any(
            job.values.get("--retry-delay") and not job.retry_delays_ms for job in line.once_jobs
        ):
            summary, impact = "the retry delay does nothing here", "the job has no retries"
            remedy = "add LEADER_RETRIES=N" if line.job else "add --retries N"
            yield CrontabFinding(
                WARNING, "crontab-setting-ignored", line.entry.number, summary, impact, remedy
            )


def check_forced_runs(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report `leader once --force`, which is meant for an operator's single run."""
    for line in crontab.calling:
        if any(call.name == "once" and "--force" in call.parsed.values for _, call in line.calls):
            summary, impact = "--force switches the guard off", "so the job runs on every node"
            remedy = "remove it, and use leader job run JOB for a manual run"
            yield CrontabFinding(CRITICAL, "crontab-forced", line.entry.number, summary, impact, remedy)


RULES = (check_retry_redirections, check_retry_delays, check_delay_without_retries, check_forced_runs)
