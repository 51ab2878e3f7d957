"""The locations of the socket and directories, for an agent and for a client."""

import os
from pathlib import Path

import pytest

from leader.base import paths
from leader.errors import ConfigurationError

NOBODY = 65_534
EVERYTHING = {
    "LEADER_SOCKET": "/a/s.sock",
    "LEADER_RUNTIME_DIR": "/b",
    "RUNTIME_DIRECTORY": "/c:/d",
    "XDG_RUNTIME_DIR": "/e",
}


def without(*variables: str) -> dict[str, str]:
    """Return the full environment with these variables set to empty strings."""
    return EVERYTHING | dict.fromkeys(variables, "")


def test_agent_socket_path_follows_precedence_order() -> None:
    """The order is option, variable, runtime directory, then systemd's, root's and the user's."""
    assert paths.agent_socket(EVERYTHING, root=True, option="/x.sock") == "/x.sock"
    assert paths.agent_socket(EVERYTHING, root=True) == "/a/s.sock"
    rest = without("LEADER_SOCKET")
    assert paths.agent_socket(rest, root=True) == "/b/leader.sock"
    rest = without("LEADER_SOCKET", "LEADER_RUNTIME_DIR")
    assert paths.agent_socket(rest, root=True) == "/c/leader.sock"
    rest = without("LEADER_SOCKET", "LEADER_RUNTIME_DIR", "RUNTIME_DIRECTORY")
    assert paths.agent_socket(rest, root=True) == "/run/leader/leader.sock"
    assert paths.agent_socket(rest, root=False) == "/e/leader/leader.sock"


def test_missing_runtime_directory_error_names_variable_to_set() -> None:
    """An ordinary user without a session has no runtime directory."""
    with pytest.raises(ConfigurationError, match="LEADER_RUNTIME_DIR"):
        paths.agent_runtime_directory({}, root=False)


def test_client_socket_ignores_systemd_runtime_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In a client, `RUNTIME_DIRECTORY` belongs to another unit."""
    monkeypatch.setattr(paths, "SYSTEM_RUNTIME_DIR", str(tmp_path))
    assert paths.client_socket(EVERYTHING, "/x.sock") == "/x.sock"
    assert paths.client_socket(EVERYTHING) == "/a/s.sock"
    assert paths.client_socket(without("LEADER_SOCKET")) == "/b/leader.sock"
    rest = without("LEADER_SOCKET", "LEADER_RUNTIME_DIR") | {"XDG_RUNTIME_DIR": str(tmp_path)}
    (tmp_path / "leader").mkdir()
    assert paths.client_socket(rest) == f"{tmp_path}/leader/leader.sock"
    assert paths.client_socket({}) == f"{tmp_path}/leader.sock"
    (tmp_path / "leader.sock").touch()
    assert paths.client_socket(rest) == f"{tmp_path}/leader.sock"


@pytest.mark.needs("root")
@pytest.mark.parametrize("foreign", ["directory", "directory/leader", "link"])
@pytest.mark.parametrize("ending", ["", "/"])
def test_client_socket_ignores_another_users_runtime_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, foreign: str, ending: str
) -> None:
    """Root inherits the variable through `su`. The commands and the library share this lookup."""
    monkeypatch.setattr(paths, "SYSTEM_RUNTIME_DIR", str(tmp_path))
    (tmp_path / "directory/leader").mkdir(parents=True)
    (tmp_path / "link").symlink_to("directory")
    environ = {"XDG_RUNTIME_DIR": f"{tmp_path}/link{ending}"}
    assert paths.client_socket(environ).startswith(f"{tmp_path}/link/")
    os.lchown(tmp_path / foreign, NOBODY, NOBODY)
    assert paths.client_socket(environ) == f"{tmp_path}/leader.sock"


@pytest.mark.parametrize(
    ("directories", "expected"),
    [
        ([], "user/leader"),
        (["system"], "system"),
        (["user/leader"], "user/leader"),
        (["system", "user/leader"], "user/leader"),
    ],
)
def test_client_without_a_socket_waits_for_the_system_agent_if_only_that_has_a_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, directories: list[str], expected: str
) -> None:
    """The system's agent is restarting, and PAM has given a cron job `XDG_RUNTIME_DIR`."""
    monkeypatch.setattr(paths, "SYSTEM_RUNTIME_DIR", f"{tmp_path}/system")
    for name in ("user", *directories):
        (tmp_path / name).mkdir()
    assert (
        paths.client_socket({"XDG_RUNTIME_DIR": f"{tmp_path}/user"}) == f"{tmp_path}/{expected}/leader.sock"
    )


def test_client_socket_ignores_a_missing_runtime_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It appears when its user logs in, and a client of the library keeps its path."""
    monkeypatch.setattr(paths, "SYSTEM_RUNTIME_DIR", str(tmp_path))
    assert paths.client_socket({"XDG_RUNTIME_DIR": f"{tmp_path}/1000"}) == f"{tmp_path}/leader.sock"


def test_state_directory_follows_precedence_order() -> None:
    """The order is the variable, then systemd's, root's and the user's directory."""
    assert paths.agent_state_directory({"LEADER_STATE_DIR": "/a", "STATE_DIRECTORY": "/b"}, root=True) == "/a"
    assert paths.agent_state_directory({"STATE_DIRECTORY": "/b:/c"}, root=True) == "/b"
    assert paths.agent_state_directory({"XDG_STATE_HOME": "/d"}, root=True) == "/var/lib/leader"
    assert paths.agent_state_directory({"XDG_STATE_HOME": "/d"}, root=False) == "/d/leader"
    assert paths.agent_state_directory({}, root=False).endswith("/.local/state/leader")


def test_socket_path_over_107_bytes_is_rejected() -> None:
    """The limit counts bytes, not characters. The message names a remedy."""
    assert paths.client_socket({}, "/" + "s" * 106)
    for option in ("/" + "s" * 107, "/" + "ü" * 54):
        with pytest.raises(ConfigurationError, match=r"has 10[89] bytes, but the limit is 107: choose"):
            paths.client_socket({}, option)
        with pytest.raises(ConfigurationError, match="--socket"):
            paths.agent_socket({}, root=True, option=option)
