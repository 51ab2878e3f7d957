"""Crontabs that cron rejects although their content, owner and mode are valid."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.doctor.cron.lint import critical_findings
from leader.jobs.crontab.dialects import CRONIE, DEBIAN, CronDialect
from leader.jobs.crontab.late_users import last_absence_ms, loaded_by_ms
from leader.jobs.crontab.scanner import CrontabScanner
from leader.model.inventory import CrontabInventory
from leader.model.schedule import UTC
from tests.support.doctor import check_text
from tests.support.inventories import CrontabTree
from tests.unit.doctor.crontab_cases import HOST

SYSTEM, SPOOLED = "/etc/cron.d/jobs", "/var/spool/cron/crontabs/root"
COMMAND = "leader once report -- job\n"


@pytest.mark.parametrize(
    ("cron", "name", "kind", "is_rejected"),
    [
        (DEBIAN, SYSTEM, "hard", True),
        (DEBIAN, SYSTEM, "symbolic", False),
        (DEBIAN, SPOOLED, "hard", True),
        (DEBIAN, SPOOLED, "symbolic", True),
        (CRONIE, SYSTEM, "hard", False),
        (CRONIE, SPOOLED, "hard", True),
    ],
)
def test_linked_crontab_is_reported_if_cron_rejects_it(
    tmp_path: Path, cron: CronDialect, name: str, kind: str, *, is_rejected: bool
) -> None:
    """The rules differ between system and user crontabs."""
    text = f"@daily {'root' if name == SYSTEM else ''} {COMMAND}"
    target, link = CrontabTree(tmp_path).write(text, "/target"), tmp_path / name.lstrip("/")
    (os.link if kind == "hard" else os.symlink)(target, link)
    values = list(link.stat())
    values[4] = 0  # st_uid: root must own a system crontab, and this test may run as another user
    found = check_text(name, text, (), replace(HOST, cron=cron, root=tmp_path), os.stat_result(values))
    assert any("link" in finding.what for finding in found) == is_rejected


def test_only_users_of_the_last_passwd_change_have_a_known_absence(tmp_path: Path) -> None:
    """Older users and users of a directory service have none."""
    tree = CrontabTree(tmp_path)
    tree.write("root:x:0:0\n", "/etc/passwd-")
    os.utime(tree.write("root:x:0:0\ndeploy:x:1:1\n", "/etc/passwd"), (1000, 1000))
    assert [last_absence_ms(tmp_path, user) for user in ("deploy", "root", "remote")] == [1_000_000, 0, 0]


def test_crontab_is_loaded_in_the_next_minute_or_when_cron_starts(tmp_path: Path) -> None:
    """A user who is created before that time causes no problem."""
    status = tmp_path.stat()
    changed_ms = status.st_ctime_ns // MILLISECOND_NS
    next_minute_ms, restarted_ms = (changed_ms // 60_000 + 1) * 60_000, changed_ms + 3_600_000
    assert 0 < loaded_by_ms(status, cron_started_ms=0) - next_minute_ms < 10_000
    assert 0 < loaded_by_ms(status, restarted_ms) - restarted_ms < 10_000


def test_late_user_is_reported_with_advice_to_touch_the_file(tmp_path: Path) -> None:
    """Lines of other users are not reported."""
    host = replace(HOST, is_late_user=lambda user, _: user == "www-data")
    text = f"@daily root {COMMAND}@daily www-data job\n"
    found = check_text(SYSTEM, text, (), host, tmp_path.stat())
    assert [each.remedy for each in found if each.code == "crontab-user-unknown"] == [f"touch {SYSTEM}"]


def scan(root: Path, **host_facts: object) -> CrontabInventory:
    """Scan the crontabs below `root` as for Debian's cron."""
    host = replace(HOST, socket="/run/leader/leader.sock", root=root, **host_facts)
    return CrontabScanner(root, host, ("default",), UTC, critical_findings).scan()


def test_scanner_omits_hard_linked_crontab(tmp_path: Path) -> None:
    """Its finding is published instead."""
    file = CrontabTree(tmp_path).write(f"@daily root {COMMAND}")
    assert scan(tmp_path).lines
    os.link(file, tmp_path / "second")
    inventory = scan(tmp_path)
    assert not inventory.lines
    assert "crontab-permissions" in [issue.code for issue in inventory.findings]


def test_scanner_keeps_crontab_with_late_user(tmp_path: Path) -> None:
    """The user may only have been created again. If cron rejects the file, its runs are reported missed."""
    CrontabTree(tmp_path).write(f"@daily root {COMMAND}@daily www-data job\n")
    inventory = scan(tmp_path, is_late_user=lambda user, _: user == "www-data")
    assert inventory.lines
    # If an ordinary user runs this test, there is a finding about the file's owner.
    assert "crontab-user-unknown" not in [issue.code for issue in inventory.findings]
