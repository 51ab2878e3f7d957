"""The changes of real files that cause a scan, and when looking for them needs a thread."""

import pytest

from leader.jobs.inventory import crontab_watcher
from leader.jobs.inventory.crontab_watcher import CrontabChangeDetector
from tests.support.inventories import CrontabTree


@pytest.mark.parametrize(
    ("name", "is_watched"),
    [
        ("etc/cron.d/jobs", True),
        ("var/spool/cron/crontabs/root", True),
        ("etc/crontab", True),
        ("etc/passwd", True),
        ("etc/hosts", False),
    ],
)
def test_edit_in_place_or_new_file_is_detected(tmp_path, name, is_watched):
    """The first two files exist already, so their directories do not change."""
    tree = CrontabTree(tmp_path)
    tree.write("")
    tree.write("", "/var/spool/cron/crontabs/root")
    detector = CrontabChangeDetector.take(tmp_path)
    assert detector.is_current()
    (tmp_path / name).write_text("new")
    assert detector.is_current() != is_watched


def test_watching_a_file_again_keeps_its_recorded_version(tmp_path):
    """A change during the scan must cause another one."""
    command = tmp_path / "leader"
    command.touch()
    detector = CrontabChangeDetector.take(tmp_path).with_files([str(command)])
    command.unlink()
    assert not detector.with_files([str(command)]).is_current()


@pytest.mark.parametrize(
    ("link", "may_block"), [("etc/cron.d/jobs", True), ("etc/crontab", True), ("etc/localtime", False)]
)
def test_check_may_block_if_a_crontab_is_a_link(tmp_path, link, may_block):
    """It may lead to a hung file system. The time zone is a link on almost every machine."""
    CrontabTree(tmp_path)
    (tmp_path / link).symlink_to("target")
    assert CrontabChangeDetector.take(tmp_path).may_block == may_block


def test_check_may_block_if_there_are_many_files(tmp_path, monkeypatch):
    """The event loop must not spend its time on `stat`."""
    tree = CrontabTree(tmp_path)
    monkeypatch.setattr(
        crontab_watcher, "MAX_QUICK_PATHS", len(CrontabChangeDetector.take(tmp_path).versions)
    )
    assert not CrontabChangeDetector.take(tmp_path).may_block
    tree.write("")
    assert CrontabChangeDetector.take(tmp_path).may_block
