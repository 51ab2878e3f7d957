"""The scanner's versions of the crontabs and its commands, as the agent decodes them."""

import json

import pytest

from leader.base.codec import encode_json
from leader.jobs.crontab.file_access import CalledCommand, UserCredentials
from leader.jobs.inventory.command_monitor import decode_commands, encode_commands
from leader.jobs.inventory.crontab_versions import CrontabVersion, CrontabVersions
from leader.jobs.inventory.wire import decode_versions


def test_versions_are_sent_as_rows_that_may_grow() -> None:
    """After an upgrade, the new scanner answers the previous agent until that reloads."""
    versions = CrontabVersions({"/etc/crontab": CrontabVersion("id", 1, 2, 3, is_triggered=True)}, 4)
    document = json.loads(encode_json(versions))
    assert document == {"files": {"/etc/crontab": ["id", 1, 2, 3, True, False, False]}, "pid_file_ms": 4}
    document["files"]["/etc/crontab"].append("new")
    assert decode_versions(json.dumps(document | {"new": 1})) == versions


def test_unprintable_file_name_is_cleaned() -> None:
    """Rejecting it would let one oddly named file fail the whole scan."""
    versions = CrontabVersions({"/etc/cron.d/a\x1b\udcff": CrontabVersion("id", 1)})
    assert list(decode_versions(encode_json(versions)).files) == ["/etc/cron.d/a??"]


def test_command_with_an_undecodable_path_is_kept() -> None:
    """The agent must look for the very file that cron calls."""
    commands = (CalledCommand(("/opt/\udcff/leader",), UserCredentials(1000, (1000, 27))),)
    assert decode_commands(encode_commands(commands)) == commands


@pytest.mark.parametrize("text", ["", "[1]", '{"files": {"a": ["id"]}}'])
def test_malformed_text_is_rejected(text: str) -> None:
    """The scanner of 0.9 sends no commands at all."""
    assert (decode_versions(text), decode_commands(text)) == (None, ())
