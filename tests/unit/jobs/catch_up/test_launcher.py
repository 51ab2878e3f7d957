"""The launcher starts only what the local crontab allows, once, whatever the agent lists."""

import os
import pwd
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS, MINUTE_NS, SECOND_NS
from leader.errors import AgentUnreachable
from leader.guards.crontab_shell import current_user
from leader.jobs.catch_up import launcher, stamps
from leader.jobs.catch_up.launcher import Launcher, call_in_child
from leader.jobs.catch_up.stamps import take_stamp
from leader.jobs.crontab import host
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN, CronDialect
from leader.jobs.crontab.job_lines import LocalJobCrontabLine
from leader.model.job_status import MissedRunStatus
from tests.support.doctor import check_text
from tests.support.inventories import CrontabTree
from tests.support.node import PROJECT
from tests.unit.jobs.crontab.crontab_tree import HOST, JOBS, SHELL, SPOOL, scan

SOCKET, USER = "/run/leader/leader.sock", current_user()
OTHER_USER = "root" if USER == "nobody" else "nobody"
TICK_MS = clock.wall_ms() // DAY_MS * DAY_MS
RUN = MissedRunStatus("backup", "default", TICK_MS, JOBS, USER, "")
GUARD = "leader once backup --catch-up 6h"
LINE = f"0 0 * * * {USER} {GUARD} -- job\n"
LAUNCHER_FILE = "/etc/cron.d/leader-catch-up"
LAUNCHER = (PROJECT / "packaging/cron/leader-catch-up").read_text()
NOBODY = pwd.getpwnam("nobody")
HUNG_HOME = """
import os
from leader.base import clock
from leader.jobs.catch_up import launcher, stamps
from leader.model.job_status import MissedRunStatus
from tests.support.debian_host import assume_debian_cron_and_shell

assume_debian_cron_and_shell()
clock.wall_ms, launcher.cron_time_zone, launcher.CLAIM_TIMEOUT_NS = lambda: {now_ms}, lambda: "UTC", 0
stamps._has_lasting_stamp = lambda user, *_: user == "nobody" and not os.read(0, 1)
launcher.run_late_line = lambda local, *_, **__: print(local.guard.job, flush=True) or 0
runs = [
    MissedRunStatus(job, "default", {tick_ms}, "/etc/cron.d/jobs", user, "")
    for job, user in (("backup", "nobody"), ("other", "root"))
]
launcher.Launcher(lambda: runs, "/run/leader/leader.sock", print, id).launch(runs)
"""
LOCK_HOLDER = """
import os
from leader.jobs.catch_up.stamps import launcher_lock
with launcher_lock():
    if os.fork() == 0:
        print("locked", flush=True)
    os.read(0, 1)
"""


class Machine(CrontabTree):
    """Crontabs and stamps in a directory, under a virtual clock. Lines are noted instead of started."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.elapsed_s = 0.0
        self.starts: list[tuple[str, int, float]] = []
        """The job, the tick and the virtual time of each start."""
        self.child_command = "exit 0"
        """The shell command that stands in for a job's process."""
        self.children: list[int] = []
        self.progress: list[str] = []

    def launch(self, *runs: MissedRunStatus) -> tuple[list[str], str]:
        """Run the launcher with a fixed list; return the ticks of all starts so far, and its errors."""
        errors: list[str] = []
        Launcher(lambda: runs, SOCKET, errors.append, self.progress.append).launch(runs)
        return [str(tick_ms) for _, tick_ms, _ in self.starts], "\n".join(errors)

    def follow(self, list_runs: Callable[[], list[MissedRunStatus]]) -> int:
        """Run the launcher with an agent whose list changes, and return its exit code."""
        return Launcher(list_runs, SOCKET, pytest.fail, lambda _progress: None).launch(list_runs())

    def write_minutely_jobs(self, count: int) -> list[MissedRunStatus]:
        """Write lines that were due in successive minutes, and return their runs in that order."""
        minutes = range(count)
        self.write("".join(f"{m} 0 * * * {USER} leader once job{m} --catch-up 6h -- job\n" for m in minutes))
        return [replace(RUN, job=f"job{m}", tick_ms=TICK_MS + m * MINUTE_MS) for m in minutes]

    def unstarted(self, runs: list[MissedRunStatus]) -> list[MissedRunStatus]:
        """Return the runs that an agent would still list."""
        return [run for run in runs if run.job not in self.started_jobs()]

    def started_jobs(self) -> list[str]:
        """Return the names of the started jobs, in order."""
        return [job for job, _, _ in self.starts]

    def run_line(self, local: LocalJobCrontabLine, tick_ms: int, **_: bool) -> int:
        """Note a start."""
        self.starts.append((local.guard.job, tick_ms, self.elapsed_s))
        return 0

    def fork(self, run: Callable[[], int]) -> int:
        """Call `run` in this process, and return the ID of a real child."""
        run()
        self.children.append(os.posix_spawn("/bin/sh", ["sh", "-c", self.child_command], {}))
        if self.child_command.startswith("exit"):
            os.waitid(os.P_PID, self.children[-1], os.WEXITED | os.WNOWAIT)
        return self.children[-1]

    def sleep(self, seconds: float) -> None:
        """Advance the virtual clock."""
        self.elapsed_s += seconds
        assert self.elapsed_s < 200, "the launcher does not end"


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Machine]:
    """Provide a machine in UTC, an hour after the run was due."""
    found = Machine(tmp_path)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("LEADER_CRON_ROOT", str(tmp_path))
        patch.setattr(launcher, "cron_time_zone", lambda: "UTC")
        patch.setattr(launcher, "run_late_line", found.run_line)
        patch.setattr(launcher, "call_in_child", found.fork)
        patch.setattr(launcher, "time", found)
        patch.setattr(stamps, "time", found)
        patch.setattr(clock, "now_ns", lambda: int(found.elapsed_s * SECOND_NS))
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
    assert len(machine.children) == 1
    assert machine.progress == [f"starting the run of backup that was due at {clock.utc_iso(TICK_MS)}"]


@pytest.mark.parametrize(
    "changes",
    [
        *({"tick_ms": TICK_MS + offset} for offset in (1, MINUTE_MS, -DAY_MS, DAY_MS, 10**30, -(10**30))),
        *({"tick_ms": "0"}, {"job": "other"}, {"job": "../backup"}, {"election": "db"}, {"user": OTHER_USER}),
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


def test_line_that_is_not_wholly_guarded_is_reported_only_once(machine: Machine) -> None:
    """Its stamp keeps cron from mailing the same error every minute."""
    machine.write(f"0 0 * * * {USER} {GUARD} -- job; rm x\n")
    error = f"the late run of backup failed: {JOBS}:1 is not wholly under one guard, on a fixed schedule"
    assert (machine.launch(RUN), machine.launch(RUN)) == (([], error), ([], ""))


def test_invalid_run_is_refused_and_blocks_no_other(machine: Machine) -> None:
    """Its time cannot even be sorted."""
    machine.write(LINE)
    error = "backup is not started late: the agent's list is invalid"
    assert machine.launch(replace(RUN, tick_ms="0"), RUN) == ([str(TICK_MS)], error)


def test_launcher_of_a_user_ignores_the_runs_of_others(machine: Machine, monkeypatch) -> None:
    """It could not start them, and must not mail an error about them."""
    monkeypatch.setattr(os, "geteuid", lambda: NOBODY.pw_uid)
    monkeypatch.setattr(launcher, "current_user", lambda: "nobody")
    assert machine.launch(replace(RUN, user="root")) == ([], "")
    assert f"{JOBS} cannot be read" in machine.launch(replace(RUN, user="nobody"))[1]


@pytest.mark.parametrize(
    "runs", [[], [replace(RUN, obstacle="this node does not lead")]], ids=["empty", "obstacle"]
)
def test_manual_launcher_with_nothing_to_start_returns_at_once(machine: Machine, runs: list) -> None:
    """It does not even create its lock file."""
    assert (machine.follow(lambda: runs), machine.elapsed_s) == (0, 0)
    assert not stamps._directory(os.geteuid()).exists()


def test_launcher_stops_waiting_once_all_listed_runs_are_handled(machine: Machine) -> None:
    """A run whose claim was refused stays in the list."""
    machine.write(LINE)
    assert (machine.follow(lambda: [RUN]), machine.elapsed_s) == (0, launcher.START_INTERVAL_S)


@pytest.mark.parametrize(
    ("cron", "is_started_by_cron", "status", "code"),
    [
        (DEBIAN, True, 3 << 8, 3),
        (DEBIAN, True, signal.SIGKILL, 75),
        (BUSYBOX, False, 3 << 8, 3),
        (BUSYBOX, True, 3 << 8, 0),
    ],
    ids=["exit code", "signal", "BusyBox by hand", "BusyBox from cron"],
)
def test_launcher_returns_the_exit_code_of_a_long_job_unless_busybox_started_it(
    machine: Machine, monkeypatch, cron: CronDialect, is_started_by_cron, status: int, code: int
) -> None:
    """That cron would skip the launcher's line for as long as it waits."""
    monkeypatch.setattr(host, "detect_cron", lambda: cron)
    monkeypatch.setattr(launcher, "is_started_by_cron", lambda: is_started_by_cron)
    monkeypatch.setattr(launcher, "call_in_child", lambda _run: 4711)
    monkeypatch.setattr(os, "waitpid", lambda pid, flags: (0, 0) if flags & os.WNOHANG else (pid, status))
    run = replace(RUN, file=f"{SPOOL}/{USER}")
    machine.write(f"0 0 * * * {GUARD} -- job\n", run.file)
    assert machine.follow(lambda: [run]) == code
    assert machine.elapsed_s == launcher.CLAIM_TIMEOUT_NS / SECOND_NS


def test_next_run_waits_until_the_previous_one_is_claimed(machine: Machine, monkeypatch) -> None:
    """A claimed run leaves the list, here after three seconds. The jobs keep running."""
    runs = machine.write_minutely_jobs(3)
    monkeypatch.setattr(launcher, "call_in_child", lambda run: run() or 4711)
    monkeypatch.setattr(os, "waitpid", lambda pid, flags: (0 if flags & os.WNOHANG else pid, 0))
    machine.follow(lambda: runs[int(machine.elapsed_s) // 3 :])
    assert [second for _, _, second in machine.starts] == [0, 3, 6]


def test_child_exits_with_75_instead_of_returning_after_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    """It would otherwise continue its parent's loop, and start the other runs again."""
    monkeypatch.setattr(launcher, "os", SimpleNamespace(fork=lambda: 0, _exit=sys.exit))
    for run, code in ((lambda: 3, 3), (lambda: 1 // 0, 75)):
        with pytest.raises(SystemExit, match=f"^{code}$"):
            call_in_child(run)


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
    obstacle = stamps._directory(os.geteuid()).parent
    obstacle.parent.mkdir(parents=True, exist_ok=True)
    obstacle.touch()
    starts, notes = machine.launch(RUN)
    assert starts == []
    assert "no run is started late" in notes


def test_runs_start_one_per_second_in_due_order(machine: Machine) -> None:
    """The order of the agent's list does not matter."""
    runs = machine.write_minutely_jobs(5)
    assert machine.follow(lambda: machine.unstarted(runs[::-1])) == 0
    assert machine.starts == [(run.job, run.tick_ms, second) for second, run in enumerate(runs)]


def test_run_that_the_agent_withdraws_keeps_its_attempt(machine: Machine) -> None:
    """The launcher asks again before each stamp, so a lost lease uses up no further run."""
    runs = machine.write_minutely_jobs(3)
    waiting = [replace(run, obstacle="this node does not lead") for run in runs]
    machine.follow(lambda: machine.unstarted(waiting if machine.starts else runs))
    assert machine.started_jobs() == ["job0"]
    assert machine.elapsed_s == launcher.OBSTACLE_TIMEOUT_NS / SECOND_NS
    machine.follow(lambda: machine.unstarted(runs))
    assert machine.started_jobs() == ["job0", "job1", "job2"]


def test_one_launcher_starts_a_chain_of_runs_that_wait_for_each_other(machine: Machine) -> None:
    """Each run holds back the later ones for ten seconds. The chain outlasts the launcher's timeout."""
    runs = machine.write_minutely_jobs(10)

    def list_runs() -> list[MissedRunStatus]:
        is_running = bool(machine.starts) and machine.elapsed_s < machine.starts[-1][2] + 10
        return [
            replace(run, obstacle="an earlier run" if position or is_running else "")
            for position, run in enumerate(machine.unstarted(runs))
        ]

    machine.follow(list_runs)
    assert machine.starts == [(run.job, run.tick_ms, 10 * number) for number, run in enumerate(runs)]


def test_launcher_that_starts_nothing_does_not_wait(machine: Machine) -> None:
    """One run is stamped already, and the other has an obstacle."""
    first, second = machine.write_minutely_jobs(2)
    take_stamp(first.job, first.election, first.tick_ms, USER)
    machine.follow(lambda: [first, replace(second, obstacle="an earlier run")])
    assert (machine.starts, machine.elapsed_s) == ([], 0)


def test_agent_that_invents_runs_cannot_keep_the_launcher_running(machine: Machine) -> None:
    """Only a start extends the timeout."""
    machine.write(LINE)
    machine.follow(lambda: [RUN, replace(RUN, job=f"job{machine.elapsed_s}", obstacle="wait")])
    assert (len(machine.starts), machine.elapsed_s) == (1, launcher.OBSTACLE_TIMEOUT_NS / SECOND_NS)


def test_launcher_of_cron_outlasts_a_scan_that_empties_the_list(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One scan precedes the first start, and another the second. The last list stays empty."""
    monkeypatch.setattr(launcher, "is_started_by_cron", lambda: True)
    runs = machine.write_minutely_jobs(2)
    machine.follow(lambda: machine.unstarted(runs) if machine.elapsed_s in (3, 9) else [])
    assert [second for _, _, second in machine.starts] == [3, 9]
    assert machine.elapsed_s == 9 + launcher.SCAN_TIMEOUT_NS / SECOND_NS


def test_launcher_stops_when_the_agent_is_unreachable(machine: Machine) -> None:
    """It still returns the exit code of the job that it has started."""
    runs, machine.child_command = machine.write_minutely_jobs(2), "exit 3"

    def list_runs() -> list[MissedRunStatus]:
        if machine.starts:
            raise AgentUnreachable("the agent is not running")
        return runs

    assert (machine.follow(list_runs), machine.started_jobs()) == (3, ["job0"])


def test_line_that_is_removed_between_two_starts_does_not_start(machine: Machine) -> None:
    """The launcher may run for minutes, so it reads the crontab again."""
    runs = machine.write_minutely_jobs(2)

    def list_runs() -> list[MissedRunStatus]:
        machine.write_minutely_jobs(1)
        return runs

    errors: list[str] = []
    assert Launcher(list_runs, SOCKET, errors.append, lambda _progress: None).launch(runs) == 75
    assert (machine.started_jobs(), len(errors)) == (["job0"], 1)


@pytest.mark.parametrize(("claimed_after_s", "next_start_s"), [(3, 3), (60, 5)])
def test_busybox_launcher_waits_briefly_for_a_claim_but_not_for_the_job(
    machine: Machine, monkeypatch: pytest.MonkeyPatch, claimed_after_s: int, next_start_s: int
) -> None:
    """The jobs outlive the launcher."""
    monkeypatch.setattr(host, "detect_cron", lambda: BUSYBOX)
    monkeypatch.setattr(launcher, "is_started_by_cron", lambda: True)
    file = f"{SPOOL}/{USER}"
    machine.write("".join(f"0 0 * * * leader once {job} --catch-up 6h -- job\n" for job in "ab"), file)
    runs = [replace(RUN, job=job, file=file) for job in "ab"]
    machine.child_command = "exec sleep 100"
    try:
        machine.follow(lambda: runs if machine.elapsed_s < claimed_after_s else machine.unstarted(runs))
        assert [second for _, _, second in machine.starts] == [0, next_start_s]
        assert [os.waitpid(child, os.WNOHANG)[0] for child in machine.children] == [0, 0]
    finally:
        for child in machine.children:
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)


def test_second_launcher_starts_nothing_until_the_first_has_released_its_lock(machine: Machine) -> None:
    """A child of the first launcher, which stands for a long job, does not keep the lock."""
    machine.write(LINE)
    with subprocess.Popen(
        [sys.executable, "-c", LOCK_HOLDER], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0
    ) as first:
        assert first.stdin
        assert first.stdout
        assert first.stdout.readline() == b"locked\n"
        assert machine.launch(RUN) == ([], "")
        assert machine.progress == ["another launcher is starting the missed runs"]
        first.kill()
        first.wait()
        assert machine.launch(RUN) == ([str(TICK_MS)], "")


@pytest.mark.needs("root")
@pytest.mark.parametrize(
    ("own_crontab", "mode", "is_left"),
    [
        ("* * * * * leader job catch-up\n", 0o644, True),
        ("* * * * * leader job catch-up\n", 0o600, False),
        ("0 * * * * leader job catch-up\n", 0o644, False),
        ("* * * * * leader job catch-up\nbroken\n", 0o644, False),
    ],
    ids=["launcher", "unreadable line", "hourly launcher", "rejected crontab"],
)
def test_root_leaves_a_run_to_its_user_only_if_that_launcher_can_start_it(
    machine: Machine, monkeypatch: pytest.MonkeyPatch, own_crontab: str, mode: int, *, is_left: bool
) -> None:
    """Root then writes no stamp, which would stop the user's launcher."""
    monkeypatch.setattr(host, "detect_cron", lambda: DEBIAN)
    machine.write(f"0 0 * * * nobody {GUARD} -- job\n", mode=mode)
    machine.write(own_crontab, f"{SPOOL}/nobody")
    assert machine.launch(replace(RUN, user="nobody")) == ([] if is_left else [str(TICK_MS)], "")
    assert (machine.root / stamps.ROOT_DIRECTORY / "backup:default").exists() != is_left
    assert ("backup is left to the launcher in the crontab of nobody" in machine.progress) == is_left


@pytest.mark.needs("root")
@pytest.mark.parametrize(
    ("cron", "user", "is_left"),
    [(DEBIAN, "nobody", True), (DEBIAN, "root", False), (BUSYBOX, "nobody", False)],
)
def test_root_leaves_a_personal_crontab_only_to_another_users_pam_session(
    machine: Machine, monkeypatch: pytest.MonkeyPatch, cron: CronDialect, user: str, *, is_left: bool
) -> None:
    """That user can read the line with crontab(1), whatever the file's mode."""
    monkeypatch.setattr(host, "detect_cron", lambda: cron)
    machine.write(f"* * * * * leader job catch-up\n0 0 * * * {GUARD} -- job\n", f"{SPOOL}/{user}")
    run = replace(RUN, file=f"{SPOOL}/{user}", user=user)
    assert machine.launch(run) == ([] if is_left else [str(TICK_MS)], "")


@pytest.mark.needs("root")
def test_users_can_see_the_stamps_of_root_despite_its_umask(machine: Machine) -> None:
    """Otherwise a user's launcher would try a run that root's has tried."""
    previous = os.umask(0o077)
    try:
        take_stamp("backup", "default", TICK_MS, USER)
    finally:
        os.umask(previous)
    assert (machine.root / stamps.ROOT_DIRECTORY).stat().st_mode & 0o777 == 0o755


@pytest.mark.needs("root")
def test_hung_home_directory_of_one_user_blocks_no_other_run(machine: Machine) -> None:
    """The launcher runs in its own process here, in which the search for that user's stamp never ends."""
    machine.write(f"0 0 * * * nobody {GUARD} -- job\n0 0 * * * root leader once other --catch-up 6h -- job\n")
    command = [sys.executable, "-c", HUNG_HOME.format(tick_ms=TICK_MS, now_ms=TICK_MS + HOUR_MS)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout
        assert process.stdout.readline() == b"other\n"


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
    monkeypatch.setattr(stamps, "WITHDRAWAL_TIMEOUT_NS", MINUTE_NS)
    monkeypatch.setattr(stamps, "time", type("Time", (), {"sleep": lambda _s: user_stamp(machine).unlink()}))
    assert take_stamp("backup", "default", TICK_MS, "nobody")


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
