"""Every file read has a size limit, so a huge file is rejected quickly without filling memory."""

import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from leader.base.files import read_limited
from leader.election.store import TERMS_FILE, TermStore
from leader.errors import ConfigurationError, UsageError
from leader.node.history_file import FILE as HISTORY
from leader.node.history_file import LeadershipHistoryFile
from leader.node.pause import FILE as PAUSE
from leader.node.pause import PauseStore
from tests.support.doctor import check_file
from tests.unit.doctor.crontab_cases import HOST

pytestmark = pytest.mark.stage("process")  # starts many processes

HUGE = 200_000_000
GOOD = 'cluster = "c"\n[quorum]\ninstances = ["rediss://10.0.0.11"]\n'
ULIMITS = "ulimit -v 300000; ulimit -t 10"
"""Address space in kilobytes, mostly for the interpreter and its modules, and CPU time in seconds."""


def huge(path: Path) -> Path:
    """Create a huge sparse file."""
    with path.open("wb") as file:
        file.truncate(HUGE)
    return path


def config_check_error(file: Path) -> str:
    """Run `leader config check` with memory and CPU limits, and return its error output."""
    command = f'{ULIMITS}; exec "$0" -m leader config check --config "$1"'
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
def test_huge_password_or_tls_file_is_rejected(tmp_path: Path, more: str, told: str) -> None:
    """The error names the key and the limit."""
    file = tmp_path / "leader.toml"
    file.write_text(GOOD + more.format(huge(tmp_path / "huge")))
    said = config_check_error(file)
    assert told in said
    assert "can read" not in said
    assert "it has more than " in said
    assert said.count("\n") == 1


def test_huge_crontab_is_rejected(tmp_path: Path) -> None:
    """This includes an endless device."""
    for file in (huge(tmp_path / "crontab"), Path("/dev/zero")):
        with pytest.raises(UsageError, match=r"too large for a crontab.*more than 2,000,000 bytes"):
            check_file(str(file), ["default"], HOST)


def test_huge_configuration_is_rejected(tmp_path: Path) -> None:
    """This includes an endless device."""
    for file in (huge(tmp_path / "leader.toml"), Path("/dev/zero")):
        said = config_check_error(file)
        assert f"{file} cannot be read (it has more than 1,000,000 bytes): it must be a smaller file" in said


@pytest.mark.parametrize("opening", ["[", "{a="])
def test_deeply_nested_configuration_is_rejected(tmp_path: Path, opening: str) -> None:
    """It is reported as a mistake in the file, not as a bug."""
    file = tmp_path / "leader.toml"
    file.write_text(f"{GOOD}a = {opening * 100_000}")
    assert "is nested too deeply" in config_check_error(file)


@pytest.mark.parametrize(
    ("name", "read"),
    [
        (TERMS_FILE, lambda directory: TermStore(directory, "c")),
        (PAUSE, lambda where: PauseStore(where).load()),
    ],
)
def test_huge_or_deeply_nested_state_file_is_rejected(
    tmp_path: Path, name: str, read: Callable[[Path], object]
) -> None:
    """It is reported as an unreadable file."""
    huge(tmp_path / name)
    with pytest.raises(ConfigurationError, match="it has more than"):
        read(tmp_path)
    (tmp_path / name).write_text("[" * 100_000)
    with pytest.raises(ConfigurationError, match="cannot be read"):
        read(tmp_path)


def test_huge_history_file_is_read_as_empty(tmp_path: Path) -> None:
    """Nothing depends on the history."""
    huge(tmp_path / HISTORY)
    assert LeadershipHistoryFile(tmp_path).read() == []


def test_read_limited_accepts_file_of_exactly_max_size(tmp_path: Path) -> None:
    """One more byte is rejected."""
    file = tmp_path / "file"
    file.write_bytes(b"x" * 100_000)
    assert len(read_limited(file, 100_000)) == 100_000
    with pytest.raises(OSError, match="it has more than 99,999 bytes"):
        read_limited(file, 99_999)
