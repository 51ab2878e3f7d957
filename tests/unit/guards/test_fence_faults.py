"""`leader fence` in the test's process: syncs, races, failing system calls, and what it leaves open.

`test_fence.py` runs it as a program.
"""

import errno
import fcntl
import os
import signal
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from leader.errors import Refused
from leader.guards import fence
from leader.guards.fence import MAX_TERM, MAX_TERM_LENGTH, HighestFencingTokenFile, parse_term
from leader.guards.safe_path import SafePathResolver, UntrustedLinkError
from tests.unit.guards.descriptors import open_files


class ModuleCopy:
    """A module whose functions a test can replace for `fence` alone."""

    def __init__(self, module) -> None:
        vars(self).update(vars(module))


@pytest.fixture
def system(monkeypatch: pytest.MonkeyPatch) -> ModuleCopy:
    """Return the module `os` of `fence`."""
    monkeypatch.setattr(fence, "os", ModuleCopy(os))
    return fence.os


@pytest.fixture
def locks(monkeypatch: pytest.MonkeyPatch) -> ModuleCopy:
    """Return the module `fcntl` of `fence`."""
    monkeypatch.setattr(fence, "fcntl", ModuleCopy(fcntl))
    return fence.fcntl


@pytest.fixture
def file(tmp_path: Path) -> Iterator[Path]:
    """Provide a file with term 41, and check that no descriptor is left open in its directory."""
    file = tmp_path.resolve() / "term"
    file.write_text("41\n")
    yield file
    assert open_files(file.parent) == []


def failing(number: int) -> Callable:
    """Return a function that fails with this `errno`."""

    def fail(*_, **__):
        raise OSError(number, os.strerror(number))

    return fail


def locked(file: Path | str, timeout_ms: int | None = 0) -> closing[HighestFencingTokenFile]:
    """Lock the file for a block."""
    return closing(HighestFencingTokenFile(str(file), timeout_ms))


def is_locked(file: Path) -> bool:
    """Return whether another command would have to wait."""
    try:
        with locked(file):
            return False
    except Refused as error:
        return "another command has locked" in str(error)


def test_largest_term_is_valid_unless_its_text_could_have_been_cut_off() -> None:
    """Only so many bytes of the file are read."""
    assert parse_term(str(MAX_TERM).zfill(MAX_TERM_LENGTH - 1)) == MAX_TERM
    for text in (str(MAX_TERM + 1), "1".zfill(MAX_TERM_LENGTH)):
        with pytest.raises(ValueError, match="is not a valid term"):
            parse_term(text)


# Writing.


@pytest.mark.parametrize(("term", "syncs"), [(41, []), (42, [(".term.fence-new", "41\n")])])
def test_term_is_synced_before_it_replaces_the_old_one_and_before_the_start(
    file, system, term, syncs
) -> None:
    """The writer of an equal term may have been killed before its sync. The file stays locked throughout."""
    seen = []
    system.fsync = lambda number: seen.append(
        (Path(f"/proc/self/fd/{number}").readlink().name, file.read_text())
    )
    with locked(file) as token_file:
        token_file.admit(term)
        assert (is_locked(file), token_file.read_term()) == (True, term)
    assert seen == [*syncs, ("term", f"{term}\n"), (file.parent.name, f"{term}\n")]


@pytest.mark.parametrize(
    ("call", "replacement", "error", "message"),
    [
        ("write", lambda *_: 1, Refused, "No space left on device; free some disk space"),
        ("fsync", failing(errno.EIO), Refused, "Input/output error; run this as a user that may write it"),
        ("rename", failing(errno.ENOMEM), OSError, "Cannot allocate memory"),
    ],
)
def test_failed_write_keeps_the_old_term_and_leaves_no_file(file, system, call, replacement, error, message):
    """A lack of resources is no refusal, so it gets another exit code."""
    setattr(system, call, replacement)
    with locked(file) as token_file, pytest.raises(error, match=message):
        token_file.admit(42)
    assert (file.read_text(), list(file.parent.iterdir())) == ("41\n", [file])


def test_group_and_mode_are_copied_although_the_owner_cannot_be(file, system) -> None:
    """Only root may give a file away."""
    changes = []

    def chown(_descriptor: int, user: int, group: int) -> None:
        changes.append((user, group))
        raise PermissionError

    file.chmod(0o660)
    system.fchown, before = chown, file.stat()
    with locked(file) as token_file:
        token_file.admit(42)
    assert (changes, file.stat().st_mode) == ([(-1, before.st_gid), (before.st_uid, -1)], before.st_mode)


# Opening and locking.


@pytest.mark.parametrize(
    ("number", "error", "message"),
    [
        (errno.EACCES, Refused, "cannot be opened: Permission denied"),
        (errno.EMFILE, OSError, "Too many open files"),
        (errno.ETIMEDOUT, Refused, "did not end within"),  # the alarm of --timeout raises the same class
    ],
)
def test_failure_to_open_the_file_is_a_refusal_unless_resources_are_short(
    file, system, number, error, message
):
    """The directory is closed again."""
    system.open = failing(number)
    with pytest.raises(error, match=message):
        locked(file)


def test_named_pipe_is_refused(file: Path) -> None:
    """Opening it does not block."""
    os.mkfifo(pipe := file.with_name("pipe"))
    with pytest.raises(Refused, match="is not a regular file"):
        locked(pipe)


def test_untrusted_link_is_refused(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`test_safe_path.py` says which links those are."""

    def refuse(*_):
        raise UntrustedLinkError("current", 2000)

    monkeypatch.setattr(SafePathResolver, "open_parent", refuse)
    with pytest.raises(Refused, match=r"current is a symlink owned by another user .*: name the file itself"):
        locked(file)


@pytest.mark.parametrize(("change", "term"), [("replaced", 42), ("deleted", 0), ("redirected", 42)])
def test_file_that_changes_during_the_wait_for_its_lock_is_opened_again(file, locks, change, term) -> None:
    """A lock on a file that is no longer at the path excludes nobody."""
    link, new = file.with_name("link"), file.with_name("new")
    link.symlink_to(file)
    new.write_text("42\n")

    def wait_for_lock(*_) -> None:
        locks.flock = fcntl.flock
        if change == "replaced":
            new.rename(file)
        elif change == "deleted":
            file.unlink()
        else:
            link.unlink()
            link.symlink_to(new)

    locks.flock = wait_for_lock
    with locked(link) as token_file:
        assert (token_file.read_term(), is_locked(link)) == (term, True)


@pytest.fixture
def ignored_alarm() -> Iterator[None]:
    """Ignore SIGALRM, as a caller might, and restore the test's own timeout afterwards."""
    timer = signal.setitimer(signal.ITIMER_REAL, 0)
    handler = signal.signal(signal.SIGALRM, signal.SIG_IGN)
    yield
    signal.setitimer(signal.ITIMER_REAL, *timer)
    signal.signal(signal.SIGALRM, handler)


@pytest.mark.usefixtures("ignored_alarm")
@pytest.mark.parametrize(("timeout_ms", "waits"), [(None, True), (0, False), (10**30, True)])
def test_only_a_timeout_sets_an_alarm_and_none_is_left_for_the_command(
    file, locks, timeout_ms, waits
) -> None:
    """A timeout of 0 tries once instead."""
    seen = []
    locks.flock = lambda _, flags: seen.append(
        (not flags & fcntl.LOCK_NB, any(signal.getitimer(signal.ITIMER_REAL)))
    )
    with locked(file, timeout_ms):
        assert seen == [(waits, bool(timeout_ms))]
        assert (signal.getitimer(signal.ITIMER_REAL), signal.getsignal(signal.SIGALRM)) == (
            (0, 0),
            signal.SIG_IGN,
        )


@pytest.mark.usefixtures("ignored_alarm")
def test_alarm_during_the_wait_is_a_refusal_that_names_the_timeout(file, locks) -> None:
    """The file is closed again."""
    locks.flock = lambda *_: signal.raise_signal(signal.SIGALRM)
    with pytest.raises(Refused, match=f"has locked {file} and did not end within 1h"):
        locked(file, 3_600_000)


# Passing the lock on.


@pytest.mark.parametrize("has_low_limit", [False, True])
def test_lock_survives_an_exec_on_a_high_descriptor_if_the_limit_allows(file, locks, has_low_limit) -> None:
    """A script's `exec 3<input` would otherwise close it."""
    if has_low_limit:
        locks.fcntl = failing(errno.EINVAL)
    with locked(file) as token_file:
        before = token_file.descriptor
        token_file.make_inheritable()
        assert (os.get_inheritable(token_file.descriptor), is_locked(file)) == (True, True)
        assert token_file.descriptor == before if has_low_limit else token_file.descriptor >= 64


def test_no_lock_holder_is_started_without_pidfd(file, system, monkeypatch) -> None:
    """The command's own descriptor must do."""
    forks = []
    system.fork = lambda: forks.append(1)
    monkeypatch.setattr(fence, "pidfd_open", failing(errno.ENOSYS))
    with locked(file) as token_file:
        fence.start_lock_holder(token_file)
    assert forks == []


@pytest.mark.parametrize("lack", ["descriptors", "processes"])
def test_lack_of_resources_for_the_lock_holder_is_an_error(file, system, monkeypatch, lack) -> None:
    """The first child exits with 1 if it cannot fork the holder."""
    pidfd_open = failing(errno.EMFILE) if lack == "descriptors" else lambda _: os.open(file, os.O_RDONLY)
    monkeypatch.setattr(fence, "pidfd_open", pidfd_open)
    system.fork, system.waitpid = lambda: 5_000_000, lambda pid, _: (pid, 1 << 8)
    with (
        locked(file) as token_file,
        pytest.raises(OSError, match=r"Too many open files|temporarily unavailable"),
    ):
        fence.start_lock_holder(token_file)
