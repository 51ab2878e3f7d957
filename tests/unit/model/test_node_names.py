"""The short names that `step-down --to` and `forget` accept."""

import pytest

from leader.model.node_names import resolve_node_name

KNOWN = (
    "web1.eu.example.com",
    "web1.us.example.com",
    "web2.eu.example.com",
    "db",
    "db.example.com",
    "10.0.1.23",
)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("web2", "web2.eu.example.com"),
        ("web1.us", "web1.us.example.com"),
        ("web2.eu.example.com", "web2.eu.example.com"),
        ("db", "db"),
        ("web1", "web1"),
        ("web", "web"),
        ("10.0.1", "10.0.1"),
    ],
)
def test_only_an_unambiguous_host_name_is_completed(name, expected):
    """An exact name wins. Any other stays as it is, so that the command refuses it."""
    assert resolve_node_name(name, KNOWN) == expected
