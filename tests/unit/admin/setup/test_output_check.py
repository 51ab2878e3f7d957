"""Which changes of the Redis servers stored job output prevents. See also tests/e2e/test_setup.py."""

import pytest

from leader.admin.setup import output_check
from leader.admin.setup.output_check import check_output_stays_encrypted
from leader.config.load import from_document
from leader.config.model import Config
from leader.errors import Refused


def load(urls: str, previous: str = "", *, keep_output: bool = True) -> Config:
    """Load a configuration with these servers, which are separated by spaces."""
    quorum = {"instances": urls.split(), "generation": 2}
    quorum |= {"previous": {"instances": previous.split()}} if previous else {}
    return from_document({"cluster": "prod", "quorum": quorum, "jobs": {"keep_output": keep_output}}, "test")


@pytest.fixture(autouse=True)
def _servers_have_output(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(output_check, "_jobs_with_output", lambda _config: ["dump"])


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("rediss://a", "redis://b"),
        ("rediss://a", "rediss://a rediss://c valkey://b"),
        ("unix:///run/redis.sock", "redis://b"),
    ],
)
def test_first_server_without_tls_is_refused(old: str, new: str) -> None:
    """The remedy depends on whether this node still stores output."""
    with pytest.raises(Refused, match=r"copied to b:6379/0, .*set jobs.keep_output false"):
        check_output_stays_encrypted(load(old), load(new, old))
    with pytest.raises(Refused, match="leader job logs dump --delete"):
        check_output_stays_encrypted(load(old, keep_output=False), load(new, old))


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("rediss://a", "rediss://b"),
        ("redis://a", "redis://b"),
        ("unix:///run/redis.sock", "redis://localhost"),
    ],
)
def test_change_that_exposes_nothing_new_is_accepted(old: str, new: str) -> None:
    """The output stays encrypted, has been unencrypted before, or stays on this machine."""
    check_output_stays_encrypted(load(old), load(new, old))


def test_change_that_has_begun_can_be_finished_or_undone() -> None:
    """Its first step has copied the records already."""
    for target in ("redis://b", "rediss://a"):
        check_output_stays_encrypted(load("redis://b", "rediss://a"), load(target))


def test_node_that_missed_the_change_needs_only_its_own_key_off() -> None:
    """The other nodes may have turned it on again."""
    check_output_stays_encrypted(load("rediss://a", keep_output=False), load("redis://b"))
    with pytest.raises(Refused, match=r"set jobs.keep_output false"):
        check_output_stays_encrypted(load("rediss://a"), load("redis://b"))
