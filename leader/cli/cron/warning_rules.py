"""Warnings about lines that `leader cron` runs, but probably not as their author expects.

They never prevent a start, so that an upgrade cannot stop a crontab that has worked.
"""

import re

from leader.doctor import (
    INFO,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.lint import complete_findings, lint_crontab
from leader.jobs.crontab.dialects import FIELDS
from leader.jobs.crontab.parser import ParsedCrontab
from leader.jobs.crontab.syntax import CronEntry

URL_ESCAPE = re.compile(r"(?:(?!\s#)[^%])*[^%\s](%(?:\d[\dA-Fa-f]|[A-F]{2}|[A-Fa-f]\d))")
"""A first % that is part of a word, as in `a%20b`. In `mail root%Dear`, it begins the input."""


def scheduler_warnings(crontab: ParsedCrontab) -> list[DoctorFinding]:
    """Return the doctor's findings except notes, and this module's warnings, in the order of the lines."""
    # A missing program is a warning of `doctor --offline`. Otherwise it is a note, to keep the exit code.
    findings = [
        finding
        for finding in lint_crontab(crontab)
        if finding.severity is not INFO or finding.code == "crontab-program-missing"
    ]
    for entry in crontab.crontab.entries:
        findings += (*check_url_escape(entry), *check_steps(entry), *check_day_fields(entry))
    findings += check_trailing_zone(crontab)
    return complete_findings(crontab, sorted(findings, key=lambda finding: finding.number))


def check_url_escape(entry: CronEntry) -> Findings:
    """Report a % that looks like part of a URL."""
    if match := URL_ESCAPE.match(entry.line[entry.start :].replace(r"\%", "_")):
        summary, impact = f"the command ends at {match[1]}", "the rest becomes its input"
        yield DoctorFinding(
            WARNING, "crontab-percent", summary, impact, r"write each % as \%", number=entry.number
        )


def check_steps(entry: CronEntry) -> Findings:
    """Report a step that exceeds its field, such as `*/90` for the minute."""
    for word, field in zip(_schedule_words(entry), FIELDS, strict=False):
        size = len(field.names) or field.high - field.low + 1
        if any(int(step) > size for step in re.findall(r"/(\d+)", word)):
            summary = f"the step of {word} exceeds the {size} values of the {field.name}"
            impact = "only the first value matches, so the job runs more often than the step says"
            remedy = "list the times instead, on several lines if needed"
            yield DoctorFinding(WARNING, "crontab-schedule", summary, impact, remedy, number=entry.number)


def check_day_fields(entry: CronEntry) -> Findings:
    """Report two restricted day fields that must both match, because one of them begins with `*`."""
    days = _schedule_words(entry)[2::2]
    if any(word.startswith("*") for word in days) and {"*", "*/1"}.isdisjoint(days):
        summary = f"the job runs only on days that match both {' and '.join(days)}"
        impact = "supercronic runs it if either matches"
        remedy = "for that, write a range such as 1-31 in place of the *"
        yield DoctorFinding(WARNING, "crontab-schedule", summary, impact, remedy, number=entry.number)


def check_trailing_zone(crontab: ParsedCrontab) -> Findings:
    """Report a `CRON_TZ` below the last job. supercronic would apply it to the whole file."""
    entries = crontab.crontab.entries
    for setting in crontab.crontab.settings:
        if setting.name == "CRON_TZ" and entries and setting.number > entries[-1].number:
            summary, impact = "no job follows this CRON_TZ", "it applies only to the lines below it"
            remedy = "move it above its jobs"
            yield DoctorFinding(
                WARNING, "crontab-zone-ignored", summary, impact, remedy, number=setting.number
            )


def _schedule_words(entry: CronEntry) -> list[str]:
    return entry.line[: entry.user_at].split()
