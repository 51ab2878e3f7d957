"""Cron's spelling of the schedule fields that schedulers for containers, such as supercronic, accept."""

import calendar
import re

from leader.jobs.crontab.dialects import FIELDS, CronScheduleField

LAST_DAY = re.compile(r"(?:^|,)(?:\d|[a-z]{3})?LW?(?:$|[,-])", re.IGNORECASE)
LAST_DAY_HINT = "cron has no L: schedule each day that can be the last, and let the command test the date"
START_WITH_STEP = re.compile(r"(?<![^,])(\d{1,2})/")
FULL_NAMES = tuple(name.lower() for name in (*calendar.day_name, *calendar.month_name))


def spelling_hint(line: str) -> str:
    """Say how to write a schedule that has `0/15`, `?`, `friday` or `L`. Return "" for any other."""
    words = line.split()[: len(FIELDS)]
    if any(LAST_DAY.search(word) for word in words[2::2]):
        return LAST_DAY_HINT
    spellings = {word: _respell(word, field) for word, field in zip(words, FIELDS, strict=False)}
    changes = [f"{word} as {spelling}" for word, spelling in spellings.items() if spelling != word]
    return f"write {', and '.join(changes)}" if changes else ""


def _respell(word: str, field: CronScheduleField) -> str:
    """Rewrite a field: `0/15` as `*/15`, `5/15` as `5-59/15`, `friday` as `fri`, `?` as `*`."""

    def as_range(start: re.Match[str]) -> str:
        # In a day field, a * would change how the two of them combine.
        if int(start[1]) == field.low and field not in FIELDS[2::2]:
            return "*/"
        last = field.low + len(field.names) - 1 if field.names else field.high  # 7 would add Sunday
        return f"{start[1]}-{last}/" if field.low <= int(start[1]) <= last else start[0]

    def abbreviate(match: re.Match[str]) -> str:
        name = match[0].lower()
        is_known = name[:3] in field.names and any(full.startswith(name) for full in FULL_NAMES)
        return name[:3] if is_known else match[0]

    return "*" if word == "?" else re.sub(r"[A-Za-z]{4,}", abbreviate, START_WITH_STEP.sub(as_range, word))
