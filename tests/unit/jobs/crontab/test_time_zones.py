"""The name of the machine's time zone."""

import shutil

from leader.jobs.crontab.time_zones import machine_zone


def test_copied_zone_file_is_named_by_its_abbreviation(tmp_path):
    """Containers mount the file, so no link shows its name."""
    (tmp_path / "etc").mkdir()
    shutil.copy("/usr/share/zoneinfo/Asia/Tokyo", tmp_path / "etc/localtime")
    assert machine_zone(tmp_path, "").name == "JST"
