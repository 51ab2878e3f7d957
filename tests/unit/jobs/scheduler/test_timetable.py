"""Which lines are called at which readings of the clock."""

from datetime import UTC, datetime, timedelta
from pathlib import Path
from random import Random
from zoneinfo import ZoneInfo

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.jobs.crontab.time_zones import machine_zone
from leader.jobs.scheduler.timetable import JumpedMinutes, Timetable
from tests.support.scheduler import parse_lines

NOON_MS = int(datetime(2026, 6, 1, 12, tzinfo=UTC).timestamp()) * 1000
CRONTAB = "* * * * * LEADER_JOB=wildcard true\n0-59 0-23 * * * LEADER_JOB=fixed true\n"
BOTH = ["wildcard", "fixed"]
ZONES = ["Europe/Berlin", "America/St_Johns", "Australia/Lord_Howe", "America/Santiago", "Pacific/Chatham"]


def make_timetable(text=CRONTAB, started_ms=NOON_MS - 1, zone="UTC") -> Timetable:
    """Return a timetable, by default just before noon."""
    return Timetable(parse_lines(text), lambda name: machine_zone(Path("/"), name or zone), started_ms)


def call(timetable: Timetable, now_ms: int, uptime_ms: int = 0) -> list[str]:
    """Advance, and take the due jobs."""
    timetable.advance(now_ms, uptime_ms)
    calls = [timetable.pending.popleft() for _ in range(len(timetable.pending))]
    assert {due_ms for _, due_ms in calls} <= {now_ms - now_ms % MINUTE_MS}
    return [line.job for line, _ in calls]


@pytest.mark.parametrize(("late_ms", "jobs"), [(-1, []), (0, BOTH), (10_000, BOTH), (10_001, [])])
def test_minute_is_called_once_unless_it_is_noticed_over_ten_seconds_late(late_ms, jobs):
    """The next minute is called either way."""
    timetable = make_timetable()
    assert call(timetable, NOON_MS + late_ms) == jobs
    assert call(timetable, NOON_MS + late_ms) == []
    assert call(timetable, NOON_MS + MINUTE_MS) == BOTH


def test_minute_of_the_start_is_not_called():
    """An old replica may have run its lines under other names."""
    assert call(make_timetable(started_ms=NOON_MS + 1), NOON_MS + 2) == []


@pytest.mark.parametrize(("late_ms", "last_skipped"), [(1000, 2), (20_000, 3)])
def test_minutes_of_a_freeze_are_listed_as_skipped(late_ms, last_skipped):
    """They are for the log."""
    skipped = make_timetable().advance(NOON_MS + 3 * MINUTE_MS + late_ms, 0).skipped
    assert skipped == (NOON_MS, NOON_MS + last_skipped * MINUTE_MS)


def test_pending_calls_survive_a_stop_but_expire_after_thirty_seconds():
    """No later minute begins."""
    timetable = make_timetable()
    assert timetable.advance(NOON_MS, 0).skipped is None
    timetable.stop()
    assert (timetable.advance(NOON_MS + 30_000, 0).expired, len(timetable.pending)) == ((), 2)
    assert (len(timetable.advance(NOON_MS + 30_001, 0).expired), len(timetable.pending)) == (2, 0)
    assert call(timetable, NOON_MS + MINUTE_MS) == []


@pytest.mark.parametrize(("minutes", "jobs"), [(1, ["wildcard"]), (180, ["wildcard"]), (181, BOTH)])
def test_step_back_repeats_fixed_times_only_beyond_three_hours(minutes, jobs):
    """All lines continue when the old time is passed."""
    timetable = make_timetable()
    call(timetable, NOON_MS)
    assert call(timetable, NOON_MS - minutes * MINUTE_MS) == []
    for minute in range(1 - minutes, 1):
        assert call(timetable, NOON_MS + minute * MINUTE_MS) == jobs
    assert call(timetable, NOON_MS + MINUTE_MS) == BOTH


@pytest.mark.parametrize(
    ("readings", "count"),
    [
        pytest.param([(120, 1), (2, 2), (60, 60)], 1, id="brief-error"),
        pytest.param([(30, 1), (120, 2), (3, 3), (60, 60)], 1, id="two-steps-forward"),
        pytest.param([(120, 1), (2, 2), (120, 3), (4, 4), (60, 60)], 1, id="two-errors"),
        pytest.param([(60.5, 1), (2, 2), (60, 60)], 1, id="step-into-the-minute"),
        pytest.param([(60.1, 1), (2, 2), (60, 60)], 1, id="called-at-the-wrong-time"),
        pytest.param(
            [(120, 1), (59, 2), (60, 3), (4, 4), (120, 5), (6, 6), (60, 60)], 1, id="repeated-twice"
        ),
        pytest.param([(120, 120), (59, 121), (60, 122)], 0, id="freeze"),
        pytest.param([(120, 1), (59, 59.5), (60, 60.5)], 0, id="true-time-has-passed"),
    ],
)
def test_fixed_time_that_a_step_skipped_is_called_once_unless_it_has_really_passed(readings, count):
    """Each reading has the minutes since noon, by the clock and by the uptime. The job is due at 60."""
    timetable = make_timetable("0 13 * * * LEADER_JOB=daily true")
    called = []
    for by_clock, by_uptime in [(0, 0), *readings]:
        called += call(timetable, NOON_MS + int(by_clock * MINUTE_MS), int(by_uptime * MINUTE_MS))
    assert called == ["daily"] * count


def test_summer_time_is_followed_years_after_the_start(monkeypatch):
    """A table of offsets covers only four years."""
    timetable = make_timetable("0 14 * * * LEADER_JOB=daily true", zone="Europe/Berlin")
    for now_ms in (NOON_MS, NOON_MS + 3650 * 24 * HOUR_MS):
        monkeypatch.setattr(clock, "wall_ms", lambda now_ms=now_ms: now_ms)
        assert call(timetable, now_ms) == ["daily"]


@pytest.mark.stage("virtual")  # needs several seconds of CPU
def test_calls_around_summer_time_agree_with_the_zone_database(seeds):
    """A fixed time runs once, when the local clock first reaches or passes it. A wildcard follows it."""
    for seed in range(5 * seeds):
        random, zone = Random(seed), ZONES[seed % len(ZONES)]
        change_ms, _ = random.choice(machine_zone(Path("/"), zone).changes)
        minutes_ms = range(change_ms - 2 * HOUR_MS, change_ms + 2 * HOUR_MS, MINUTE_MS)
        local = {
            ms: datetime.fromtimestamp(ms / 1000, ZoneInfo(zone)).replace(tzinfo=None) for ms in minutes_ms
        }
        times = [local[minutes_ms[0]] + timedelta(minutes=n) for n in random.sample(range(1, 180), 12)]
        text = "".join(f"{at.minute} {at.hour} * * * LEADER_JOB=at{n} true\n" for n, at in enumerate(times))
        text += "*/20 * * * * LEADER_JOB=wildcard true\n"
        expected = [(f"at{n}", next(ms for ms in local if local[ms] >= at)) for n, at in enumerate(times)]
        expected += [("wildcard", ms) for ms, at in local.items() if at.minute % 20 == 0]
        for setting, variable in (("", zone), (f"CRON_TZ={zone}\n", "Asia/Tokyo")):
            timetable = make_timetable(setting + text, minutes_ms[0] - 1, variable)
            called = [
                (job, ms) for ms in minutes_ms for job in call(timetable, ms + random.randrange(10_000))
            ]
            assert sorted(called) == sorted(expected), seed


@pytest.mark.parametrize(
    ("readings_s", "jumped"),
    [
        pytest.param([(185, 6)], [1, 2, 3], id="step"),
        pytest.param([(65, 65)], [], id="freeze"),
        pytest.param([(185, 6), (249, 70)], [1, 2, 3], id="first minute could still be called"),
        pytest.param([(185, 6), (250, 71)], [2, 3], id="first minute has really passed"),
    ],
)
def test_minute_counts_as_jumped_until_it_has_really_passed(readings_s, jumped):
    """Each reading has the seconds since noon, by the clock and in truth. The boot was at 11:00."""
    minutes, latest_ms = JumpedMinutes(), NOON_MS
    for by_clock, in_truth in [(5, 5), *readings_s]:
        now_ms = NOON_MS + by_clock * 1000
        minutes.update(now_ms, HOUR_MS + in_truth * 1000, latest_ms)
        latest_ms = now_ms - now_ms % MINUTE_MS
    assert [minute for minute in range(-1, 4) if minutes.take(NOON_MS + minute * MINUTE_MS)] == jumped


def test_new_minute_is_reported_once():
    """The scheduler calls the launcher then."""
    timetable = make_timetable()
    assert [timetable.advance(NOON_MS + ms, ms).is_new_minute for ms in (0, 1000)] == [True, False]
