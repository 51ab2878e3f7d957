"""Cron's spelling of the schedule fields that schedulers for containers, such as supercronic, accept."""

import calendar
import re

from leader.jobs.crontab.dialects import FIELDS, CronScheduleField

LAST_DAY = re.compile(r"(?:^|,)(?:\d|[a-z]{3})?LW?(?:$|[,-])", re.IGNORECASE)
LAST_DAY_HINT = "cron has no L: schedule each day that can be the last, and let the command test the date"
START_WITH_STEP = re.compile(r"(?<![^,])(\d{1,2})/")
"""Finds the `5/` of `5/15`, at the start of a field or after a comma."""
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
        # FIELDS[2::2] are the day of the month and of the week. Cron requires both to match if one starts
        # with *, and otherwise either, so a * there would change the schedule.
        if int(start[1]) == field.low and field not in FIELDS[2::2]:
            return "*/"
        # Weekdays end at 6, their last name. Their `high` of 7 would add Sunday.
        last = field.low + len(field.names) - 1 if field.names else field.high
        # A start outside the field's range has no valid spelling, and stays.
        return f"{start[1]}-{last}/" if field.low <= int(start[1]) <= last else start[0]

    def abbreviate(match: re.Match[str]) -> str:
        name = match[0].lower()
        # `friday` and `thurs` are abbreviated, but not `monkey`.
        is_known = name[:3] in field.names and any(full.startswith(name) for full in FULL_NAMES)
        return name[:3] if is_known else match[0]

    return "*" if word == "?" else re.sub(r"[A-Za-z]{4,}", abbreviate, START_WITH_STEP.sub(as_range, word))
