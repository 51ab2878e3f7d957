"""The installed command, in a path with spaces and behind symbolic links."""

import os
import shutil
import socket
from pathlib import Path

import pytest

from tests.e2e.installed import install
from tests.e2e.lease_files import valid_fields, write
from tests.e2e.shells import SCRIPT
from tests.support.processes import run, running

pytestmark = [
    pytest.mark.stage("timing"),
    pytest.mark.xdist_group("installed"),  # otherwise each worker builds and installs its own wheel
    pytest.mark.timeout(180),  # includes the installation
]


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Install the package in a path with spaces, and return its bin directory."""
    return install(tmp_path_factory.mktemp("a place") / "of our own")


def run_command(command: Path, *arguments: str, **environment: str) -> tuple[int, str, str]:
    """Return a command's exit code, stdout and stderr."""
    done = run([str(command), *arguments], {"PATH": os.defpath, **environment})
    return done.code, done.output, done.stderr


def test_shell_script_is_installed_unmodified_and_executable(programs: Path) -> None:
    """No installer has to rewrite it."""
    assert (programs / "leader").read_text() == SCRIPT.read_text()
    assert os.access(programs / "leader", os.X_OK)


def test_is_leader_works_in_path_with_spaces_and_through_symlinks(programs: Path, tmp_path: Path) -> None:
    """This covers the shell and Python paths, and links under any name, such as those of pipx."""
    leases = tmp_path / "leader.sock.leases"
    leases.mkdir()
    write(leases, valid_fields())
    (tmp_path / "leader").symlink_to(programs / "leader")
    (tmp_path / "ldr").symlink_to("leader")
    place = {"LEADER_SOCKET": str(tmp_path / "leader.sock")}
    for command in (programs / "leader", tmp_path / "leader", tmp_path / "ldr"):
        assert run_command(command, "is-leader", **place) == (0, "", "")
        code, _, complaint = run_command(command, "is-leader", "other", **place)
        assert code == 3
        assert "no agent has a socket at" in complaint


def test_crontab_shell_works_in_a_path_with_spaces(programs: Path, tmp_path: Path) -> None:
    """Directly and through a link, `leader-once` receives the line unchanged."""
    link = tmp_path / "leader-once"
    link.symlink_to(programs / "leader-once")
    line = "leader once job -- echo 'a  b'"  # has its own guard, so it reaches the shell without an agent
    for command in (programs / "leader-once", link):
        assert run_command(command, "-c", line, LEADER_SHELL="/bin/echo") == (0, f"-c {line}\n", "")


def test_python_process_is_named_leader(programs: Path, tmp_path: Path) -> None:
    """`pgrep -x leader` and `ps -C leader` then find it."""
    place = str(tmp_path / "s")
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(place)
        silent.listen()
        command = [str(programs / "leader"), "is-leader", "--timeout", "50s", "--socket", place]
        with running(command) as process:
            asking, _ = silent.accept()
            with asking:
                name = Path(f"/proc/{process.pid}/comm").read_text()
    assert name == "leader\n"


@pytest.mark.parametrize(("name", "code"), [("leader", 3), ("leader-once", 2)])
def test_pythonpath_is_ignored_only_in_a_virtual_environment(programs, tmp_path, name, code) -> None:
    """A user of pipx has links to both scripts. `pip install --target` copies them."""
    (tmp_path / "leader.py").write_text("raise SystemExit(42)")
    for directory, place in (("pipx", os.symlink), ("a target", shutil.copy)):
        (tmp_path / directory).mkdir()
        for script in (name, f"{name}-python"):
            place(programs / script, tmp_path / directory / script)
    variables = {"PYTHONPATH": str(tmp_path), "LEADER_SOCKET": str(tmp_path / "absent")}
    directories = programs, tmp_path / "pipx", tmp_path / "a target"
    assert [run_command(each / name, "is-leader", **variables)[0] for each in directories] == [code, code, 42]
