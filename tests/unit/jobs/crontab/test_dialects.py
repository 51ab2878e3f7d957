"""Schedules by the rules of each cron, and the time between their runs."""

from dataclasses import replace

import pytest

from leader.base.durations import DAY_MS, MINUTE_MS
from leader.jobs.crontab.dialects import (
    BUSYBOX,
    CRONIE,
    DEBIAN,
    LEADER_CRON,
    CronSyntaxError,
    empty_ranges,
    fires_within,
    parse_schedule,
    schedules_overlap,
    shortest_period_ms,
)

STRICT_CRONIE = replace(CRONIE, has_strict_fields=True)
EVERY_HOUR = range(24)


@pytest.fixture(autouse=True)
def empty_cache():
    """Parse each schedule anew."""
    parse_schedule.cache_clear()


@pytest.mark.parametrize(
    ("cron", "field", "hours"),
    [
        (DEBIAN, "5#3", [5]),
        (DEBIAN, "22-1", []),
        (DEBIAN, "000000005", [5]),
        (CRONIE, "*x", EVERY_HOUR),
        (STRICT_CRONIE, "22-1", []),
        (BUSYBOX, "22-1", [0, 1, 22, 23]),
        (BUSYBOX, "3-9/0", [3]),
        (BUSYBOX, "3-9/", [3]),
    ],
)
def test_unusual_field_selects_what_this_cron_reads(cron, field, hours):
    """A reversed range is empty or wraps around, and some crons ignore text after a value."""
    assert parse_schedule(f"0 {field} * * *", cron).minutes == tuple(hour * 60 for hour in hours)


def test_range_of_months_wraps_around_the_year_under_busybox():
    """Unlike hours, months count from 1."""
    assert parse_schedule("0 0 * nov-feb *", BUSYBOX).months == {11, 12, 1, 2}


@pytest.mark.parametrize(
    ("cron", "field"),
    [
        *((DEBIAN, field) for field in ("x-5", "5-x", "*/x", "*/0", "24-5", "5-24", "5/2", "0000000005")),
        *((CRONIE, field) for field in ("5#", "*/2#", "22-1")),
        *((STRICT_CRONIE, field) for field in ("*x", "5~1", "0~24", "x~5", "5~x", "1~5/2", "1~5,9~7")),
        (BUSYBOX, "*x"),
        (LEADER_CRON, "22-1"),
    ],
)
def test_invalid_field_is_named_in_the_error(cron, field):
    """Each of these makes that cron reject the line."""
    with pytest.raises(CronSyntaxError) as error:
        parse_schedule(f"0 {field} * * *", cron)
    assert str(error.value) == f"{field!r} is not a valid hour"


@pytest.mark.parametrize(
    ("text", "message"), [("@often", "there is no schedule '@often'"), ("0 3 *", "the month is missing")]
)
def test_unknown_name_or_missing_field_is_an_error(text, message):
    """The first missing field is named."""
    with pytest.raises(CronSyntaxError, match=message):
        parse_schedule(text, DEBIAN)


@pytest.mark.parametrize(
    ("cron", "field"),
    [*((STRICT_CRONIE, field) for field in ("~", "0~23", "5~5", "~5", "5~", "1,3~5")), (CRONIE, "5~1")],
)
def test_random_range_may_select_any_value(cron, field):
    """Each node makes its own choice."""
    schedule = parse_schedule(f"0 {field} * * *", cron)
    assert (schedule.is_random, schedule.minutes) == (True, tuple(hour * 60 for hour in EVERY_HOUR))


@pytest.mark.parametrize(
    ("cron", "text", "period_ms"),
    [
        (CRONIE, "0,50 * * * *", 10 * MINUTE_MS),
        (DEBIAN, "0~30 3 * * *", DAY_MS),
        (DEBIAN, "0 3 * * 1,4", 3 * DAY_MS),
        (DEBIAN, "0 3 10,15 * *", 5 * DAY_MS),
        (DEBIAN, "0 3 1 * *", 28 * DAY_MS),
        (DEBIAN, "0 3 30 * *", 30 * DAY_MS),
        (DEBIAN, "0 3 1 * 1", DAY_MS),
        (DEBIAN, "0 3 1 * 5-1", DAY_MS),
        (DEBIAN, "0 3 * * 5-1", None),
        (DEBIAN, "0 3 * 5-1 *", None),
        (DEBIAN, "0 5-1 * * *", None),
        (DEBIAN, "@reboot", None),
        (CRONIE, "0~30 3 * * *", None),
    ],
)
def test_shortest_period_is_a_lower_bound_for_a_schedule_with_fixed_times(cron, text, period_ms):
    """If neither day field is `*`, either may match. Debian's cron reads `0~30` as 0."""
    assert shortest_period_ms(parse_schedule(text, cron)) == period_ms


@pytest.mark.parametrize(
    ("first", "second", "overlap"),
    [
        ("0 3 * * *", "4 3 * * *", True),
        ("0 3 * * *", "5 3 * * *", False),
        ("0 3 1 * *", "0 3 2 * *", False),
        ("0 3 * * 1", "0 3 * * 2", False),
        ("0 3 * 1 *", "0 3 * 2 *", False),
        ("0 3 1 * 1", "0 3 2 * *", True),
        ("0 3 * * *", "0~30 3 * * *", False),
        ("0 3 * * *", "@reboot", False),
    ],
)
def test_schedules_overlap_if_they_can_fire_within_the_gap_on_one_day(first, second, overlap):
    """The gap is five minutes, and the order does not matter."""
    schedules = [parse_schedule(text, CRONIE) for text in (first, second)]
    assert [schedules_overlap(*pair, 5 * MINUTE_MS) for pair in (schedules, schedules[::-1])] == [overlap] * 2


def test_negative_limit_is_a_time_before_the_schedule():
    """Both limits are inclusive."""
    late, early = parse_schedule("5 3 * * *", DEBIAN), parse_schedule("0 3 * * *", DEBIAN)
    offsets = range(-6 * MINUTE_MS, 7 * MINUTE_MS, MINUTE_MS)
    assert [ms for ms in offsets if fires_within(late, early, ms, ms)] == [-5 * MINUTE_MS]


def test_empty_range_has_a_working_form_only_if_it_ends_on_sunday():
    """An invalid value is an error, not an empty range."""
    words = ["99", "22-0,1-2", "*", "*", "sat-sun,fri-0/2,5-1"]
    expected = [("22-0", ""), ("sat-sun", "6-7"), ("fri-0/2", "5-7/2"), ("5-1", "")]
    assert list(empty_ranges(words, DEBIAN)) == expected
