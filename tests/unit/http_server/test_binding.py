"""Binding the agent's socket: open to all users, atomic, and never taken from a running agent."""

import os
import socket
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from leader.errors import AgentAlreadyRunningError, ConfigurationError, Refused
from leader.http_server.binding import bind_socket, remove_placeholder_directory


@pytest.fixture(params=[0o000, 0o022, 0o077, 0o777])
def _umask(request: pytest.FixtureRequest) -> Iterator[None]:
    # Under a umask of 777, pytest would create a directory that only root can use or remove.
    request.getfixturevalue("tmp_path")
    before = os.umask(request.param)
    yield
    os.umask(before)


def mode_of(path: Path) -> int:
    """Return a file's permission bits."""
    return stat.S_IMODE(path.lstat().st_mode)


@pytest.mark.usefixtures("_umask")
def test_socket_and_directory_modes_ignore_umask(tmp_path: Path) -> None:
    """Every user's crontab must reach an agent that root started with a strict umask."""
    path = tmp_path / "run" / "leader" / "leader.sock"
    with bind_socket(path):
        assert mode_of(path) == 0o666
        assert [mode_of(parent) for parent in (path.parent, path.parent.parent)] == [0o755, 0o755]


def test_socket_mode_is_configurable_and_existing_directory_keeps_mode(tmp_path: Path) -> None:
    """The mode comes from `[api] socket_mode`. An administrator's directory is not changed."""
    (tmp_path / "run").mkdir(mode=0o700)
    with bind_socket(tmp_path / "run" / "leader.sock", mode=0o660):
        assert mode_of(tmp_path / "run" / "leader.sock") == 0o660
        assert mode_of(tmp_path / "run") == 0o700


def test_bound_socket_accepts_connections_and_leaves_no_temporary_file(path: Path) -> None:
    """A client that finds the file can connect."""
    with bind_socket(path), socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))
        assert [file.name for file in path.parent.iterdir()] == ["leader.sock"]


def test_socket_backlog_holds_1000_clients(path: Path) -> None:
    """No connection is accepted during the test."""
    with bind_socket(path):
        clients = [socket.socket(socket.AF_UNIX) for _ in range(1000)]
        for client in clients:
            client.settimeout(0)
            client.connect(str(path))
        for client in clients:
            client.close()


def test_stale_socket_is_replaced(path: Path) -> None:
    """A killed agent leaves its socket behind, and possibly a temporary file."""
    bind_socket(path).close()
    (path.parent / ".new").write_text("")
    with bind_socket(path), socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))


def test_socket_of_running_agent_is_not_replaced(path: Path) -> None:
    """This holds even if the agent is too busy to accept."""
    with bind_socket(path) as live:
        live.listen(0)
        for _ in range(2):
            with pytest.raises(AgentAlreadyRunningError, match="another agent listens"):
                bind_socket(path)
        assert path.is_socket()


def test_regular_file_at_socket_path_is_not_removed(path: Path) -> None:
    """A mistyped `--socket` must not destroy a file."""
    path.write_text("precious")
    with pytest.raises(Refused, match="move it away"):
        bind_socket(path)
    assert path.read_text() == "precious"


def test_too_long_socket_path_error_states_limit(tmp_path: Path) -> None:
    """Nothing is created before the error."""
    with pytest.raises(ConfigurationError, match=r"may have 107: name a shorter one"):
        bind_socket(tmp_path / ("x" * 108) / "leader.sock")
    assert not list(tmp_path.iterdir())


def test_socket_path_of_107_bytes_is_accepted(tmp_path: Path) -> None:
    """The kernel's limit is the only one."""
    folder = tmp_path / ("x" * (107 - len(str(tmp_path)) - len("/" + "/leader.sock")))
    path = folder / "leader.sock"
    assert len(str(path)) == 107
    with bind_socket(path), socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))


def test_uncreatable_socket_directory_is_reported_with_remedy(tmp_path: Path) -> None:
    """The message gives the cause too."""
    (tmp_path / "file").write_text("")
    with pytest.raises(Refused, match=r"cannot listen at .*; give this user write access to the directory"):
        bind_socket(tmp_path / "file" / "leader.sock")


def test_only_an_empty_directory_at_socket_path_is_removed(path: Path) -> None:
    """A directory with content, and a link to an empty one, are left for `bind_socket` to report."""
    (path / "content").mkdir(parents=True)
    link = path.with_name("link")
    link.symlink_to(path / "content")
    for kept in (link, path):
        remove_placeholder_directory(kept)
        assert kept.is_dir()
    (path / "content").rmdir()
    remove_placeholder_directory(path)
    assert not path.exists()
