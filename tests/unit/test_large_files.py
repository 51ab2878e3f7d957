"""Every file that is read has a limit: a huge one is refused at once, and does not fill the memory."""

import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from leader.base.files import read_limited
from leader.doctor.crontab import check_file
from leader.election.store import TERMS_FILE, TermStore
from leader.errors import ConfigurationError, UsageError
from leader.node.history_file import FILE as HISTORY
from leader.node.history_file import LeadershipHistoryFile
from leader.node.pause import FILE as PAUSE
from leader.node.pause import PauseStore
from tests.unit.doctor.crontab_cases import HOST

HUGE = 200_000_000
GOOD = 'cluster = "c"\n[quorum]\ninstances = ["rediss://10.0.0.11"]\n'
CAPS = "ulimit -v 300000; ulimit -t 10"
"""Kilobytes of address space, most of it for the interpreter and what it loads; seconds of processor time."""


def huge(path: Path) -> Path:
    """A file that holds nothing but its size."""
    with path.open("wb") as file:
        file.truncate(HUGE)
    return path


def check(file: Path) -> str:
    """What `leader config check` says of a file that it refuses, with little memory and time."""
    command = f'{CAPS}; exec "$0" -m leader config check --config "$1"'
    checked = subprocess.run(
        ["/bin/sh", "-c", command, sys.executable, file], capture_output=True, text=True, check=False
    )
    assert checked.returncode == ConfigurationError.exit_code, checked.stderr
    return checked.stderr


@pytest.mark.parametrize(
    ("more", "told"),
    [
        ('password_file = "{}"', "quorum.password_file = "),
        ('tls.ca_file = "{}"', "quorum.tls.ca_file = "),
        ('tls.cert_file = "{}"', "quorum.tls.cert_file = "),
    ],
)
def test_a_huge_file_that_the_configuration_names_is_refused(tmp_path: Path, more: str, told: str) -> None:
    """By its key, with its limit."""
    file = tmp_path / "leader.toml"
    file.write_text(GOOD + more.format(huge(tmp_path / "huge")))
    said = check(file)
    assert told in said
    assert "it has more than " in said
    assert said.count("\n") == 1


def test_a_huge_crontab_is_refused(tmp_path: Path) -> None:
    """Also where it is no file of its own."""
    for file in (huge(tmp_path / "crontab"), Path("/dev/zero")):
        with pytest.raises(UsageError, match="has more than 2 MB, too large for a crontab: specify another"):
            check_file(str(file), ["default"], HOST)


def test_a_huge_configuration_is_refused(tmp_path: Path) -> None:
    """Also one that has no end."""
    for file in (huge(tmp_path / "leader.toml"), Path("/dev/zero")):
        assert f"{file} cannot be read (it has more than 1,000,000 bytes)" in check(file)


@pytest.mark.parametrize("opening", ["[", "{a="])
def test_a_configuration_without_an_end_of_nesting_is_refused(tmp_path: Path, opening: str) -> None:
    """As a mistake in the file, and not in the program."""
    file = tmp_path / "leader.toml"
    file.write_text(f"{GOOD}a = {opening * 100_000}")
    assert "is nested too deeply" in check(file)


@pytest.mark.parametrize(
    ("name", "read"),
    [
        (TERMS_FILE, lambda directory: TermStore(directory, "c")),
        (PAUSE, lambda where: PauseStore(where).load()),
    ],
)
def test_a_state_that_no_agent_has_written_is_refused(
    tmp_path: Path, name: str, read: Callable[[Path], object]
) -> None:
    """Too large, or nested without an end: it is told as a file that cannot be read."""
    huge(tmp_path / name)
    with pytest.raises(ConfigurationError, match="it has more than"):
        read(tmp_path)
    (tmp_path / name).write_text("[" * 100_000)
    with pytest.raises(ConfigurationError, match="cannot be read"):
        read(tmp_path)


def test_a_history_that_is_too_long_is_begun_anew(tmp_path: Path) -> None:
    """Nothing depends on it."""
    huge(tmp_path / HISTORY)
    assert LeadershipHistoryFile(tmp_path).read() == []


def test_a_file_of_just_the_limit_is_read(tmp_path: Path) -> None:
    """And one byte more is too much."""
    file = tmp_path / "file"
    file.write_bytes(b"x" * 100_000)
    assert len(read_limited(file, 100_000)) == 100_000
    with pytest.raises(OSError, match="it has more than 99,999 bytes"):
        read_limited(file, 99_999)
