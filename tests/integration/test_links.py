"""The agent never writes through a link that another user has planted."""

import os
import stat
import sys
from collections.abc import Callable
from contextlib import closing, suppress
from itertools import count, takewhile
from pathlib import Path

import pytest

from leader.admin.demo.dev_quorum import locked
from leader.api.process_lock import ProcessLock
from leader.base.files import FileLock, check_directory_owner, open_regular_file, replace
from leader.election.store import TermStore, make_directory
from leader.errors import ConfigurationError, LeaderError, Refused
from leader.guards.fence import HighestFencingTokenFile
from leader.http_server.binding import bind_socket
from leader.node.history_file import LeadershipHistoryFile
from leader.node.pause import NodePause, PauseStore
from tests.support.lone import standalone_node
from tests.support.node import Settings

NOBODY = 65_534
PRECIOUS = "root's own\n"
AS_ROOT = pytest.mark.needs("root")


@pytest.fixture
def target(tmp_path: Path) -> Path:
    """Provide a file that must not change."""
    file = tmp_path / "target"
    file.write_text(PRECIOUS)
    file.chmod(0o600)
    return file


@pytest.fixture
def place(tmp_path: Path) -> Path:
    """Provide the directory in which links are planted."""
    directory = tmp_path / "place"
    directory.mkdir()
    return directory


def is_untouched(target: Path) -> bool:
    """Return whether the file has its original content and mode."""
    return target.read_text() == PRECIOUS and stat.S_IMODE(target.stat().st_mode) == 0o600


WRITERS: dict[str, Callable[[Path], object]] = {
    "terms.new": lambda place: TermStore(place, "c").save("e", 7),
    "pause.new": lambda place: PauseStore(place).save(NodePause("r", "me", 0, None)),
    "holders.new": lambda place: replace(place / "holders.json", "{}", durably=False),
    "history.new": lambda place: replace(place / "history.jsonl", "", durably=True),
    ".new": lambda place: bind_socket(place / "s").close(),
}


@pytest.mark.parametrize("name", WRITERS)
@pytest.mark.parametrize("kind", ["link", "hard link"])
def test_link_at_a_temporary_path_is_removed_not_followed(
    place: Path, target: Path, name: str, kind: str
) -> None:
    """The write succeeds with a newly created file."""
    planted = place / name
    planted.symlink_to(target) if kind == "link" else planted.hardlink_to(target)
    WRITERS[name](place)
    assert is_untouched(target)
    assert not planted.exists()


@pytest.mark.parametrize("kind", ["link", "hard link", "pipe"])
def test_lock_file_refuses_links_and_pipes(place: Path, target: Path, kind: str) -> None:
    """Otherwise the process ID would overwrite the link's target."""
    planted = place / "lock"
    if kind == "pipe":
        os.mkfifo(planted)
    else:
        planted.symlink_to(target) if kind == "link" else planted.hardlink_to(target)
    with pytest.raises(Refused, match=r"the lock .*/lock cannot be opened"):
        FileLock(place)
    assert is_untouched(target)


def test_history_is_not_appended_through_a_symlink(place: Path, target: Path) -> None:
    """The entry is lost, and no error is raised."""
    (place / "history.jsonl").symlink_to(target)
    history_file = LeadershipHistoryFile(place)
    history_file.add({"line": "leadership"})
    history_file.close()
    assert is_untouched(target)


@AS_ROOT
def test_fence_does_not_follow_another_users_symlink(place: Path, target: Path) -> None:
    """That user could choose which file is created or read. The user's own symlink is followed."""
    planted = place / "term"
    planted.symlink_to(place / "elsewhere")
    os.lchown(planted, NOBODY, NOBODY)
    with pytest.raises(Refused, match="is a symlink owned by another user"):
        HighestFencingTokenFile(str(planted))
    assert not (place / "elsewhere").exists()
    os.lchown(planted, 0, 0)
    HighestFencingTokenFile(str(planted)).admit(7)
    assert (place / "elsewhere").read_text() == "7\n"
    assert is_untouched(target)


def plant_link(path: Path, target: Path) -> None:
    """Replace whatever is at `path` with another user's symlink."""
    if os.path.lexists(path):
        path.rename(path.with_name("moved"))
    path.symlink_to(target)
    os.lchown(path, NOBODY, NOBODY)


@AS_ROOT
@pytest.mark.parametrize("planted", ["jobs/term", "jobs"])
def test_fence_is_not_redirected_by_a_link_planted_at_any_moment(tmp_path: Path, planted: str) -> None:
    """Each round swaps the file or its directory just before another of the fence's system calls."""

    def swap_before_call(number: int) -> bool:
        place, private, calls = tmp_path / f"place{number}", tmp_path / f"private{number}", count()
        (place / "jobs").mkdir(parents=True)
        private.mkdir()

        def on_event(_frame: object, event: str, function: object) -> None:
            if event == "c_call" and function.__module__ in ("posix", "fcntl") and next(calls) == number:
                plant_link(place / planted, private / Path(planted).relative_to("jobs"))

        sys.setprofile(on_event)
        try:
            with suppress(Refused), closing(HighestFencingTokenFile(str(place / "jobs/term"))) as file:
                file.admit(5)
        finally:
            sys.setprofile(None)
        assert not list(private.iterdir()), f"redirected at call {number}"
        return next(calls) > number

    assert len(list(takewhile(swap_before_call, count()))) > 10


@AS_ROOT
def test_fence_refuses_another_users_symlink_behind_its_own(place: Path) -> None:
    """Every link of a chain is checked."""
    (place / "term").symlink_to("second")
    plant_link(place / "second", place / "elsewhere")
    with pytest.raises(Refused, match="second is a symlink owned by another user"):
        HighestFencingTokenFile(str(place / "term"))
    assert not (place / "elsewhere").exists()


@AS_ROOT
def test_fence_follows_another_users_symlink_to_that_users_directory(place: Path) -> None:
    """A deploy's `current` is such a link, and its owner can write there anyway."""
    (place / "release").mkdir()
    os.chown(place / "release", NOBODY, NOBODY)
    plant_link(place / "current", Path("release"))
    with closing(HighestFencingTokenFile(str(place / "current/term"))) as file:
        file.admit(7)
    assert (place / "release/term").read_text() == "7\n"


def test_fence_refuses_a_symlink_loop(place: Path) -> None:
    """The error is the kernel's."""
    (place / "term").symlink_to("term")
    with pytest.raises(Refused, match="Too many levels of symbolic links"):
        HighestFencingTokenFile(str(place / "term"))


def test_lock_files_are_private(place: Path) -> None:
    """Any user who can open a lock file can hold the lock."""
    umask = os.umask(0)
    try:
        FileLock(place).release()
        ProcessLock(place / "process")
        HighestFencingTokenFile(str(place / "term")).close()
        _use_dev(place / "dev")
    finally:
        os.umask(umask)
    assert [stat.S_IMODE(path.stat().st_mode) for path in place.rglob("*") if path.is_file()] == [0o600] * 4


def test_existing_regular_file_can_be_reopened(place: Path) -> None:
    """Only links are refused."""
    for _ in range(2):
        os.close(open_regular_file(place / "file", os.O_RDWR | os.O_CREAT))


@AS_ROOT
@pytest.mark.parametrize(
    ("spoil", "words"),
    [
        (lambda place: os.chown(place, NOBODY, NOBODY), "belongs to another user"),
        (lambda place: place.chmod(0o777), "everybody may write to"),
        (lambda place: place.chmod(0o1777), "everybody may write to"),
    ],
    ids=["another user's", "everybody's", "everybody's, sticky"],
)
def test_state_directory_controlled_by_other_users_exits_78(
    spoil: Callable[[Path], None], words: str
) -> None:
    """They could plant a holders file that makes this agent lead."""
    with standalone_node(Settings(["redis://10.0.0.1:6379"])) as node:
        node.state.mkdir()
        spoil(node.state)
        ended = node.run_agent()
    assert ended.code == ConfigurationError.exit_code
    assert words in ended.stderr
    assert "Traceback" not in ended.stderr


@AS_ROOT
def test_directory_that_is_another_users_symlink_is_refused(place: Path) -> None:
    """This can happen to `/tmp/leader-dev-0`, which `leader agent --dev` uses."""
    planted = place / "dev"
    planted.symlink_to(place)
    os.lchown(planted, NOBODY, NOBODY)
    for use in (check_directory_owner, lambda path: make_directory(path, 0o755), _use_dev):
        with pytest.raises(LeaderError, match="another user"):
            use(planted)


def _use_dev(directory: Path) -> None:
    with locked(directory):
        pass


@pytest.mark.parametrize("mode", [0o666, 0o660, 0o600])
def test_socket_is_created_with_its_final_mode(place: Path, mode: int) -> None:
    """A later chmod by path could follow a link."""
    bind_socket(place / "s", mode).close()
    assert stat.S_IMODE((place / "s").stat().st_mode) == mode
