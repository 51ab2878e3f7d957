"""The directories of `leader cron`."""

import os

import pytest

from leader.base.files import FileLock
from leader.errors import AgentAlreadyRunningError, ConfigurationError
from leader.jobs.scheduler import directories
from leader.jobs.scheduler.directories import (
    choose_runtime_paths,
    choose_state_directory,
    lock_runtime_directory,
)


@pytest.fixture
def paths(directory, monkeypatch):
    """Provide a runtime directory that does not exist yet, and a /tmp beside it."""
    monkeypatch.setattr(directories, "TEMPORARY_DIRECTORY", directory / "tmp")
    return choose_runtime_paths({"LEADER_RUNTIME_DIR": str(directory / "run")})


def test_ordinary_user_without_a_runtime_directory_is_told_to_set_one(monkeypatch):
    """Commands under `docker exec` need the variable too."""
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    with pytest.raises(ConfigurationError, match="ENV LEADER_RUNTIME_DIR="):
        choose_runtime_paths({})


@pytest.mark.parametrize("mode", [0o775, 0o1777])
def test_runtime_directory_that_others_can_write_is_refused(paths, mode):
    """Nothing is written there."""
    paths.directory.mkdir()
    paths.directory.chmod(mode)
    with pytest.raises(ConfigurationError, match="LEADER_RUNTIME_DIR"):
        lock_runtime_directory(paths)
    assert list(paths.directory.iterdir()) == []


def test_directory_of_a_running_agent_is_refused(paths):
    """That agent would stop monitoring the machine's crontabs."""
    paths.directory.mkdir(0o755)
    lock = FileLock(paths.directory)
    with pytest.raises(AgentAlreadyRunningError):
        lock_runtime_directory(paths)
    lock.release()


def test_state_is_private_in_tmp_or_else_beside_the_runtime_directory(paths, directory):
    """A directory that another user has prepared in /tmp is not used, and prevents no start."""
    state = choose_state_directory({}, paths)
    assert (state.parent, state.stat().st_mode & 0o777) == (directory / "tmp", 0o700)
    assert choose_state_directory({}, paths) == state
    state.chmod(0o777)
    assert choose_state_directory({}, paths) == directory / "run-state"
    assert choose_state_directory({"LEADER_STATE_DIR": str(directory)}, paths) == directory


def test_root_has_a_default_runtime_directory(monkeypatch):
    """It is the one in which the commands look for the socket."""
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert str(choose_runtime_paths({}).socket) == "/run/leader/leader.sock"


def test_directories_are_created_and_locked_for_one_scheduler(directory):
    """The socket may have a directory of its own. The agent's locks stay free."""
    environ = {"LEADER_RUNTIME_DIR": f"{directory}/a/run", "LEADER_SOCKET": f"{directory}/b/leader.sock"}
    paths = choose_runtime_paths(environ)
    lock = lock_runtime_directory(paths)
    assert (paths.directory.is_dir(), paths.socket.parent.is_dir()) == (True, True)
    FileLock(paths.directory).release()
    with pytest.raises(AgentAlreadyRunningError, match="another `leader cron` or agent uses"):
        lock_runtime_directory(paths)
    lock.release()


def test_named_state_directory_is_created_unless_it_is_unusable(paths, directory):
    """Each error names the cause."""

    def choose(path):
        return choose_state_directory({"LEADER_STATE_DIR": str(path)}, paths)

    assert choose(directory / "state").is_dir()
    with pytest.raises(ConfigurationError, match="is also the runtime directory"):
        choose(paths.directory)
    (directory / "file").touch()
    with pytest.raises(ConfigurationError, match=r"cannot be created \(Not a directory\)"):
        choose(directory / "file/state")
    (directory / "state").chmod(0o777)
    with pytest.raises(ConfigurationError, match="write"):
        choose(directory / "state")


def test_read_only_runtime_directory_is_refused(paths, monkeypatch):
    """The image may have it on a read-only root file system."""
    monkeypatch.setattr(os, "access", lambda *_: False)
    with pytest.raises(ConfigurationError, match=r"cannot write to .*: set LEADER_RUNTIME_DIR"):
        lock_runtime_directory(paths)


@pytest.mark.needs("root")
def test_runtime_directory_behind_another_users_link_is_refused(paths, directory):
    """That user could point the link elsewhere after the check."""
    (directory / "private").mkdir(0o700)
    paths.directory.symlink_to(directory / "private")
    os.lchown(paths.directory, 54321, -1)
    with pytest.raises(ConfigurationError, match="another user owns"):
        lock_runtime_directory(paths)
