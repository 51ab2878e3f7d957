"""A file in an inaccessible directory is reported as a permission error, never as missing."""

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from leader.base.files import FileLock
from leader.cli.host_facts import collect_host_facts
from leader.config.load import load
from leader.errors import ConfigurationError, LeaderError, Refused
from tests.support.agents import short_directory

pytestmark = pytest.mark.needs("root")
NOBODY = 65534
SERVERS = 'cluster = "c"\n[quorum]\ninstances = ["rediss://10.0.0.11:6379"]\n'


@pytest.fixture
def inaccessible() -> Iterator[Path]:
    """Yield a directory that only root may enter, while this process runs as nobody."""
    with short_directory() as directory:
        directory.chmod(0o755)
        (directory / "closed").mkdir(mode=0o700)
        (directory / "closed" / "leader.toml").write_text(SERVERS)
        (directory / "tls.toml").write_text(f'{SERVERS}tls = {{ ca_file = "{directory}/closed/ca.pem" }}\n')
        os.seteuid(NOBODY)
        try:
            yield directory / "closed"
        finally:
            os.seteuid(0)


def error_message(kind: type[LeaderError], does: Callable[[], object]) -> str:
    """Call the function and return the message of the error that it raises."""
    with pytest.raises(kind) as raised:
        does()
    return str(raised.value)


def test_inaccessible_default_config_reports_permission_denied(
    inaccessible: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """/etc/leader may be root-only. The environment is not used as a fallback."""
    file = inaccessible / "leader.toml"
    monkeypatch.setattr("leader.config.load.DEFAULT_PATH", str(file))
    for environ in ({}, {"LEADER_CLUSTER": "c"}):
        said = error_message(ConfigurationError, lambda environ=environ: load(None, environ))
        assert said.startswith(f"{file} cannot be read (Permission denied)")


def test_inaccessible_tls_file_is_reported_as_unreadable(inaccessible: Path) -> None:
    """The error names the key and the user."""
    said = error_message(ConfigurationError, lambda: load(str(inaccessible.with_name("tls.toml")), {}))
    assert f'quorum.tls.ca_file = "{inaccessible}/ca.pem": must be a file that user nobody can read' in said


def test_socket_lock_in_inaccessible_directory_reports_permission_denied(inaccessible: Path) -> None:
    """The lock file is next to the socket."""
    said = error_message(Refused, lambda: FileLock(inaccessible / "leader.sock"))
    assert said.startswith(f"the lock {inaccessible}/leader.sock.lock cannot be opened: Permission denied; ")


def test_doctor_treats_inaccessible_socket_as_forbidden_not_missing(inaccessible: Path) -> None:
    """The socket may well exist."""
    facts = collect_host_facts(str(inaccessible / "leader.sock"), 0)
    assert (facts.socket_exists, facts.may_use_socket) == (True, False)
