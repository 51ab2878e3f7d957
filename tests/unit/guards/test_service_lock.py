"""`ServiceLock` on real directories. Its locks belong to open files, so one process can play each copy."""

import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from leader.errors import Refused
from leader.guards import service_lock
from leader.guards.service_lock import PUBLIC_LOCK_TIMEOUT_NS, ServiceLock
from tests.support.processes import running
from tests.unit.guards.descriptors import open_files

MakeLock = Callable[..., ServiceLock]


@pytest.fixture
def make_lock(path: Path) -> Iterator[MakeLock]:
    """Return a factory of locks. `private` is empty for a copy that the agent has not registered."""
    (path.parent / "private").mkdir()
    locks = []

    def make(election="default", name="worker", *, private="private", socket=path) -> ServiceLock:
        locks.append(ServiceLock(str(socket), election, name))
        if private:
            locks[-1].set_private_directory(private)
        return locks[-1]

    yield make
    for lock in locks:
        lock.release()


@pytest.fixture
def advance(monkeypatch: pytest.MonkeyPatch) -> Callable[[int], None]:
    """Return a function that advances the lock's clock."""
    steps = [10**15]
    monkeypatch.setattr(service_lock, "now_ns", lambda: sum(steps))
    return steps.append


@pytest.mark.parametrize("private", ["private", "", "not-mounted"])
def test_lock_admits_one_copy_of_each_service(make_lock: MakeLock, private: str) -> None:
    """A failed attempt leaves nothing behind that would block a third copy."""
    first, second, third = (make_lock(private=private) for _ in range(3))
    assert first.try_acquire()
    assert not second.try_acquire()
    assert make_lock(name="mailer", private=private).try_acquire()
    assert make_lock(election="other", private=private).try_acquire()
    first.release()
    assert third.try_acquire()


def test_lock_is_shared_with_a_copy_that_names_the_socket_by_a_link(make_lock: MakeLock, path: Path) -> None:
    """The link is in another directory."""
    link = path.parent / "elsewhere" / "link.sock"
    link.parent.mkdir()
    link.symlink_to(path)
    assert make_lock().try_acquire()
    assert not make_lock(socket=link).try_acquire()


def test_public_lock_alone_delays_a_start_only_until_the_timeout(make_lock: MakeLock, advance) -> None:
    """Any user can hold it."""
    stranger, service = make_lock(private=""), make_lock()
    assert stranger.try_acquire()
    assert not service.try_acquire()
    advance(PUBLIC_LOCK_TIMEOUT_NS - 1)
    assert not service.try_acquire()
    advance(1)
    assert service.try_acquire()
    assert not make_lock().try_acquire()


def test_copy_that_started_unregistered_keeps_excluding_others(make_lock: MakeLock, advance) -> None:
    """It extends its lock to the private directory once the agent has registered it."""
    old, new = make_lock(private=""), make_lock()
    assert old.try_acquire()
    assert not new.try_acquire()
    old.set_private_directory("private")
    advance(PUBLIC_LOCK_TIMEOUT_NS)
    assert not new.try_acquire()


def test_timeout_starts_when_the_private_lock_is_free(make_lock: MakeLock, advance) -> None:
    """A command that started unregistered has only the public lock, and may outlive its `leader run`."""
    command, leader_run, new = make_lock(private=""), make_lock(), make_lock()
    assert command.try_acquire()
    assert not leader_run.try_acquire()
    advance(PUBLIC_LOCK_TIMEOUT_NS)
    assert leader_run.try_acquire()
    assert not new.try_acquire()
    advance(PUBLIC_LOCK_TIMEOUT_NS)
    leader_run.release()
    assert not new.try_acquire()


def test_timeout_starts_again_for_each_start(make_lock: MakeLock, advance) -> None:
    """Another copy may have started unregistered since the last one."""
    other, service = make_lock(private=""), make_lock()
    for _ in range(2):
        assert other.try_acquire()
        assert not service.try_acquire()
        other.release()
        assert service.try_acquire()
        service.release()
        advance(PUBLIC_LOCK_TIMEOUT_NS)


def test_registering_again_opens_no_further_descriptor(make_lock: MakeLock, path: Path) -> None:
    """A service registers at each change of its state."""
    lock = make_lock()
    assert lock.try_acquire()
    before = open_files(path.parent.resolve())
    lock.set_private_directory("private")
    assert open_files(path.parent.resolve()) == before


def test_command_keeps_the_lock_after_leader_run_has_released_it(make_lock: MakeLock) -> None:
    """It may have survived both supervisors."""
    lock = make_lock()
    assert lock.try_acquire()
    with running(["cat"], stdin=subprocess.PIPE, close_fds=False):
        lock.release()
        assert not make_lock().try_acquire()
    assert make_lock().try_acquire()


def test_private_directory_suffices_if_that_of_the_socket_is_unreadable(
    make_lock: MakeLock, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Mode 0711 has that effect, except on root. Without either directory, the service is refused."""
    open_file = os.open

    def open_unless_public(name, *arguments):
        if name == str(path.parent):
            raise PermissionError
        return open_file(name, *arguments)

    with monkeypatch.context() as patch:
        patch.setattr(os, "open", open_unless_public)
        assert make_lock().try_acquire()
        assert not make_lock().try_acquire()
        with pytest.raises(Refused, match="let this user read that directory"):
            make_lock(private="").try_acquire()
