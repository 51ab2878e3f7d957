"""How `leader cron` reads its crontab, and which of its lines ask the agent again."""

import os
import sys

import pytest

from leader.errors import ConfigurationError
from leader.jobs.scheduler.lines import INHERITED_SETTINGS, read_scheduler_crontab
from tests.support.scheduler import parse_lines

SOCKET = "/run/leader/leader.sock"


@pytest.fixture
def read(tmp_path, monkeypatch):
    """Provide a function that reads a crontab, for a `leader` in bin/ and another installation in old/."""
    for name in ("bin", "old"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "leader-once").touch(0o755)
    (tmp_path / "crontab").write_text("@daily backup\n")
    for name in INHERITED_SETTINGS:
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("PATH", str(tmp_path / "old"))
    monkeypatch.setattr(sys, "argv", ["bin/leader"])
    monkeypatch.setattr(sys, "executable", "/missing/python")
    monkeypatch.chdir(tmp_path)
    return lambda file="crontab": read_scheduler_crontab(file, SOCKET, os.getpid())


def test_crontab_gets_the_variables_that_change_its_lines(read, tmp_path, monkeypatch):
    """An empty variable counts as unset. The shell is that of this installation."""
    for name, value in {"CRON_TZ": "Asia/Tokyo", "LEADER_ELECTION": "", "SECRET": "x", "SHELL": "sh"}.items():
        monkeypatch.setenv(name, value)
    crontab = read()
    assert (crontab.name, crontab.text) == (f"{tmp_path}/crontab", "@daily backup\n")
    assert crontab.settings == {
        "PATH": f"{tmp_path}/old",
        "CRON_TZ": "Asia/Tokyo",
        "SHELL": f"{tmp_path}/bin/leader-once",
        "LEADER_SOCKET": SOCKET,
    }


def test_directory_is_saved_only_if_proc_does_not_show_it(read, tmp_path, monkeypatch):
    """That is the case under gVisor."""
    access = os.access
    assert read().directory == ""
    monkeypatch.setattr(os, "access", lambda path, mode: not path.startswith("/proc/") and access(path, mode))
    assert read().directory == str(tmp_path)


def test_missing_crontab_or_shell_is_a_configuration_error(read, tmp_path):
    """The container then exits with the reason, and without a traceback."""
    with pytest.raises(ConfigurationError, match="the crontab other cannot be read: No such file"):
        read("other")
    for name in ("bin", "old"):
        (tmp_path / name / "leader-once").unlink()
    with pytest.raises(ConfigurationError, match="leader-once is not installed beside leader"):
        read()


@pytest.mark.parametrize(
    ("command", "has_inner_guard"),
    [
        ("backup", False),
        ("leader status && backup", False),
        ("leader once backup -- backup", False),
        ("leader is-leader && backup", True),
        ("cd /srv && leader once backup -- backup", True),
    ],
)
def test_line_has_an_inner_guard_only_if_it_is_guarded_twice(command, has_inner_guard):
    """The scheduler's shell guards each line, except one that is a single `leader once`."""
    (line,) = parse_lines(f"@daily {command}\n")
    assert (line.command, line.has_inner_guard) == (command, has_inner_guard)
