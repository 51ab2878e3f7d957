"""What stands behind a directory that this user may not enter: one sentence, and never "it is not there"."""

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
def closed() -> Iterator[Path]:
    """A directory that only root may enter, for an ordinary user, whom this process is meanwhile."""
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


def told(kind: type[LeaderError], does: Callable[[], object]) -> str:
    """The sentence that this ends with."""
    with pytest.raises(kind) as raised:
        does()
    return str(raised.value)


def test_a_configuration_at_the_default_path_cannot_be_read(
    closed: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As where /etc/leader is root's alone; the environment does not count instead."""
    file = closed / "leader.toml"
    monkeypatch.setattr("leader.config.load.DEFAULT_PATH", str(file))
    for environ in ({}, {"LEADER_CLUSTER": "c"}):
        said = told(ConfigurationError, lambda environ=environ: load(None, environ))
        assert said.startswith(f"{file} cannot be read (Permission denied): it must be a file that ")


def test_a_file_that_the_configuration_names_cannot_be_read(closed: Path) -> None:
    """One for TLS."""
    said = told(ConfigurationError, lambda: load(str(closed.with_name("tls.toml")), {}))
    assert f'quorum.tls.ca_file = "{closed}/ca.pem": must be a file that user nobody can read' in said


def test_an_agent_cannot_have_its_socket_there(closed: Path) -> None:
    """Its lock lies beside it."""
    said = told(Refused, lambda: FileLock(closed / "leader.sock"))
    assert said.startswith(f"the lock {closed}/leader.sock.lock cannot be opened: Permission denied; ")


def test_the_doctor_finds_a_socket_that_may_not_be_used(closed: Path) -> None:
    """It may well be there."""
    facts = collect_host_facts(str(closed / "leader.sock"), 0)
    assert (facts.socket_exists, facts.may_use_socket) == (True, False)
