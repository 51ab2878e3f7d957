"""The command as installers leave it: in a path with blanks, behind links, and by its name."""

import os
import socket
import subprocess
from pathlib import Path

import pytest

from tests.e2e.installed import install
from tests.e2e.lease_files import valid_fields, write
from tests.e2e.shells import SCRIPT
from tests.support.processes import running

pytestmark = pytest.mark.xdist_group("installed")  # otherwise each worker builds and installs its own wheel


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of programs of an environment whose path has blanks."""
    return install(tmp_path_factory.mktemp("a place") / "of our own")


def said(command: Path, *arguments: str, **environment: str) -> tuple[int, str, str]:
    """Code, output and complaint of a command."""
    done = subprocess.run(
        [str(command), *arguments],
        env={"PATH": os.defpath, **environment},
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
    return done.returncode, done.stdout, done.stderr


def test_the_script_is_installed_word_for_word(programs: Path) -> None:
    """No installer has to put anything in."""
    assert (programs / "leader").read_text() == SCRIPT.read_text()
    assert os.access(programs / "leader", os.X_OK)


def test_it_works_in_a_path_with_blanks_and_behind_links(programs: Path, tmp_path: Path) -> None:
    """By the shell and in Python: `ln -s` into a directory of the PATH, under any name, as pipx does."""
    leases = tmp_path / "leader.sock.leases"
    leases.mkdir()
    write(leases, valid_fields())
    (tmp_path / "leader").symlink_to(programs / "leader")
    (tmp_path / "ldr").symlink_to("leader")
    place = {"LEADER_SOCKET": str(tmp_path / "leader.sock")}
    for command in (programs / "leader", tmp_path / "leader", tmp_path / "ldr"):
        assert said(command, "is-leader", **place) == (0, "", "")
        code, _, complaint = said(command, "is-leader", "other", **place)
        assert code == 3
        assert "no agent has a socket at" in complaint


def test_crontab_shell_works_in_a_path_with_spaces(programs: Path, tmp_path: Path) -> None:
    """Directly and through a link, `leader-once` receives the line unchanged."""
    link = tmp_path / "leader-once"
    link.symlink_to(programs / "leader-once")
    line = "leader once job -- echo 'a  b'"  # has its own guard, so it reaches the shell without an agent
    for command in (programs / "leader-once", link):
        assert said(command, "-c", line, LEADER_SHELL="/bin/echo") == (0, f"-c {line}\n", "")


def test_the_process_is_called_by_its_name(programs: Path, tmp_path: Path) -> None:
    """`pgrep -x leader`, `ps -C leader` and `killall leader` find what runs in Python, too."""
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
