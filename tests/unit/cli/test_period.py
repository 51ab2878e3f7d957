"""The times of `leader job runs --since` and `--on`."""

from datetime import datetime

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS
from leader.cli.job_log.period import parse_period
from leader.display.local_time import local_time
from leader.errors import UsageError
from tests.unit.display import conftest

BERLIN = "CET-1CEST,M3.5.0,M10.5.0/3"
set_time_zone = conftest.set_time_zone


def october_ms(text: str) -> int:
    """Convert a day and a UTC time in October 2026."""
    return int(datetime.fromisoformat(f"2026-10-{text}Z").timestamp()) * 1000


@pytest.fixture(autouse=True)
def _day_after_summer_time(set_time_zone, monkeypatch):
    set_time_zone(BERLIN)
    monkeypatch.setattr(clock, "wall_ms", lambda: october_ms("26 12:00"))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2d", "24 12:00"),
        ("0", "26 12:00"),
        ("1 hour ago", "26 11:00"),
        (" Today ", "25 23:00"),
        ("yesterday", "24 22:00"),
        ("2026-10-26", "25 23:00"),
        ("2026-10-26 08:00", "26 07:00"),
        ("2026-10-26 08:00:05 UTC", "26 08:00:05"),
        ("2026-10-26T08:00:00+03:00", "26 05:00"),
    ],
)
def test_since_accepts_durations_days_and_times(text, expected):
    """A time without a zone is local."""
    assert parse_period(text, None) == {"since_ms": october_ms(expected)}


@pytest.mark.parametrize("zone", [BERLIN, "UTC", "<-03>3", "<+0545>-5:45"])
def test_since_accepts_the_times_of_a_listing(set_time_zone, zone):
    """In Berlin, both times are 02:30."""
    set_time_zone(zone)
    for time_ms in (october_ms("25 00:30"), october_ms("25 01:30")):
        for text in (local_time(time_ms), clock.utc_iso(time_ms)):
            assert parse_period(text, None) == {"since_ms": time_ms}


@pytest.mark.parametrize(
    "text", ["yesterday", "1 day ago", "2026-10-25", "2026-10-25 23:59:59 CET", "2026-10-24T22:00:00Z"]
)
def test_on_selects_the_whole_local_day(text):
    """This one has 25 hours."""
    start_ms = october_ms("24 22:00")
    assert parse_period(None, text) == {"since_ms": start_ms, "until_ms": start_ms + 25 * HOUR_MS}


@pytest.mark.parametrize(
    "text",
    ["", "ago", "2026-10-25 08:00 PM", "2026-10-25 08:00 EST", "2026-10-26 13:01", "9999-12-31 23:59 CET"],
)
def test_unknown_or_future_time_is_refused(text):
    """Ignoring an unknown zone would select the wrong runs."""
    for arguments in ((text, None), (None, text)):
        with pytest.raises(UsageError):
            parse_period(*arguments)
