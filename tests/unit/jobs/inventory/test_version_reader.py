"""The dates of real files and links. The tests choose their change times, which no system call can set."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.jobs.crontab.dialects import CRONIE, DEBIAN
from leader.jobs.inventory import version_reader
from leader.jobs.inventory.crontab_versions import CrontabVersion, CrontabVersions
from leader.jobs.inventory.version_reader import MAX_UPGRADE_MS, read_versions, scanned_versions
from leader.model.inventory import LOCALTIME, SYSTEM_CRONTAB
from tests.support.inventories import CrontabTree

OLD_MS, NEW_MS = 1000, 2000


@pytest.fixture
def date(tmp_path, monkeypatch):
    """Provide a function that sets the ctime and mtime of a path. All others have `OLD_MS`."""
    times, real_lstat = {}, Path.lstat

    def lstat(path):
        status = real_lstat(path)
        ctime_ns, mtime_ns = (ms * MILLISECOND_NS for ms in times.get(status.st_ino, (OLD_MS, OLD_MS)))
        return SimpleNamespace(st_mode=status.st_mode, st_ctime_ns=ctime_ns, st_mtime_ns=mtime_ns)

    def set_times(name, ctime_ms, mtime_ms):
        times[real_lstat(tmp_path / name).st_ino] = ctime_ms, mtime_ms

    monkeypatch.setattr(Path, "lstat", lstat)
    monkeypatch.setattr(Path, "stat", lambda path: lstat(path.resolve()))
    return set_times


def versions(root, cron=CRONIE):
    """Return the version of each file."""
    return read_versions(root, cron, uses_localtime=True).files


@pytest.mark.parametrize(
    ("changed", "mtime_ms", "is_broken", "changed_ms"),
    [
        pytest.param("etc/crontab", NEW_MS, False, NEW_MS, id="new link"),
        pytest.param("current", NEW_MS, False, NEW_MS, id="new link on the way"),
        pytest.param("release/crontab", NEW_MS, False, NEW_MS, id="edited target"),
        pytest.param("release", OLD_MS, False, NEW_MS, id="renamed directory"),
        pytest.param("release", NEW_MS, False, OLD_MS, id="other file in the directory"),
        pytest.param("release", NEW_MS, True, NEW_MS, id="removed target"),
    ],
)
def test_linked_crontab_is_dated_by_the_last_change_of_its_path(
    tmp_path, date, changed, mtime_ms, is_broken, changed_ms
):
    """/etc/crontab leads through the link `current` into the directory `release`."""
    CrontabTree(tmp_path).write("", "/release/other" if is_broken else "/release/crontab")
    (tmp_path / "current").symlink_to("release")
    (tmp_path / "etc/crontab").symlink_to("../current/crontab")
    date(changed, NEW_MS, mtime_ms)
    assert versions(tmp_path)[SYSTEM_CRONTAB].changed_ms == changed_ms


def test_linked_spool_triggers_through_its_target(tmp_path, date):
    """On Alpine, the spool is a link to /etc/crontabs."""
    CrontabTree(tmp_path).write("", "/spool/root")
    (tmp_path / "etc/crontabs").symlink_to("../spool")
    date("spool", NEW_MS, NEW_MS)
    assert versions(tmp_path, DEBIAN)["/etc/crontabs/root"].trigger_ms == NEW_MS


@pytest.mark.parametrize(
    ("delay_ms", "is_reinstalled"),
    [(-1, False), (0, True), (MAX_UPGRADE_MS - 1, True), (MAX_UPGRADE_MS, False)],
)
def test_zone_link_is_reinstalled_only_shortly_after_its_target(tmp_path, date, delay_ms, is_reinstalled):
    """A later link is an administrator's choice of another zone."""
    target = CrontabTree(tmp_path).write("", "/zoneinfo/UTC")
    (tmp_path / "etc/localtime").symlink_to(target)
    date("etc/localtime", OLD_MS + delay_ms, OLD_MS)
    assert versions(tmp_path)[LOCALTIME].is_reinstalled == is_reinstalled


@pytest.mark.parametrize(("revision", "is_tracked"), [(151, True), (152, False)])
def test_zone_is_tracked_only_for_a_debian_cron_that_ignores_a_new_one(tmp_path, revision, is_tracked):
    """Its changelog names revision 152."""
    CrontabTree(tmp_path).write(f"Package: cron\nVersion: 3.0pl1-{revision}\n", "/var/lib/dpkg/status")
    assert (LOCALTIME in versions(tmp_path, DEBIAN)) == is_tracked


def test_guarded_files_and_the_zone_are_kept_if_there_are_too_many(monkeypatch):
    """Each line may have a file of its own."""
    monkeypatch.setattr(version_reader, "MAX_LINES", 1)
    found = CrontabVersions(dict.fromkeys(("other", "guarded", LOCALTIME), CrontabVersion("id", 1)))
    assert scanned_versions(found, found, {"guarded"}).files.keys() == {"guarded", LOCALTIME}
