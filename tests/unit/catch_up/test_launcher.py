"""The launcher starts only what the local crontab allows, once, whatever the agent lists."""

import os
import pwd
import subprocess
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base import clock
from leader.catch_up import launcher, stamps
from leader.catch_up.launcher import is_account_expired, launch_missed_runs
from leader.catch_up.stamps import take_stamp
from leader.cron import host
from leader.cron.dialects import CRONIE, DEBIAN, CronDialect
from leader.doctor.crontab import check_text
from leader.inventory.schedule import DAY_MS, HOUR_MS, MINUTE_MS
from leader.job_history.status import MissedRunStatus
from leader.jobs.crontab_shell import current_user
from tests.support.inventories import CrontabTree
from tests.support.node import PROJECT
from tests.unit.cron.test_scanner import HOST, JOBS, SHELL, SPOOL, scan

SOCKET, USER = "/run/leader/leader.sock", current_user()
TICK_MS = clock.wall_ms() // DAY_MS * DAY_MS
RUN = MissedRunStatus("backup", "default", TICK_MS, JOBS, USER, "")
GUARD = "leader once backup --catch-up 6h"
LINE = f"0 0 * * * {USER} {GUARD} -- job\n"
LAUNCHER_FILE = "/etc/cron.d/leader-catch-up"
LAUNCHER = (PROJECT / "packaging/cron/leader-catch-up").read_text()
NOBODY = pwd.getpwnam("nobody")


class Machine(CrontabTree):
    """Crontabs and stamps in a directory. Lines are noted instead of started."""

    def launch(self, *runs: MissedRunStatus) -> tuple[list[str], str]:
        """Run the launcher; return the ticks of all starts so far, and its messages."""
        notes: list[str] = []
        (self.root / "starts").touch()
        launch_missed_runs(runs, SOCKET, notes.append)
        return (self.root / "starts").read_text().split(), "\n".join(notes)

    def run_line(self, _local: object, option: str) -> int:
        """Note a start; this runs in the launcher's child."""
        with (self.root / "starts").open("a") as file:
            file.write(option.removeprefix("--late=") + "\n")
        return 0


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Machine]:
    """Provide a machine in UTC, an hour after the run was due."""
    found = Machine(tmp_path)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LEADER_CRON_ROOT", str(tmp_path))
        patch.setattr(launcher, "cron_time_zone", lambda: "UTC")
        patch.setattr(launcher, "run_line", found.run_line)
        patch.setattr(launcher, "_fork", lambda run, _print: run())
        patch.setattr(launcher, "_wait", int)
        patch.setattr(clock, "wall_ms", lambda: TICK_MS + HOUR_MS)
        yield found
    time.tzset()


@pytest.mark.parametrize(
    "crontab", [LINE, f"{SHELL}LEADER_CATCH_UP=6h\n0 0 * * * {USER} LEADER_JOB=backup a; b\n"]
)
def test_listed_run_starts_once_however_often_it_is_listed(machine: Machine, crontab: str) -> None:
    """A replay is ignored in silence, since cron would mail a message every minute."""
    machine.write(crontab)
    assert machine.launch(RUN, RUN)[0] == [str(TICK_MS)]
    assert machine.launch(RUN) == ([str(TICK_MS)], "")


@pytest.mark.parametrize(
    "changes",
    [
        *({"tick_ms": TICK_MS + offset} for offset in (1, MINUTE_MS, -DAY_MS, DAY_MS, 10**30, -(10**30))),
        *({"tick_ms": "0"}, {"job": "other"}, {"job": "../backup"}, {"election": "db"}, {"user": "nobody"}),
        *(
            {"file": name}
            for name in ("/planted", "/etc/cron.d/../../planted", "/etc/cron.d/a.bak", 7, "a\0")
        ),
    ],
    ids=repr,
)
def test_forged_list_starts_nothing(machine: Machine, changes: dict) -> None:
    """The time must be the line's latest, and the file a crontab that cron loads."""
    for name in (JOBS, "/planted", "/etc/cron.d/a.bak"):
        machine.write(LINE, name)
    assert machine.launch(replace(RUN, **changes))[0] == []
    assert machine.launch(RUN)[0] == [str(TICK_MS)]


@pytest.mark.parametrize(
    "command",
    [
        "leader once backup -- job",
        "leader once backup --catch-up 59m -- job",
        f"{GUARD} --socket /other.sock -- job",
        f"cd /srv && {GUARD} -- job",
        f"{GUARD} -- job; rm x",
        f"{GUARD} -- job | logger",
        f"{GUARD} -- job &",
        f"{GUARD} -c 'leader once inner -- job'",
        f"sh -c '{GUARD} -- job; rm x'",
        f"({GUARD} -- job; rm x)",
    ],
)
def test_line_without_the_setting_or_a_single_guard_does_not_start(machine: Machine, command: str) -> None:
    """Anything outside the guard would run even if the claim is refused."""
    machine.write(f"0 0 * * * {USER} {command}\n")
    assert machine.launch(RUN)[0] == []


def test_crontab_that_others_can_write_does_not_start(machine: Machine) -> None:
    """Cron ignores it too."""
    machine.write(LINE, mode=0o666)
    assert machine.launch(RUN)[0] == []


def test_crontab_with_a_syntax_error_does_not_start(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Debian's cron ignores the whole file."""
    monkeypatch.setattr(host, "detect_cron", lambda: DEBIAN)
    machine.write(f"{LINE}99 0 * * * {USER} job\n")
    assert machine.launch(RUN)[0] == []


@pytest.mark.usefixtures("machine")
def test_stamp_covers_earlier_runs_but_not_the_next_one() -> None:
    """So a clock that is set back allows no replay."""
    results = [take_stamp("backup", "default", TICK_MS + days * DAY_MS, USER) for days in (0, -1, 1)]
    assert results == [True, False, True]


def test_run_does_not_start_without_a_stamp(machine: Machine) -> None:
    """A file is in the way of the stamps' directory."""
    machine.write(LINE)
    for top in {"var/lib", pwd.getpwnam(USER).pw_dir.split("/")[1] or ".local"} - {"var"}:
        (machine.root / top).touch()
    starts, notes = machine.launch(RUN)
    assert starts == []
    assert "backup is not started late" in notes


@pytest.mark.needs("root")
def test_expired_account_is_refused_once(machine: Machine) -> None:
    """Cron would not run its line either."""
    machine.write(f"0 0 * * * {GUARD} -- job\n", f"{SPOOL}/nobody")
    machine.write("nobody:*:19000:0:99999:7::1:\n", "/etc/shadow")
    run = replace(RUN, file=f"{SPOOL}/nobody", user="nobody")
    assert machine.launch(run) == (
        [],
        "backup is not started late: the account or the password of nobody has expired",
    )
    assert machine.launch(run) == ([], "")


@pytest.mark.parametrize(
    ("fields", "is_expired"),
    [
        ("", False),
        ("90:0:10:7::", False),
        ("89:0:10:7::", True),
        ("0:::::", True),
        (":::::100", True),
        (":::::101", False),
    ],
)
def test_account_expiry_follows_the_shadow_file(fields: str, *, is_expired: bool) -> None:
    """Today is day 100."""
    assert is_account_expired(f"app:x:{fields}:", 100) == is_expired


def user_stamp(machine: Machine) -> Path:
    """Return the path of the stamp of the user nobody."""
    return machine.root / NOBODY.pw_dir.lstrip("/") / stamps.USER_DIRECTORY / "backup:default"


def test_launchers_of_root_and_of_the_user_obey_each_other(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The user withdraws a stamp that root also has."""
    monkeypatch.setattr(stamps, "WITHDRAWAL_TIMEOUT_NS", 0)
    results = []
    for uid, tick_ms in ((NOBODY.pw_uid, 0), (0, 0), (0, DAY_MS), (NOBODY.pw_uid, DAY_MS)):
        monkeypatch.setattr(os, "geteuid", lambda uid=uid: uid)
        results.append(take_stamp("backup", "default", TICK_MS + tick_ms, "nobody"))
    assert results == [True, False, True, False]
    assert not user_stamp(machine).exists()


def test_root_starts_the_run_if_the_user_withdraws_a_simultaneous_stamp(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise neither launcher would start it."""
    user_stamp(machine).parent.mkdir(parents=True)
    user_stamp(machine).touch()
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(stamps, "WITHDRAWAL_TIMEOUT_NS", clock.MINUTE_NS)
    monkeypatch.setattr(stamps, "time", type("Time", (), {"sleep": lambda _s: user_stamp(machine).unlink()}))
    assert take_stamp("backup", "default", TICK_MS, "nobody")


@pytest.mark.parametrize(
    ("text", "name", "has_launcher"),
    [
        (LAUNCHER, LAUNCHER_FILE, True),
        ("* * * * * leader job catch-up\n", f"{SPOOL}/daemon", True),
        ("* * * * * bin leader job catch-up\n", "/etc/cron.d/other", False),
        ("0 * * * * root leader job catch-up\n", "/etc/cron.d/other", False),
        ("#* * * * * root leader job catch-up\n", "/etc/cron.d/other", False),
        ("* * * * * root leader job catch-up\n", "/etc/cron.d/other.dpkg-old", False),
        (f"{SHELL}* * * * * root leader job catch-up\n", "/etc/cron.d/other", False),
    ],
    ids=["package", "own user", "other user", "hourly", "comment", "ignored file", "guarded"],
)
def test_scanner_finds_a_launcher_only_if_cron_runs_it_for_that_line(
    machine: Machine, text: str, name: str, *, has_launcher: bool
) -> None:
    """The line belongs to the user daemon."""
    machine.write(f"0 0 * * * daemon {GUARD} -- job >> log 2>&1\n")
    machine.write(text, name)
    (line,) = (line for line in scan(machine).lines if line.job == "backup")
    assert (line.can_start_late, line.has_launcher) == (True, has_launcher)


@pytest.mark.parametrize("cron", [DEBIAN, CRONIE], ids=lambda cron: cron.name)
def test_doctor_has_no_finding_for_the_packaged_launcher(cron: CronDialect) -> None:
    """It belongs on every node, so the doctor must not advise a guard."""
    assert check_text(LAUNCHER_FILE, LAUNCHER, ("default",), replace(HOST, cron=cron)) == []


def test_packaged_launcher_does_not_change_an_inventory_without_the_setting(machine: Machine) -> None:
    """It is no job, finding or scan error."""
    machine.write(f"0 0 * * * {USER} leader once backup -- job\n")
    before = scan(machine)
    machine.write(LAUNCHER, LAUNCHER_FILE)
    assert scan(machine) == before


@pytest.mark.parametrize(
    ("script", "output"),
    [(None, ""), ("echo no such command", ""), ('echo "$@" # catch-up', "job catch-up\n")],
    ids=["removed", "downgraded", "installed"],
)
def test_packaged_launcher_calls_only_a_version_that_has_the_command(
    tmp_path: Path, script: str | None, output: str
) -> None:
    """The crontab outlasts a removal or a downgrade, and cron would mail an error every minute."""
    program = tmp_path / "leader"
    if script:
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)
    command = LAUNCHER.splitlines()[-1].partition(" root ")[2].replace("/usr/bin/leader", str(program))
    assert subprocess.check_output(["sh", "-c", command], stderr=subprocess.STDOUT, text=True) == output


@pytest.mark.parametrize("is_signalled", [False, True])
def test_command_starts_python_only_while_the_agent_signals_a_missed_run(
    tmp_path: Path, *, is_signalled: bool
) -> None:
    """A script stands in for the Python program."""
    (tmp_path / "leader").symlink_to(PROJECT / "packaging/bin/leader")
    (tmp_path / "leader-python").write_text('#!/bin/sh\necho "$@"\n')
    (tmp_path / "leader-python").chmod(0o755)
    if is_signalled:
        (tmp_path / "leader.sock.catch-up").touch()
    command, environment = [tmp_path / "leader", "job", "catch-up"], {"LEADER_RUNTIME_DIR": str(tmp_path)}
    assert subprocess.check_output(command, env=environment) == b"job catch-up\n" * is_signalled
