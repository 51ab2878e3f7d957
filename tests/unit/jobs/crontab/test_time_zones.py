"""The names and offsets of time zones."""

import os
import shutil
import time

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS
from leader.jobs.crontab.time_zones import is_known_zone, machine_zone, named_zone


def test_copied_zone_file_is_named_by_its_abbreviation(tmp_path):
    """Containers mount the file, so no link shows its name."""
    (tmp_path / "etc").mkdir()
    shutil.copy("/usr/share/zoneinfo/Asia/Tokyo", tmp_path / "etc/localtime")
    assert machine_zone(tmp_path, "").name == "JST"


def test_linked_zone_file_is_named_by_its_target_unless_cron_has_a_variable(tmp_path):
    """An empty variable means that cron uses the file."""
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/localtime").symlink_to("/usr/share/zoneinfo/Asia/Tokyo")
    zones = [machine_zone(tmp_path, variable) for variable in ("", "EST5")]
    assert [(zone.name, zone.offset_ms) for zone in zones] == [
        ("Asia/Tokyo", 9 * HOUR_MS),
        ("EST5", -5 * HOUR_MS),
    ]


def test_table_has_the_changes_from_last_year_to_the_year_after_next(monkeypatch):
    """Each change is exact to the second. Summer time is from 1 February to 1 March here."""
    monkeypatch.setattr(clock, "wall_ms", lambda: 1_800_000_000_000)  # in January 2027
    changes = named_zone("AAA0BBB,J32/2,J60/3").changes
    assert [(clock.utc_iso(at_ms)[:19], offset_ms) for at_ms, offset_ms in changes] == [
        (f"{year}-{month}-01T02:00:00", offset_ms)
        for year in range(2026, 2030)
        for month, offset_ms in (("02", HOUR_MS), ("03", 0))
    ]


@pytest.mark.parametrize(("name", "is_valid"), [("AAA24", True), ("AAA24:30", False), ("AAA-24BBB", False)])
def test_zone_with_an_offset_beyond_a_day_is_rejected(name, is_valid):
    """No reader of an inventory accepts it. The last one exceeds a day only in summer."""
    assert (named_zone(name) is not None) == is_valid


@pytest.mark.parametrize("previous", [None, "JST-9"])
def test_lookup_restores_the_zone_of_this_process(tmp_path, previous):
    """The zone file is new, so that no cached table is used."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", previous or "")
        if previous is None:
            patch.delenv("TZ")
        time.tzset()
        name = time.tzname
        machine_zone(tmp_path, str(shutil.copy("/usr/share/zoneinfo/America/Lima", tmp_path)))
        found = os.environ.get("TZ"), time.tzname
    time.tzset()
    assert found == (previous, name)


@pytest.mark.parametrize(
    ("variable", "is_known"),
    [
        ("UTC", True),
        ("CET-1CEST,M3.5.0,M10.5.0/3", True),
        ("Tokyo", True),
        (":Tokyo", True),
        ("Asia/Tokyo", False),
        ("zone.tab", False),
    ],
)
def test_zone_is_known_if_it_is_a_rule_or_in_the_database(tmp_path, monkeypatch, variable, is_known):
    """The C library would silently use UTC. `TZDIR` replaces the system's database."""
    shutil.copy("/usr/share/zoneinfo/Asia/Tokyo", tmp_path)
    (tmp_path / "zone.tab").write_text("# no zone\n")
    monkeypatch.setenv("TZDIR", str(tmp_path))
    assert is_known_zone(variable) == is_known
    monkeypatch.delenv("TZDIR")
    assert is_known_zone("Asia/Tokyo")
