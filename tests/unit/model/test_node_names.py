"""The short names that `step-down --to` and `forget` accept."""

import pytest

from leader.model.node_names import has_domain, resolve_node_name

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


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("web-1234.local", False),
        ("web-12345.local", True),
        (".example.com", False),
        ("a b.example.com", False),
    ],
)
def test_name_with_one_dot_has_a_domain_only_if_it_is_long(name, expected):
    """It must also be a valid host name."""
    assert has_domain(name) is expected
