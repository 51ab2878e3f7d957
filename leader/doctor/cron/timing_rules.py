"""Rules for jobs that the nodes start at different times, or too close together.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re

from leader.base.durations import format_duration
from leader.base.shell_parser import TextEdit
from leader.doctor import (
    CRITICAL,
    INFO,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.rule import (
    Scope,
    format_line_numbers,
    rule,
)
from leader.jobs.crontab.dialects import NAMED, shortest_period_ms
from leader.jobs.crontab.guarded_lines import GUARDS
from leader.jobs.crontab.inventory_lines import to_schedule
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab
from leader.jobs.crontab.time_zones import named_zone
from leader.model.schedule import UTC, Schedule, TimeZone

RANDOM_SOURCE = re.compile(r"\b(?:S?RANDOM|u?random|s?rand|randint|shuf|jot)\b|\$\$")


@rule(Scope.GUARDED)
def check_gap(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report jobs whose gap is at least as long as the schedule's period, and so suppresses runs.

    Finding `crontab-gap`: `LEADER_GAP` or `--gap`, the time within which two calls count as one run, is at
    least the schedule's period. Scheduled runs are therefore skipped.
    """
    period_ms = shortest_period_ms(line.entry.schedule)
    for job in line.once_jobs:
        if period_ms is None or job.gap_ms < period_ms:
            continue
        value, shorter = job.values["--gap"], format_duration(period_ms * 3 // 4)
        if job is line.job:
            setting, remedy = f"LEADER_GAP={value}", f"set LEADER_GAP={shorter} for this line"
            edits: tuple[TextEdit, ...] = ()
        else:
            script, call = next((script, call) for script, call in line.calls if call.parsed is job)
            words = call.option_words("--gap")
            setting, remedy = f"--gap {value}", ""
            edits = (script.text.replace_range(words[0].start, words[-1].end, f"--gap {shorter}"),)
        summary = f"{setting} is not less than the schedule's shortest period, {format_duration(period_ms)}"
        impact = "the job cannot start again for that long, so scheduled runs are skipped"
        yield DoctorFinding(CRITICAL, "crontab-gap", summary, impact, remedy, edits)


@rule(Scope.CALLING)
def check_reboot_jobs(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report `@reboot` jobs that do not wait for leadership.

    Finding `crontab-reboot`: An `@reboot` line does not wait for leadership. A node that has just booted does
    not lead, so the job does not run.
    """
    names = [call.name for _, call in line.calls if call.name in GUARDS]
    waits = "sleep" in line.entry.line or {"run", "wait"} & set(names)
    if line.entry.schedule is None and names and not waits:
        summary = f"leader {names[0]} at @reboot"
        impact = "no node leads when it has just booted, so the job runs nowhere"
        remedy = "use leader run -- COMMAND, which waits to lead"
        yield DoctorFinding(WARNING, "crontab-reboot", summary, impact, remedy)


@rule(Scope.GUARDED)
def check_random_minutes(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report leader-only jobs whose randomized schedule may pick a different minute on each node.

    Finding `crontab-minutes`: A `~` in the schedule, `RANDOM_DELAY` or a random sleep before the guard makes
    the nodes call at different times, so a run can be lost or repeated.
    """
    is_random = "~" in line.entry.line[: line.entry.user_at]
    has_random_delay = (
        crontab.host.cron.supports_random and line.entry.settings.get("RANDOM_DELAY", "0") != "0"
    )
    if is_random or has_random_delay:
        summary = "a ~ in the schedule" if is_random else "RANDOM_DELAY applies to this line"
        impact = "cronie picks a different minute on each node, so a scheduled run may find no leader"
        if is_random and not crontab.host.cron.supports_random:
            impact = f"{crontab.host.cron.name} reads only the number before it; {impact}"
        yield DoctorFinding(WARNING, "crontab-minutes", summary, impact, "use the same minute on all nodes")


@rule(Scope.CALLING)
def check_random_sleep(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report crontab lines that sleep for a random time before they check for leadership."""
    guards = [script.text.offsets[call.program.start] for script, call in line.calls if call.name in GUARDS]
    prefix = line.entry.line[line.entry.start : min(guards, default=0)]
    if line.entry.schedule and not line.job and "sleep" in prefix and RANDOM_SOURCE.search(prefix):
        summary = "a random sleep comes before the guard"
        impact = "the nodes call at different times, so a run can be repeated, lost or reported as missed"
        remedy = "sleep after the guard: leader once JOB -- bash -c 'sleep …; COMMAND'"
        yield DoctorFinding(WARNING, "crontab-minutes", summary, impact, remedy)


@rule(Scope.GUARDED)
def check_summer_time(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report jobs that lose runs when daylight saving time begins.

    Cron starts all runs of the skipped hour at once, and `leader once` treats them as a single run.

    Finding `crontab-summer-time`: The job is due in the hour that summer time skips or repeats, so a run can
    be lost or start twice on that day.
    """
    cron, skipped = crontab.host.cron, crontab.host.skipped_minutes  # empty in a zone without summer time
    # Cron catches up only on fixed times, such as `0,30 2 * * *`, and not under CRON_TZ.
    is_fixed_time = not any(field.startswith(("*", "@")) for field in line.entry.line.split()[:2])
    is_caught_up = cron.catches_up_summer_time and is_fixed_time and not line.entry.zone_name(cron)
    if not (skipped and is_caught_up and line.once_jobs and line.entry.schedule):
        return
    # These are minutes of the day. The end counts too: when 02:00 becomes 03:00, the run of 02:30 starts
    # together with that of 03:00.
    count = sum(skipped.start <= minute <= skipped.stop for minute in line.entry.schedule.minutes)
    if count > 1:
        summary = f"cron starts {count} runs of this job together if it is due when summer time begins"
        impact = "calls within the gap count as one run"
        remedy = "if every run is needed, give each its own line and job name, or run the nodes in UTC"
        yield DoctorFinding(INFO, "crontab-summer-time", summary, impact, remedy)


@rule(Scope.GUARDED)
def check_zone_changes(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report fixed-time jobs that are due in an hour that their CRON_TZ skips or repeats.

    cronie adjusts schedules only for the clock changes of the machine's own zone.
    """
    cron = crontab.host.cron
    zone_name = line.entry.zone_name(cron)
    if not cron.catches_up_summer_time or (zone := named_zone(zone_name)) is None:
        return
    schedule = to_schedule(line.entry, cron)
    # Like cron, treat a wildcard in the minute or hour as an interval, which a clock change keeps.
    has_wildcard = any(field.startswith("*") for field in NAMED.get(schedule.text, schedule.text).split()[:2])
    if not has_wildcard and _is_due_in_clock_change(schedule, zone):
        summary = f"the job is due in an hour that summer time skips or repeats in {zone_name}"
        impact = f"{cron.name} does not adjust CRON_TZ lines, so that run can be lost or start twice"
        remedy = "schedule it outside that hour, or use CRON_TZ=UTC"
        yield DoctorFinding(WARNING, "crontab-summer-time", summary, impact, remedy)


def _is_due_in_clock_change(schedule: Schedule, zone: TimeZone) -> bool:
    """Return whether the schedule matches a local time that the zone skips or repeats."""
    for at_ms, offset_ms in zone.changes:
        first_ms, end_ms = sorted((at_ms + zone.offset_at(at_ms - 1), at_ms + offset_ms))
        # These are local times already, so no further offset applies.
        if any(schedule.due_times(UTC, first_ms - 1, end_ms - 1)):
            return True
    return False


@rule(Scope.FILE)
def check_overlap(crontab: ParsedCrontab) -> Findings:
    """Report jobs that should use `--overlap skip` with this cron implementation.

    Some implementations do not start a job while its previous run is still active. Without that option,
    the other nodes would report the skipped run as missed.

    Finding `crontab-overlap`: This cron does not start a line while its previous run is active. Without
    `LEADER_OVERLAP=skip`, the run that it leaves out is reported as missed.
    """
    cron = crontab.host.cron
    lines = [
        line for line in crontab.guarded if any(not job.skips_overlapping_runs for job in line.once_jobs)
    ]
    if lines and not cron.starts_overlapping_runs:
        summary = f"{cron.name} does not start a line that is still running"
        impact = "if a run lasts longer than its period, the other nodes report the next one as missed"
        remedy = (
            f"in {format_line_numbers(lines)}, start the command with LEADER_OVERLAP=skip, "
            "or pass --overlap skip to leader once"
        )
        yield DoctorFinding(INFO, "crontab-overlap", summary, impact, remedy, number=lines[0].entry.number)
