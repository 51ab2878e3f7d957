"""Rules for jobs that the nodes start at different times, or too close together."""

import re
from collections.abc import Iterator

from leader.base.durations import format_duration
from leader.base.shell_parser import TextEdit
from leader.doctor.cron.finding import CRITICAL, INFO, WARNING, CrontabFinding, format_line_numbers
from leader.jobs.crontab.dialects import NAMED, shortest_period_ms
from leader.jobs.crontab.guarded_lines import GUARDS
from leader.jobs.crontab.inventory_lines import to_schedule
from leader.jobs.crontab.parser import ParsedCrontab
from leader.jobs.crontab.time_zones import named_zone
from leader.model.schedule import UTC, Schedule, TimeZone

RANDOM_SOURCE = re.compile(r"\b(?:S?RANDOM|u?random|s?rand|randint|shuf|jot)\b|\$\$")


def check_reboot_jobs(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report `@reboot` jobs that do not wait for leadership."""
    for line in crontab.calling:
        names = [call.name for _, call in line.calls if call.name in GUARDS]
        waits = "sleep" in line.entry.line or {"run", "wait"} & set(names)
        if line.entry.schedule is None and names and not waits:
            summary, impact = (
                f"leader {names[0]} at @reboot",
                "no node leads when it has just booted, so the job runs nowhere",
            )
            remedy = "use leader run -- COMMAND, which waits to lead"
            yield CrontabFinding(WARNING, "crontab-reboot", line.entry.number, summary, impact, remedy)


def check_random_minutes(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report leader-only jobs whose randomized schedule may pick a different minute on each node."""
    for line in crontab.guarded:
        is_random = "~" in line.entry.line[: line.entry.user_at]
        has_random_delay = (
            crontab.host.cron.supports_random and line.entry.settings.get("RANDOM_DELAY", "0") != "0"
        )
        if is_random or has_random_delay:
            summary = "a ~ in the schedule" if is_random else "RANDOM_DELAY applies to this line"
            impact = "cronie picks a different minute on each node, so a scheduled run may find no leader"
            if is_random and not crontab.host.cron.supports_random:
                impact = f"{crontab.host.cron.name} reads only the number before it; {impact}"
            yield CrontabFinding(
                WARNING,
                "crontab-minutes",
                line.entry.number,
                summary,
                impact,
                "use the same minute on all nodes",
            )


def check_random_sleep(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report crontab lines that sleep for a random time before they check for leadership."""
    for line in crontab.calling:
        guards = [
            script.text.offsets[call.program.start] for script, call in line.calls if call.name in GUARDS
        ]
        prefix = line.entry.line[line.entry.start : min(guards, default=0)]
        if line.entry.schedule and not line.job and "sleep" in prefix and RANDOM_SOURCE.search(prefix):
            summary = "a random sleep comes before the guard"
            impact = "the nodes call at different times, so a run can be repeated, lost or reported as missed"
            remedy = "sleep after the guard: leader once JOB -- bash -c 'sleep …; COMMAND'"
            yield CrontabFinding(WARNING, "crontab-minutes", line.entry.number, summary, impact, remedy)


def check_summer_time(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report jobs that lose runs when daylight saving time begins.

    Cron starts all runs of the skipped hour at once, and `leader once` treats them as a single run.
    """
    skipped = crontab.host.skipped_minutes
    for line in crontab.guarded if skipped and crontab.host.cron.catches_up_summer_time else ():
        is_fixed_time = not any(field.startswith(("*", "@")) for field in line.entry.line.split()[:2])
        if not (line.once_jobs and line.entry.schedule and is_fixed_time):
            continue
        if line.entry.zone_name(crontab.host.cron):
            continue  # cron does not catch up on these lines
        count = sum(skipped.start <= minute <= skipped.stop for minute in line.entry.schedule.minutes)
        if count > 1:
            summary = f"cron starts {count} runs of this job together if it is due when summer time begins"
            impact = "calls within the gap count as one run"
            remedy = "if every run is needed, give each its own line and job name, or run the nodes in UTC"
            yield CrontabFinding(INFO, "crontab-summer-time", line.entry.number, summary, impact, remedy)


def check_zone_changes(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report fixed-time jobs that are due in an hour that their CRON_TZ skips or repeats.

    cronie adjusts schedules only for the clock changes of the machine's own zone.
    """
    cron = crontab.host.cron
    for line in crontab.guarded if cron.catches_up_summer_time else ():
        zone_name = line.entry.zone_name(cron)
        if (zone := named_zone(zone_name)) is None:
            continue
        schedule = to_schedule(line.entry, cron)
        # Like cron, treat a wildcard in the minute or hour as an interval, which a clock change keeps.
        has_wildcard = any(
            field.startswith("*") for field in NAMED.get(schedule.text, schedule.text).split()[:2]
        )
        if not has_wildcard and _is_due_in_clock_change(schedule, zone):
            summary = f"the job is due in an hour that summer time skips or repeats in {zone_name}"
            impact = f"{cron.name} does not adjust CRON_TZ lines, so that run can be lost or start twice"
            remedy = "schedule it outside that hour, or use CRON_TZ=UTC"
            yield CrontabFinding(WARNING, "crontab-summer-time", line.entry.number, summary, impact, remedy)


def _is_due_in_clock_change(schedule: Schedule, zone: TimeZone) -> bool:
    """Return whether the schedule matches a local time that the zone skips or repeats."""
    for at_ms, offset_ms in zone.changes:
        first_ms, end_ms = sorted((at_ms + zone.offset_at(at_ms - 1), at_ms + offset_ms))
        # These are local times already, so no further offset applies.
        if any(schedule.due_times(UTC, first_ms - 1, end_ms - 1)):
            return True
    return False


def check_overlap(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report jobs that should use `--overlap skip` with this cron implementation.

    Some implementations do not start a job while its previous run is still active. Without that option,
    the other nodes would report the skipped run as missed.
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
        yield CrontabFinding(INFO, "crontab-overlap", lines[0].entry.number, summary, impact, remedy)


def check_gap(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report jobs whose gap is at least as long as the schedule's period, and so suppresses runs."""
    for line in crontab.guarded:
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
            summary = (
                f"{setting} is not less than the schedule's shortest period, {format_duration(period_ms)}"
            )
            impact = "the job cannot start again for that long, so scheduled runs are skipped"
            yield CrontabFinding(CRITICAL, "crontab-gap", line.entry.number, summary, impact, remedy, edits)


RULES = (
    check_gap,
    check_reboot_jobs,
    check_random_minutes,
    check_random_sleep,
    check_summer_time,
    check_zone_changes,
    check_overlap,
)
