"""Cron schedules: the shortest time between two ticks, overlaps, and syntax by dialect."""

import pytest

from leader.base.durations import MINUTE_MS
from leader.jobs.crontab.dialects import (
    BUSYBOX,
    CRONIE,
    DEBIAN,
    CronSyntaxError,
    parse_schedule,
    schedules_overlap,
    shortest_period_ms,
)

DAY = 24 * 60
GAP_MS = 45_000


@pytest.mark.parametrize(
    ("schedule", "minutes"),
    [
        ("* * * * *", 1),
        ("*/7 * * * *", 4),
        ("0-30/10 * * * *", 10),
        ("5 * * * *", 60),
        ("0 6 * * *", DAY),
        ("50 23,0 * * *", 60),
        ("0 6 * * mon", 7 * DAY),
        ("0 6 * * 1-5", DAY),
        ("0 6 * * 0,7", 7 * DAY),
        ("0 6 * * 1,4", 3 * DAY),
        ("0,30 6 1 * *", 30),
        ("0 6 1 * *", 28 * DAY),
        ("0 6 1,31 * *", DAY),
        ("0 6 1 * mon", DAY),
        ("0 6 */2 * mon", 7 * DAY),
        ("@weekly", 7 * DAY),
        ("@reboot", None),
        ("0 6 * * fri-mon", None),
    ],
)
def test_shortest_period_is_minimum_time_between_two_ticks(schedule: str, minutes: int | None) -> None:
    """It may span hours, nights or months, and is None if the schedule has no two ticks."""
    found = shortest_period_ms(parse_schedule(schedule, DEBIAN))
    assert found == (None if minutes is None else minutes * MINUTE_MS)


@pytest.mark.parametrize(
    ("one", "other", "gap_ms", "expected"),
    [
        ("30 6 * * *", "0 18 * * *", GAP_MS, False),
        ("30 6 * * *", "*/15 * * * *", GAP_MS, True),
        ("30 6 * * 1", "30 6 * * 2", GAP_MS, False),
        ("30 6 1 * *", "30 6 * * 2", GAP_MS, True),
        ("30 6 * 1 *", "30 6 * 2 *", GAP_MS, False),
        ("30 6 * * *", "31 6 * * *", GAP_MS, False),
        ("30 6 * * *", "31 6 * * *", 2 * MINUTE_MS, True),
        ("30 6 * * *", "@reboot", GAP_MS, False),
    ],
)
def test_schedules_overlap_if_their_ticks_are_within_the_gap(
    one: str, other: str, gap_ms: int, *, expected: bool
) -> None:
    """The ticks must fall on a day and in a month that both schedules include."""
    schedules = parse_schedule(one, DEBIAN), parse_schedule(other, DEBIAN)
    assert (
        schedules_overlap(*schedules, gap_ms) == schedules_overlap(*reversed(schedules), gap_ms) == expected
    )


@pytest.mark.parametrize(
    ("text", "readers"),
    [
        ("5#3 * * * *", {DEBIAN}),
        ("5/10 * * * *", {BUSYBOX}),
        ("0 6 * * fri-mon", {DEBIAN, BUSYBOX}),
        ("0~59 6 * * *", {DEBIAN, CRONIE}),
        ("0 6 * * 7", {DEBIAN, CRONIE}),
        ("60 6 * * *", set()),
    ],
)
def test_schedule_syntax_is_accepted_only_by_dialects_that_support_it(
    text: str, readers: set[object]
) -> None:
    """Syntax that one cron accepts makes others ignore the line or the whole file."""
    for cron in (DEBIAN, CRONIE, BUSYBOX):
        if cron in readers:
            assert parse_schedule(text, cron)
        else:
            with pytest.raises(CronSyntaxError):
                parse_schedule(text, cron)
