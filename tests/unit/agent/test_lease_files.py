"""Lease files: what their names say, when they get them, and that they are gone in time (rule R4)."""

import os
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from leader import clock
from leader.agent.lease_files import (
    LeaseDeadline,
    LeaseFileWriter,
    clocks_agree,
    lease_directory,
    process_marker,
)
from leader.errors import ConfigurationError
from leader.protocol.events import NS_PER_MS
from tests.support.processes import running

LEASE_NS = 10_000 * NS_PER_MS
SOON_NS = 9_000 * NS_PER_MS


class Desk:
    """The lease files of one agent, and what they say."""

    def __init__(self, directory: Path, *, open_to_all: bool = True) -> None:
        self.socket = directory / "leader.sock"
        self.directory = lease_directory(self.socket)
        self.leases = LeaseFileWriter(self.socket, "web-1", LEASE_NS, open_to_all=open_to_all)
        self.began = clock.now_ns()

    def show(self, later_ms: int = 0, *, term: int = 7, election: str = "default") -> None:
        """Show a deadline so much later than the first one."""
        self.leases.publish({election: LeaseDeadline(term, self.began + SOON_NS + later_ms * NS_PER_MS)})

    def words(self, election: str = "default") -> list[str]:
        """What the name of an election's file says; nothing if there is none, or an empty one."""
        names = [file.name for file in self.directory.glob(f"{election}:*") if file.stat().st_size]
        assert len(names) < 2
        return names[0].split(":") if names else []

    def until(self) -> int:
        """The deadline that is shown, in hundredths of a second after the first one."""
        return int(self.words()[4]) - (self.began + SOON_NS) // 10_000_000 + 1


def test_a_name_says_who_leads_what_and_for_how_long(tmp_path: Path) -> None:
    """In a directory that everybody may read, whatever the umask."""
    before = os.umask(0o077)
    try:
        desk = Desk(tmp_path)
        desk.show()
    finally:
        os.umask(before)
    election, term, node, since, until, thread, sign = desk.words()
    assert (election, term, node) == ("default", "7", "web-1")
    assert 0 <= clock.now_ns() // 10_000_000 - int(since) < 1000
    assert int(until) == (desk.began + SOON_NS - 10 * NS_PER_MS) // 10_000_000
    assert f"{thread}:{sign}" == process_marker()
    assert desk.directory.stat().st_mode & 0o777 == 0o755


def test_each_process_has_a_thread_that_is_called_as_no_other() -> None:
    """The kernel tells its name as long as the process lives."""
    code = "from leader.agent.lease_files import process_marker; print(process_marker(), flush=True); input()"
    signs = set()
    for _ in range(2):
        with running([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            assert process.stdout
            thread, sign = process.stdout.readline().strip().split(":")
            name = Path(f"/proc/{thread}/comm")
            assert name.read_text() == f"{sign}\n"
            process.kill()
            os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
            assert not name.exists()
        signs.add(sign)
    assert len(signs) == 2


def test_a_process_that_gets_no_thread_has_no_files(monkeypatch: pytest.MonkeyPatch) -> None:
    """The agent starts all the same, and is asked."""

    def start(_thread: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    process_marker.cache_clear()
    monkeypatch.setattr(threading.Thread, "start", start)
    assert not process_marker()
    process_marker.cache_clear()


@pytest.mark.needs("root", "unshare")
@pytest.mark.parametrize(("shift", "has_files"), [("0", True), ("1", False), ("-1", False)])
def test_an_agent_whose_boot_clock_is_shifted_has_no_files(shift: str, *, has_files: bool) -> None:
    """In a time namespace: its deadlines mean another moment to those outside."""
    code = "from leader.agent.lease_files import process_marker; print(process_marker())"
    command = ["unshare", "--time", "--boottime", shift, "--fork", sys.executable, "-c", code]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True)
    assert bool(done.stdout.strip()) is has_files


def test_a_deadline_that_hardly_moved_is_not_written(tmp_path: Path) -> None:
    """Each instance's vote moves it a little: one file for each renewal is enough."""
    desk = Desk(tmp_path)
    desk.show()
    desk.show(999)
    assert desk.until() == 0
    desk.show(1000)
    assert desk.until() == 100


def test_an_earlier_deadline_is_written_at_once(tmp_path: Path) -> None:
    """Two names turned out to be one server: what was told is too much."""
    desk = Desk(tmp_path)
    desk.show()
    desk.show(-20)
    assert desk.until() == -2


def test_another_term_is_written_at_once(tmp_path: Path) -> None:
    """A new leadership has a file of its own."""
    desk = Desk(tmp_path)
    desk.show(term=7)
    desk.show(term=8)
    assert desk.words()[1] == "8"


def test_what_is_withdrawn_or_not_led_has_no_file(tmp_path: Path) -> None:
    """Of that election alone; and it may come back."""
    desk = Desk(tmp_path)
    desk.show()
    desk.show(election="reports")
    desk.leases.withdraw("default")
    desk.leases.withdraw("default")
    assert not desk.words()
    assert desk.words("reports")
    desk.leases.publish({"reports": None, "default": None})
    assert not desk.words("reports")
    desk.show()
    assert desk.words()


def test_what_another_process_left_is_removed_at_the_start(tmp_path: Path) -> None:
    """Also of elections that are no longer configured, and what was emptied."""
    desk = Desk(tmp_path)
    desk.show()
    (desk.directory / "gone:7").write_text("\n")
    (desk.directory / "reports:7").touch()
    again = Desk(tmp_path)
    assert not list(again.directory.iterdir())
    again.show()
    assert again.words()


def test_two_agents_in_one_directory_do_not_meet(tmp_path: Path) -> None:
    """Each has files beside its own socket, and removes no other's."""
    desk = Desk(tmp_path)
    desk.show()
    other = LeaseFileWriter(tmp_path / "b.sock", "web-2", LEASE_NS)
    other.publish({"default": LeaseDeadline(9, desk.began + SOON_NS)})
    other.close()
    assert desk.words()[2] == "web-1"


def test_a_socket_that_is_closed_to_others_has_no_files(tmp_path: Path) -> None:
    """Whom it is closed to would be told here; what an agent with another mode left is removed."""
    Desk(tmp_path).show()
    desk = Desk(tmp_path, open_to_all=False)
    desk.show()
    assert not desk.words()
    assert not Desk(tmp_path / "empty", open_to_all=False).directory.exists()


@pytest.mark.parametrize("shown", ["0.00 1.00", "99999999.00 1.00", "", "soon"])
def test_a_clock_that_shells_see_otherwise_gets_no_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, shown: str
) -> None:
    """A container's own uptime: what a shell would compare the deadline with means nothing."""
    desk = Desk(tmp_path)
    desk.show()
    assert clocks_agree()
    uptime = tmp_path / "uptime"
    uptime.write_text(shown)
    real = os.open
    monkeypatch.setattr(
        os, "open", lambda path, *rest: real(uptime if path == "/proc/uptime" else path, *rest)
    )
    assert not clocks_agree()
    desk.show(5000)
    assert not desk.words()


@pytest.mark.parametrize(("ahead_ms", "agrees"), [(-60, False), (-5, True), (5, True), (60, False)])
def test_clocks_agree_within_two_steps(
    monkeypatch: pytest.MonkeyPatch, ahead_ms: int, *, agrees: bool
) -> None:
    """The step of what a shell reads, and as much for reading it."""
    monkeypatch.setattr(clock, "now_ns", lambda: 5_000_000_000)
    monkeypatch.setattr(clock, "uptime_ns", lambda: 5_000_000_000 + ahead_ms * NS_PER_MS)
    assert clocks_agree() is agrees


def test_what_a_shell_reads_is_the_boot_clock() -> None:
    """In steps of 10 ms."""
    before = clock.now_ns()
    assert before - 10 * NS_PER_MS <= clock.uptime_ns() <= clock.now_ns()


def failing(name: str, when: Callable[[str], bool]) -> Callable[..., object]:
    """That function of `os`, which fails for some paths as on a disk that was made read-only."""
    real = getattr(os, name)

    def fails(path: "str | Path", *arguments: object, **options: object) -> object:
        if when(str(path)):
            raise OSError(30, "Read-only file system")
        return real(path, *arguments, **options)

    return fails


def test_a_file_that_cannot_be_removed_is_emptied(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The directory is closed to the agent, and the file is not."""
    desk = Desk(tmp_path)
    desk.show()
    monkeypatch.setattr(os, "unlink", failing("unlink", lambda path: "default" in path))
    desk.leases.withdraw("default")
    (file,) = desk.directory.iterdir()
    assert file.stat().st_size == 0
    desk.show(term=8)
    assert desk.words()[1] == "8"


def test_a_file_that_can_be_neither_is_an_error_until_it_can(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whoever asked for it must not go on as if it were gone."""
    desk = Desk(tmp_path)
    desk.show()
    with monkeypatch.context() as broken:
        for name in ("unlink", "open"):
            broken.setattr(os, name, failing(name, lambda path: "default" in path))
        for _ in range(2):
            with pytest.raises(OSError, match="Read-only"):
                desk.leases.withdraw("default")
        desk.leases.publish({"default": None})
    assert desk.words()
    desk.leases.withdraw("default")
    assert not desk.words()


def test_a_file_that_is_not_there_keeps_nobody_from_releasing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Where nothing can be removed, there may be nothing to remove."""
    desk = Desk(tmp_path)
    desk.show()
    shutil.rmtree(desk.directory)
    monkeypatch.setattr(os, "unlink", failing("unlink", lambda path: "default" in path))
    desk.leases.withdraw("default")


def test_files_that_cannot_be_renamed_are_told_once_and_say_what_they_said(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """`is-leader` goes the longer way then; what stands there is still true."""
    desk = Desk(tmp_path)
    desk.show()
    with monkeypatch.context() as broken:
        broken.setattr(os, "rename", failing("rename", lambda _: True))
        desk.show(2000)
        desk.show(4000)
    assert desk.until() == 0
    desk.show(4000)
    assert desk.until() == 400
    (told,) = caplog.messages
    assert "cannot be updated (Read-only file system), so `leader is-leader` takes longer" in told


def test_an_earlier_deadline_that_cannot_be_told_leaves_no_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What stands there would be too much."""
    desk = Desk(tmp_path)
    desk.show()
    monkeypatch.setattr(os, "rename", failing("rename", lambda _: True))
    desk.show(-20)
    assert not desk.words()


def test_a_file_that_somebody_has_removed_is_made_anew(tmp_path: Path) -> None:
    """What cleans up runtime directories does so."""
    desk = Desk(tmp_path)
    desk.show()
    for file in desk.directory.iterdir():
        file.unlink()
    desk.show(2000)
    assert desk.until() == 200


def test_a_directory_that_somebody_has_removed_is_made_anew(tmp_path: Path) -> None:
    """An empty one looks forgotten to what cleans up, on a node that has not led for long."""
    desk = Desk(tmp_path)
    shutil.rmtree(desk.directory)
    before = os.umask(0o077)
    try:
        desk.show()
    finally:
        os.umask(before)
    assert desk.words()
    assert desk.directory.stat().st_mode & 0o777 == 0o755


def test_what_vanishes_while_the_directory_is_emptied_stops_no_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Somebody else cleans up, too."""
    with monkeypatch.context() as meanwhile:
        meanwhile.setattr(Path, "iterdir", lambda place: iter([place / "gone"]))
        desk = Desk(tmp_path)
    desk.show()
    assert desk.words()


def test_a_file_that_was_filled_though_an_error_came_is_withdrawn(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """File systems of a network tell at the end that they are full: until then it is a yes."""
    desk = Desk(tmp_path)
    write = Path.write_bytes
    with monkeypatch.context() as broken:
        broken.setattr(
            Path, "write_bytes", lambda path, text: write(path, text) and failing("close", bool)(path)
        )
        desk.show()
    assert desk.words()
    desk.leases.withdraw("default")
    assert not desk.words()


def test_a_file_that_cannot_be_filled_is_no_yes_until_it_can(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A full disk."""
    desk = Desk(tmp_path)
    with monkeypatch.context() as broken:
        broken.setattr(Path, "write_bytes", lambda path, _: path.touch() or failing("open", bool)(path))
        desk.show()
    assert list(desk.directory.iterdir())
    assert not desk.words()
    desk.show()
    assert desk.words()


@pytest.mark.needs("root")
def test_a_directory_that_another_user_made_stops_the_start(tmp_path: Path) -> None:
    """Who owns it could say that this node leads."""
    directory = lease_directory(tmp_path / "leader.sock")
    directory.mkdir()
    os.chown(directory, 65534, 65534)
    with pytest.raises(ConfigurationError, match="belongs to another user"):
        Desk(tmp_path)


def test_a_place_where_no_directory_can_be_made_stops_nothing(tmp_path: Path) -> None:
    """The files only save time."""
    lease_directory(tmp_path / "leader.sock").write_text("")
    desk = Desk(tmp_path)
    desk.show()
    desk.leases.close()


def test_nothing_is_left_behind_at_a_clean_end(tmp_path: Path) -> None:
    """Neither files nor their directory."""
    desk = Desk(tmp_path)
    desk.show()
    desk.leases.close()
    assert not list(tmp_path.iterdir())
