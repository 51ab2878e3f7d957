"""A file that a deploy has written, but not yet given its group, is a temporary fault."""

import os
from pathlib import Path

import pytest

from leader.config.load import load
from leader.errors import ConfigurationError
from tests.support.agents import short_directory

NOBODY = 65534
BASE = 'cluster = "c"\nnode.name = "a"\nquorum.instances = ["rediss://10.0.0.11"]\n'


def refusal_without_root(config: Path) -> ConfigurationError:
    """Load the file as a user to whom permissions apply."""
    uid = os.geteuid()
    os.seteuid(uid or NOBODY)
    try:
        with pytest.raises(ConfigurationError) as refusal:
            load(str(config))
    finally:
        os.seteuid(uid)
    return refusal.value


@pytest.mark.parametrize("key", ["password_file", "tls.ca_file", "tls.pinned_file", "tls.cert_file", None])
def test_unreadable_file_is_temporary(key):
    """Without a key, it is the configuration file itself."""
    with short_directory() as directory:
        directory.chmod(0o755)
        config, secret = directory / "leader.toml", directory / "secret"
        config.write_text(BASE + (f'quorum.{key} = "{secret}"\n' if key else ""))
        config.chmod(0o644 if key else 0)
        secret.touch(mode=0)
        refusal = refusal_without_root(config)
    assert ("can read" in str(refusal), refusal.is_temporary) == (True, True)


@pytest.mark.parametrize("key", ["password_file", "tls.ca_file"])
def test_directory_in_place_of_a_file_is_not_temporary(tmp_path, key):
    """The setting is wrong, so systemd must not retry."""
    (tmp_path / "leader.toml").write_text(f'{BASE}quorum.{key} = "{tmp_path}"\n')
    with pytest.raises(ConfigurationError) as refusal:
        load(str(tmp_path / "leader.toml"))
    assert not refusal.value.is_temporary
