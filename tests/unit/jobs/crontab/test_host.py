"""The facts about a machine on which the parser relies: its users, programs and cron."""

import grp
import os
import pwd
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.jobs.crontab import host
from leader.jobs.crontab.dialects import BUSYBOX, DEBIAN
from leader.jobs.crontab.host import local_host, may_claim_jobs
from leader.jobs.crontab.late_users import RELOAD_MARGIN_MS
from leader.jobs.crontab.ownership import CRON_SPOOLS

AGENT_UID, JOBS_GID = 900, 901


@pytest.mark.parametrize(
    ("user", "group", "may_claim"),
    [
        ("toor", "jobs", True),
        ("agent", "jobs", True),
        ("listed", "jobs", True),
        ("member", "jobs", True),
        ("unknown", "jobs", True),
        ("guest", "jobs", False),
        ("member", "unknown", False),
    ],
)
def test_only_root_the_agent_and_permitted_users_may_claim(monkeypatch, user, group, may_claim):
    """Root is known by its ID. A user who does not exist gets another finding."""
    uids = {"toor": 0, "agent": AGENT_UID, "listed": 1001, "member": 1002, "guest": 1003}
    monkeypatch.setattr(host, "is_user", uids.__contains__)
    monkeypatch.setattr(pwd, "getpwnam", lambda name: SimpleNamespace(pw_uid=uids[name], pw_gid=100))
    monkeypatch.setattr(grp, "getgrnam", {"jobs": SimpleNamespace(gr_gid=JOBS_GID)}.__getitem__)
    monkeypatch.setattr(os, "getgrouplist", lambda name, gid: [gid, JOBS_GID] if name == "member" else [gid])
    assert may_claim_jobs(user, ["listed"], group, AGENT_UID) == may_claim


def test_only_existing_names_are_users():
    """A crontab may have any bytes in its user column."""
    assert [local_host().is_user(name) for name in ("root", "no such user", "a\0b")] == [True, False, False]


def test_program_is_an_executable_file_on_the_path(tmp_path, monkeypatch):
    """An empty entry means cron's working directory, which is not this process's."""
    (tmp_path / "job").touch(0o700)
    (tmp_path / "data").touch(0o600)
    (tmp_path / "directory").mkdir()
    monkeypatch.chdir(tmp_path)
    machine, path = local_host(), f"{tmp_path}/missing:{tmp_path}"
    assert [name for name in ("job", "data", "directory", "a\0b") if machine.has_program(name, path)] == [
        "job"
    ]
    assert machine.has_program(f"{tmp_path}/job", "")
    assert not machine.has_program("job", f":{tmp_path}/missing")
    assert (machine.has_file(f"{tmp_path}/data"), machine.has_file(f"{tmp_path}/directory")) == (True, False)


def test_program_in_an_unreadable_directory_is_assumed_to_exist(tmp_path, monkeypatch):
    """The line's user may have more permissions than this process."""

    def deny(_path):
        raise PermissionError

    machine = local_host()
    with monkeypatch.context() as patch:
        patch.setattr(Path, "stat", deny)
        is_found = machine.has_program("job", str(tmp_path))
    assert is_found


@pytest.mark.parametrize(
    ("linked", "program"), [(["leader", "leader-once"], "bin/leader"), (["leader"], "venv/leader"), ([], "")]
)
def test_path_of_leader_is_one_with_leader_once_beside_it(tmp_path, monkeypatch, linked, program):
    """Both are installed in venv/, and some are linked into the PATH."""
    for name in ("bin", "venv"):
        (tmp_path / name).mkdir()
    for name in linked:
        (tmp_path / "venv" / name).touch(0o755)
        (tmp_path / "bin" / name).symlink_to(tmp_path / "venv" / name)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setattr(sys, "argv", ["/missing/leader"])
    monkeypatch.setattr(sys, "executable", "/missing/python")
    assert local_host().program == (program and f"{tmp_path}/{program}")


@pytest.mark.parametrize(
    ("cron", "option", "spools"),
    [
        (DEBIAN, "/srv/crontabs", DEBIAN.spools),
        (BUSYBOX, "/srv/crontabs", ("/srv/crontabs",)),
        (BUSYBOX, "", BUSYBOX.spools),
        (BUSYBOX, None, CRON_SPOOLS),
    ],
)
def test_spool_of_busybox_is_that_of_its_running_daemon(monkeypatch, cron, option, spools):
    """Without a daemon, any of the known directories may be the next one's."""
    monkeypatch.setattr(host, "detect_cron", lambda: cron)
    monkeypatch.setattr(host, "busybox_spool_option", lambda: option)
    monkeypatch.setattr(host, "spool_names", lambda _root, directory: (directory,))
    assert local_host().cron.spools == spools


@pytest.mark.parametrize(
    ("started_ms", "absent_ms", "is_late"),
    [
        (1000, 1001 + RELOAD_MARGIN_MS, True),
        (1000, 1000 + RELOAD_MARGIN_MS, False),
        (1000, 0, False),
        (None, 10**6, False),
    ],
)
def test_user_is_late_only_if_it_was_absent_after_cron_read_the_file(
    monkeypatch, started_ms, absent_ms, is_late
):
    """The crontab is older than the daemon. A daemon that is not running has cached nothing."""

    class Monitor:
        daemon = None

        def is_running(self):
            self.daemon = started_ms and SimpleNamespace(started_ms=started_ms)

    monkeypatch.setattr(host, "CronDaemonMonitor", Monitor)
    monkeypatch.setattr(host, "last_absence_ms", lambda _root, _user: absent_ms)
    assert local_host().is_late_user("deploy", SimpleNamespace(st_ctime_ns=0)) == is_late
