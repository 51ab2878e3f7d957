"""Whether this machine hosts a Redis server of the quorum."""

import pytest

from leader.admin.setup import addresses
from leader.config.load import from_document


@pytest.mark.parametrize(
    ("urls", "expected"),
    [
        ("redis://192.0.2.1 redis://192.0.2.2 redis://192.0.2.3", True),
        ("redis://192.0.2.1", True),
        ("redis://own-name redis://192.0.2.2 redis://192.0.2.3", True),
        ("redis://192.0.2.1:1 redis://192.0.2.1:2 redis://192.0.2.3", True),
        ("redis://192.0.2.2 redis://192.0.2.3 redis://192.0.2.4", False),
        ("redis://192.0.2.1:1 redis://192.0.2.1:2 redis://192.0.2.1:3", False),
        ("redis://localhost", False),
        ("unix:///run/redis.sock", False),
    ],
)
def test_machine_hosts_a_server_unless_it_is_a_development_setup(monkeypatch, urls, expected) -> None:
    """The machine has the address 192.0.2.1, and its own name resolves to loopback."""
    monkeypatch.setattr(addresses, "local_addresses", lambda host: [host] * (host == "192.0.2.1"))
    monkeypatch.setattr(addresses, "is_own_name", lambda host: host in ("own-name", "localhost"))
    quorum = from_document({"cluster": "prod", "quorum": {"instances": urls.split()}}, "test").quorum
    assert bool(addresses.hosted_servers(quorum.instances)) is expected
