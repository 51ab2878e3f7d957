"""Whether a line's user can run `leader` and open the agent's socket, on real files."""

import os
import shutil
import struct
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base import clock
from leader.base.command_copy import render_copy
from leader.base.durations import SECOND_NS
from leader.doctor.cron.lint import critical_findings
from leader.jobs.crontab.file_access import CalledCommand, UserCredentials
from leader.jobs.crontab.scanner import CrontabScanner
from leader.jobs.crontab.user_lookup import user_credentials
from leader.jobs.inventory import command_monitor
from leader.jobs.inventory.command_monitor import (
    MAX_COMMANDS,
    MAX_PATHS,
    CommandMonitor,
    decode_commands,
    encode_commands,
    installed_command_files,
)
from leader.jobs.inventory.scan_client import scan
from leader.model.inventory import SOCKET_DENIED, CrontabScanSettings
from leader.model.node_cron import MissingCommand
from leader.model.schedule import UTC
from tests.e2e.shells import SCRIPT
from tests.support.inventories import CrontabTree
from tests.unit.jobs.crontab.crontab_tree import HOST, JOBS, SPOOL

STRANGER, ROOT = UserCredentials(54_321, (54_321,)), UserCredentials()
FILES = ("env/bin/leader", "env/bin/leader-python", "env/bin/python")
PACKAGE_FILE = "env/lib/module.py"


@pytest.fixture
def home(monkeypatch):
    """Return a directory that everyone can enter, with an installation and a link to it in `bin`."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        home = Path(name)
        for file in (*FILES, PACKAGE_FILE):
            (home / file).parent.mkdir(parents=True, exist_ok=True)
            (home / file).write_text(SCRIPT.read_text())
        (home / "bin").mkdir()
        (home / "bin/leader").symlink_to(home / FILES[0])
        for path in (home, *home.rglob("*")):
            path.chmod(0o755)
        monkeypatch.setattr(command_monitor, "__file__", str(home / PACKAGE_FILE))
        yield home


def watching(home, user):
    """Return a monitor of the installation, which cron calls with `sbin` and `bin` in its PATH."""
    monitor = CommandMonitor([str(home / file) for file in FILES])
    monitor.watch([CalledCommand((f"{home}/sbin/leader", f"{home}/bin/leader"), user)])
    return monitor


@pytest.mark.parametrize("name", [*FILES, PACKAGE_FILE, "env", "env/lib", "bin"])
def test_file_or_directory_that_is_closed_to_the_user_makes_the_command_missing(home, name):
    """That needs no earlier check: an upgrade restarts the agent. Root's lines are not affected."""
    (home / name).chmod(0o750)
    monitor = watching(home, STRANGER)
    assert monitor.check()
    assert not watching(home, ROOT).check()
    assert not watching(home, replace(STRANGER, gids=((home / name).stat().st_gid,))).check()
    (home / name).chmod(0o755)
    assert not monitor.check()


def test_deleted_link_stays_missing_after_a_scan_until_no_line_calls_it(home):
    """The scan lists the same paths, whether or not they exist."""
    monitor = watching(home, ROOT)
    assert not monitor.check()
    (home / "bin/leader").unlink()
    assert monitor.check()
    monitor.watch([CalledCommand((f"{home}/sbin/leader", f"{home}/bin/leader"), ROOT)])
    assert monitor.check()
    monitor.watch([])
    assert not monitor.check()


async def test_missing_command_is_overdue_after_a_minute_and_logged_once(home, virtual_clock, caplog):
    """An upgrade explains a shorter absence."""
    monitor, seen_ms = watching(home, ROOT), clock.wall_ms()
    monitor.check()
    (home / "bin/leader").unlink()
    for virtual_clock.elapsed_ns in (0, 60 * SECOND_NS - 1):
        assert monitor.check() == MissingCommand(seen_ms, is_overdue=False)
    virtual_clock.elapsed_ns += 1
    assert monitor.check() == MissingCommand(seen_ms, is_overdue=True)
    assert caplog.messages == [f"user 0 cannot run the guard at {home}/sbin/leader or {home}/bin/leader"]


def test_deleted_interpreter_makes_the_command_missing(home):
    """The link that cron calls is still there."""
    (home / FILES[2]).unlink()
    assert watching(home, ROOT).check()


def test_agent_without_scripts_has_no_installation_to_be_closed(home):
    """After `python -m leader`, the lines always call another installation."""
    (home / PACKAGE_FILE).chmod(0o700)
    monitor = CommandMonitor(())
    monitor.watch([CalledCommand((f"{home}/bin/leader",), STRANGER)])
    assert not monitor.check()


@pytest.mark.parametrize(
    ("program", "files"),
    [
        ("/env/leader-python", ("/env/leader", "/env/leader-python", sys.executable)),
        ("/leader/__main__.py", ()),
    ],
    ids=["script", "module"],
)
def test_own_files_are_known_only_after_a_start_by_the_script(monkeypatch, program, files):
    """Cron needs all three."""
    monkeypatch.setattr(sys, "argv", [program])
    assert installed_command_files() == files


def test_command_with_too_long_a_path_is_not_watched():
    """Each check looks into every directory."""
    longest, too_long = (CalledCommand(("/leader",) * count, ROOT) for count in (MAX_PATHS, MAX_PATHS + 1))
    assert decode_commands(encode_commands([too_long, longest])) == (longest,)


def test_link_that_moves_within_the_path_is_not_missing(home):
    """The shell finds it in the other directory."""
    monitor = watching(home, STRANGER)
    assert not monitor.check()
    (home / "bin").rename(home / "sbin")
    assert not monitor.check()


def test_file_that_the_agent_has_never_seen_is_not_missing(home):
    """The agent's sandbox may hide it."""
    (home / "bin/leader").unlink()
    assert not watching(home, STRANGER).check()


def test_closed_installation_does_not_matter_to_a_line_that_calls_another(home):
    """The agent may run from root's home directory."""
    (home / "bin/leader").unlink()
    shutil.copy(home / FILES[0], home / "bin/leader")
    (home / "env").chmod(0o700)
    assert not watching(home, STRANGER).check()


def test_closed_installation_matters_to_a_line_that_calls_its_installed_copy(home):
    """The copy of another installation needs none of its files."""
    (home / "bin/leader").unlink()
    (home / "bin/leader").touch(0o755)
    (home / "bin/leader").chmod(0o755)
    copy = render_copy(home / FILES[0])
    (home / "env").chmod(0o700)
    for text, is_missing in ((copy, True), (copy.replace("/env/", "/other/"), False)):
        (home / "bin/leader").write_text(text)
        assert bool(watching(home, STRANGER).check()) == is_missing


@pytest.mark.parametrize("name", [*FILES, "sbin/leader"])
@pytest.mark.parametrize(("text", "is_missing"), [("", True), ("#!/bin/sh\n", True), ("#!/bin/sh\n{", False)])
def test_empty_program_makes_the_command_missing(home, name, text, is_missing):
    """A shell would run it with exit code 0. The file in `sbin` comes first in the line's PATH."""
    (home / "sbin").mkdir()
    (home / name).write_text(text)
    (home / name).chmod(0o755)
    assert bool(watching(home, ROOT).check()) == is_missing


def test_empty_file_that_the_shell_does_not_run_is_harmless(home):
    """One is not executable, as after a stray `> leader`. The other comes later in the PATH."""
    (home / "sbin").mkdir()
    (home / "sbin/leader").touch(0o644)
    monitor = watching(home, ROOT)
    assert not monitor.check()
    (home / "sbin/leader").chmod(0o755)
    monitor.watch([CalledCommand((f"{home}/bin/leader", f"{home}/sbin/leader"), ROOT)])
    assert not monitor.check()


def test_file_with_an_access_control_list_is_not_denied(home):
    """The list below grants the stranger what the mode does not. Source: linux/posix_acl_xattr.h."""
    file = home / FILES[0]
    entries = [(1, 7, -1), (2, 5, STRANGER.uid), (4, 0, -1), (16, 5, -1), (32, 0, -1)]
    access_list = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    try:
        os.setxattr(file, "system.posix_acl_access", access_list)
    except OSError:
        pytest.skip("the file system has no access control lists")
    assert file.stat().st_mode & 0o007 == 0
    assert not watching(home, STRANGER).check()


@pytest.mark.needs("root")
@pytest.mark.parametrize("owner", [(0, 0), (0, STRANGER.uid), (STRANGER.uid, 0)])
@pytest.mark.parametrize("mode", [0o600, 0o660, 0o664, 0o606, 0o066])
def test_denial_agrees_with_the_kernel(home, owner, mode):
    """Only one class of bits applies: an owner does not get the rights of the others."""
    file = home / FILES[0]
    os.chown(file, *owner)
    file.chmod(mode)
    ids = {"user": STRANGER.uid, "group": STRANGER.uid, "extra_groups": ()}
    result = subprocess.run(["/bin/sh", "-c", ': >>"$0"', file], check=False, capture_output=True, **ids)
    assert STRANGER.is_denied(str(file), os.W_OK) == bool(result.returncode)


def scanner_of(root, socket=HOST.socket):
    """Return a scanner for which `nobody` is not in [jobs] users."""
    return CrontabScanner(root, replace(HOST, socket=socket), ("default",), UTC, critical_findings)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("PATH=/a:/b\n@daily nobody leader is-leader && sudo job", [(("/a/leader", "/b/leader"), "nobody")]),
        ("@daily nobody /a/leader is-leader && sudo job", [(("/a/leader",), "nobody")]),
        (
            "@daily root /a/leader once a -- job\n@daily root /a/leader once b -- job",
            [(("/a/leader",), "root")],
        ),
        ("SHELL=/a/leader-once\n@daily root job", [(("/a/leader-once",), "root")]),
        ("@daily nobody /a/leader once a -- job", []),
        ("@daily nobody sudo /a/leader is-leader && job", []),
        ("@daily root docker exec app /a/leader is-leader && job", []),
        ("@daily root docker exec app sh -c '/a/leader is-leader && job'", []),
        ("@daily root . /etc/profile; leader is-leader && job", []),
        ("@daily root cd /a && bin/leader is-leader && job", []),
    ],
)
def test_scanner_lists_the_commands_of_protected_lines_whose_path_and_user_are_certain(
    tmp_path, text, expected
):
    """A wrong guess would move the leadership of a healthy cluster."""
    CrontabTree(tmp_path).write(f"{text}\n")
    scanner = scanner_of(tmp_path)
    scanner.scan()
    assert scanner.commands == [CalledCommand(paths, user_credentials(user)) for paths, user in expected]


def test_personal_line_is_not_watched(tmp_path):
    """Its user could otherwise cause a hand-over, by deleting a link of their own."""
    CrontabTree(tmp_path).write("@daily /a/leader is-leader && job\n", f"{SPOOL}/nobody")
    scanner = scanner_of(tmp_path)
    assert scanner.scan().lines
    assert scanner.commands == []


async def test_agent_gets_a_limited_number_of_commands_outside_the_inventory(tmp_path):
    """The inventory goes to Redis, and must have no text of a crontab."""
    CrontabTree(tmp_path).write(
        "".join(f"@daily nobody /dir{n}/leader is-leader && job\n" for n in range(30))
    )
    result = await scan(tmp_path, CrontabScanSettings(HOST.socket, ["default"], [], "", 0))
    user = user_credentials("nobody")
    assert result.commands == tuple(CalledCommand((f"/dir{n}/leader",), user) for n in range(MAX_COMMANDS))
    assert "/dir" not in result.text


@pytest.mark.needs("root")
@pytest.mark.parametrize(
    ("mode", "name", "command", "is_denied"),
    [
        (0o660, JOBS, "nobody leader is-leader && sudo job", True),
        (0o664, f"{SPOOL}/nobody", "leader is-leader && job", True),
        (0o666, JOBS, "nobody leader is-leader && job", False),
        (0o600, JOBS, "root leader is-leader && job", False),
        (0o660, JOBS, "nobody sudo leader is-leader && job", False),
        (0o660, JOBS, "nobody leader is-leader --socket /other && job", False),
    ],
)
def test_line_whose_user_cannot_open_the_socket_is_a_finding(home, mode, name, command, is_denied):
    """Connecting needs write permission. The socket and the crontabs belong to root."""
    socket = home / "leader.sock"
    socket.touch()
    socket.chmod(mode)
    CrontabTree(home).write(f"LEADER_SOCKET={socket}\n@daily {command}\n", name)
    codes = [finding.code for finding in scanner_of(home, str(socket)).scan().findings]
    assert (SOCKET_DENIED in codes) == is_denied
