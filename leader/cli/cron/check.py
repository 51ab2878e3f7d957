"""Check the configuration, variables and crontab of `leader cron`, with the doctor's rules."""

import os
from dataclasses import replace

from leader.base.paths import may_exist
from leader.cli.cron.rules import scheduler_refusals, setting_error
from leader.cli.cron.warning_rules import scheduler_warnings
from leader.cli.crontabs import resolve_any_call, shell_syntax_error
from leader.config.load import DEFAULT_PATH, load
from leader.doctor import DoctorFinding, FindingSeverity
from leader.doctor.cron.chain_rules import check_job_controls, job_definitions
from leader.errors import ConfigurationError
from leader.jobs.crontab.container.scheduler_file import SchedulerCrontab
from leader.jobs.crontab.crontab_file import load_crontab
from leader.jobs.crontab.host import local_host
from leader.jobs.scheduler.lines import read_scheduler_crontab, scheduled_lines
from leader.jobs.scheduler.timetable import ScheduledLine

MAX_REPORTED_LINES = 10
SKIPPED_WARNINGS = "the crontab is too complex to check for warnings: move its longest commands into scripts"


def load_checked_crontab(
    file: str, socket: str, scheduler_pid: int, *, needs_configuration: bool, with_warnings: bool = True
) -> tuple[SchedulerCrontab, list[ScheduledLine], list[str]]:
    """Return the crontab, its lines, and its warnings.

    Raises:
        ConfigurationError: with one sentence for each bad line or variable.
    """
    crontab = read_scheduler_crontab(file, socket, scheduler_pid)
    host = replace(
        local_host().with_scheduler(crontab),
        resolve_call=resolve_any_call,
        check_syntax=shell_syntax_error,
        is_trusted=lambda _user: True,
    )
    for name, value in {**crontab.settings, "TZ": crontab.zone_variable}.items():
        if error := setting_error(name, value, host):
            raise ConfigurationError(f"environment: {error}")
    elections = _configured_elections() if needs_configuration else ()
    parsed = load_crontab(crontab.name, crontab.text, host, elections)
    if refusals := scheduler_refusals(parsed):
        raise ConfigurationError(_sentences(refusals))
    findings = check_job_controls(list(job_definitions(parsed)))
    if refusals := [finding for finding in findings if finding.severity is FindingSeverity.CRITICAL]:
        raise ConfigurationError(_sentences(refusals))
    warnings = [SKIPPED_WARNINGS]
    if with_warnings:
        warnings = list(map(_describe_warning, (*scheduler_warnings(parsed), *findings)))
    return crontab, list(scheduled_lines(parsed)), warnings


def _describe_warning(finding: DoctorFinding) -> str:
    return "; ".join(filter(None, (finding.what, finding.why, finding.remedy)))


def _sentences(findings: list[DoctorFinding]) -> list[str]:
    return ["; ".join(filter(None, (each.what, each.remedy))) for each in findings[:MAX_REPORTED_LINES]]


def _configured_elections() -> tuple[str, ...]:
    # The loader would recommend `leader setup`, or keys for a file that a container does not have.
    missing = [name for name in ("LEADER_CLUSTER", "LEADER_QUORUM") if not os.environ.get(name)]
    if missing and not (os.environ.get("LEADER_CONFIG") or may_exist(DEFAULT_PATH)):
        raise ConfigurationError(
            f"set {' and '.join(missing)} for this container, as in: "
            "LEADER_CLUSTER=shop LEADER_QUORUM=redis://HOST:6379"
        )
    return tuple(load().elections)
