"""Parsing the URLs of Redis servers."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leader.config.address import format_url_host, parse_address


@pytest.mark.parametrize(
    ("url", "name"),
    [
        ("redis://10.0.0.11:6379", "10.0.0.11:6379/0"),
        ("redis://10.0.0.11", "10.0.0.11:6379/0"),
        ("rediss://Redis-1.example/3", "redis-1.example:6379/3"),
        ("redis://10.0.0.11/?db=4", "10.0.0.11:6379/4"),
        ("redis://[fd00::1]:7000/1", "fd00::1:7000/1"),
        ("unix:///run/redis.sock", "/run/redis.sock"),
        ("unix:///run/redis.sock?db=2", "/run/redis.sock/2"),
    ],
)
def test_default_instance_name_is_host_port_and_database(url: str, name: str) -> None:
    """An unnamed instance is named after its address."""
    assert parse_address(url).name == name


@pytest.mark.parametrize(
    "url",
    ["redis://10.0.0.11:6379 ", "\tredis://10.0.0.11", "redis://10.0.0.11\u00a0", " redis://10.0.0.11/0\n"],
)
def test_whitespace_around_url_is_ignored(url: str) -> None:
    """It often comes with text that was copied from a page or a table."""
    assert parse_address(url).name == "10.0.0.11:6379/0"


@pytest.mark.parametrize(
    "host", ["redis_1", "redis.1.x7", "büro.example", "a-b.c.", "10.0.0.11.example", "1und1"]
)
def test_unusual_but_resolvable_host_names_are_accepted(host: str) -> None:
    """These include container names, and names with accents or digits."""
    assert parse_address(f"redis://{host}:6379").host == host


@pytest.mark.parametrize(
    ("url", "equivalent"),
    [
        ("valkey://app:word@a:7000/2", "redis://app:word@a:7000/2"),
        ("VALKEYS://a?ssl_cert_reqs=none", "rediss://a?ssl_cert_reqs=none"),
        ("rediss://a?ssl_cert_reqs=required&db=2", "rediss://a/2"),
        ("redis://[fe80::1%25eth0]:7000", "redis://[fe80::1%eth0]:7000"),
    ],
)
def test_spellings_of_other_clients_give_the_same_address(url: str, equivalent: str) -> None:
    """So the nodes of one cluster may differ in them."""
    assert parse_address(url) == parse_address(equivalent)


@pytest.mark.parametrize(
    ("written", "zone"), [("%ab0", "ab0"), ("%25", "25"), ("%252", "2"), ("%25251", "251")]
)
def test_ipv6_zone_is_decoded_once_and_survives_formatting(written: str, zone: str) -> None:
    """Only %25 is an escape, and only before a zone."""
    host = parse_address(f"redis://[fe80::1{written}]").host
    assert host == parse_address(f"redis://{format_url_host(host)}").host == f"fe80::1%{zone}"


def test_second_valkey_url_is_not_taken_for_a_password() -> None:
    """The text up to the last @ would otherwise be the login of one server."""
    with pytest.raises(ValueError, match="must be one URL"):
        parse_address("valkey://:word@a,valkey://:word@b")


def test_url_user_and_password_are_percent_decoded() -> None:
    """Reserved characters are percent-encoded in a URL."""
    address = parse_address("redis://us%65r:p%40ss%2F@h:1")
    assert (address.username, address.password) == ("user", "p@ss/")
    assert parse_address("redis://:word@h").password == "word"


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("redis://localhost", "redis://127.0.0.1:6379/0"),
        ("redis://localhost", "redis://[::1]"),
        ("redis://localhost.", "rediss://LOCALHOST:6379"),
        ("redis://127.1", "redis://127.0.0.1"),
        ("redis://0.0.0.0", "redis://127.0.0.1"),
        ("redis://[::ffff:10.0.0.1]", "redis://10.0.0.1"),
        ("redis://[fd00:0::1]", "redis://[fd00::1]"),
        ("redis://0x0a.0.0.1", "redis://10.0.0.1"),
        ("redis://Redis-1.example.", "redis://redis-1.example/0"),
        ("unix:///run/r.sock", "unix:///run/r.sock?db=0"),
    ],
)
def test_equivalent_urls_have_same_canonical_address(one: str, other: str) -> None:
    """Ports, databases, letter case and address notations are normalized."""
    assert parse_address(one).canonical == parse_address(other).canonical


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("redis://127.0.0.1", "redis://127.0.0.2"),
        ("redis://h:6379", "redis://h:6380"),
        ("redis://h/0", "redis://h/1"),
        ("unix:///run/a.sock", "unix:///run/b.sock"),
    ],
)
def test_different_servers_have_different_canonical_addresses(one: str, other: str) -> None:
    """Another loopback address may well be another server."""
    assert parse_address(one).canonical != parse_address(other).canonical


@pytest.mark.parametrize(
    "url", ["redis://localhost", "redis://127.0.0.9", "redis://[::1]", "unix:///r", "redis://0"]
)
def test_local_addresses_are_detected(url: str) -> None:
    """They refer to a different server on each node."""
    assert parse_address(url).on_this_machine


@pytest.mark.parametrize(
    ("url", "rule"),
    [
        ("10.0.0.11:6379", "must begin with one of redis://, rediss://, unix://"),
        ("http://h", "must begin with one of"),
        ("redis://", "must name a host"),
        ("redis://:6379", "must name a host"),
        ("redis://.", "must name a host"),
        ("redis://:pa/ss@h:1", "%2F for /"),
        ("redis://user:pa/ss@h:1", "%2F for /"),
        ("redis://u:p@ss@h,i", "must name a host"),
        (
            "redis://h:1,redis://i:1",
            "without a comma",
        ),
        ("redis://h:1,", "must be one URL"),
        ("redis://:pw@h,redis://:pw@i", "must be one URL without a comma"),
        ("redis://${REDIS_HOST}:6379", "placeholder"),
        ("redis://$REDIS_HOST", "has a placeholder"),
        ("redis://<host>:6379", "has a placeholder"),
        ("redis://{{ redis_host }}:6379", "has a placeholder"),
        ("redis://%REDIS_HOST%:6379", "has a placeholder"),
        ("redis://10.0.0.300:6379", "from 0 to 255"),
        ("redis://10.0.0.1.1", "four numbers"),
        ("redis://10.0.0.11;", "must name a host"),
        ("redis://a..b", "must name a host"),
        ("redis://010.000.000.011", "octal"),
        ("redis://10.0.0.011:6379", "without leading zeros"),
        ("redis://6379", "must name a host before its port"),
        ("redis://fd00::1:6379", "redis://[fd00::1]:6379"),
        ("redis://:pw@fd00::1", "must have an IPv6 address in brackets"),
        ("redis://::1", "must have an IPv6 address in brackets"),
        ("redis://h:0", "must have a port from 1 to 65535"),
        ("redis://h:65536", "must have a port"),
        ("redis://h:x", "must have a port"),
        ("redis://h/x", "must end in a database number"),
        ("redis://h/0?db=1&db=2", "no options but one db"),
        ("redis://h?password=x", "no options but one db"),
        ("redis://h/1?db=1", "no options but one db"),
        ("redis://[::1", "must be a URL"),
        ("redis://h#1", "must have no fragment"),
        ("unix://run/redis.sock", "three slashes"),
        ("unix://", "three slashes"),
    ],
)
def test_invalid_url_error_states_violated_rule(url: str, rule: str) -> None:
    """The rule describes a valid URL."""
    with pytest.raises(ValueError, match="must") as refusal:
        parse_address(url)
    assert rule in str(refusal.value)


@pytest.mark.parametrize("path", ["/run/redis@6379/redis.sock", "/run/redis/redis@a.sock"])
def test_socket_of_a_systemd_template_is_accepted_before_it_exists(path: str) -> None:
    """Its @ ends no login."""
    assert parse_address(f"unix://{path}").path == parse_address(f"unix://:word@{path}").path == path


def test_socket_directory_that_looks_like_a_login_must_exist(tmp_path: Path) -> None:
    """Otherwise it is more likely a part of a password."""
    url = f"unix://{tmp_path}/@/redis.sock"
    with pytest.raises(ValueError, match="login before the path"):
        parse_address(url)
    (tmp_path / "@").mkdir()
    assert parse_address(url).path == f"{tmp_path}/@/redis.sock"


@given(st.text(alphabet="redis:/@[]0123456789.%#?=ux\\ ü", max_size=40))
def test_any_text_parses_as_address_or_raises_rule_error(text: str) -> None:
    """The parser raises no other error, whatever follows the scheme."""
    for url in (text, f"redis://{text}", f"unix:///{text}"):
        assert outcome(url)


def outcome(url: str) -> str:
    """Return the canonical host, or the message of the violated rule."""
    try:
        return parse_address(url).canonical[0]
    except ValueError as refusal:
        return str(refusal) if str(refusal).startswith("must ") else ""
