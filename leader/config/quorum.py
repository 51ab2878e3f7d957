"""Parsing of the [quorum] section: servers, lease and credentials.

This includes checks across keys: no duplicate servers, loopback for all or none, and matching TLS files.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

from leader.config import rules
from leader.config.address import UNVERIFIED_TLS_OPTION, RedisAddress, parse_address
from leader.config.certificates import TlsFileError, client_context
from leader.config.declaration import declared_keys
from leader.config.model import (
    LEASE_DURATION,
    PreviousQuorumConfig,
    QuorumConfig,
    RedisServerConfig,
    TlsConfig,
)
from leader.config.redaction import redact_value
from leader.config.secrets import read_password, warn_if_exposed
from leader.config.table import ConfigDiagnostics, TomlTableReader

DEFAULT_LEASE_MS = QuorumConfig.lease_ms
MAX_INSTANCES = 15
LEASE = LEASE_DURATION.parse

_INSTANCES = "quorum.instances"
_PREVIOUS = "quorum.previous"


class ServerListEntry(NamedTuple):
    """A Redis server listed in the configuration: its name, configuration key and parsed URL."""

    name: str
    key: str
    address: RedisAddress


class RedisLogin(NamedTuple):
    """The default Redis user name and password, for server URLs that lack them."""

    username: str
    password: str


def read_quorum(table: TomlTableReader, diagnostics: ConfigDiagnostics) -> QuorumConfig:
    """Parse [quorum] as far as possible, recording errors in `diagnostics`."""
    keys = declared_keys(QuorumConfig)
    username = table.take_declared(keys["username"], "")
    password_file, password = read_password(table, diagnostics)
    login = RedisLogin(username, password)
    listed = _read_server_list(table, diagnostics)
    _check_list(listed, _INSTANCES, diagnostics)
    instances = tuple(_instance(entry, login) for entry in listed)
    lease_ms = table.take_declared(keys["lease"], DEFAULT_LEASE_MS)
    tls = _tls(table.table("tls"), diagnostics)
    quorum = table.take_remaining(QuorumConfig(instances, tls, lease_ms, username, password_file))
    quorum = replace(quorum, previous=_previous(table, diagnostics, instances, lease_ms, login))
    if quorum.previous and quorum.generation == 1:
        rule = "must be 2 or more beside quorum.previous: each step of a change is a generation of its own"
        diagnostics.add_value_error("quorum.generation", quorum.generation, rule)
    if any(instance.tls for instance in quorum.all_instances):
        _check_tls(tls, diagnostics)
        _check_unverified_servers(quorum, diagnostics)
    elif "tls" in table:
        diagnostics.note("quorum.tls", "has no effect, because no server uses rediss://")
    table.reject_unknown_keys()
    return quorum


def _previous(
    table: TomlTableReader,
    diagnostics: ConfigDiagnostics,
    current: tuple[RedisServerConfig, ...],
    lease_ms: int,
    login: RedisLogin,
) -> PreviousQuorumConfig | None:
    """Parse the [quorum.previous] section, or return None if it is absent.

    During a reconfiguration, it contains the old Redis servers and lease duration. Omitted keys default to
    the new values, `current` and `lease_ms`.
    """
    before = table.table("previous")
    if "previous" not in table:
        return None
    key = f"{_PREVIOUS}.instances"
    given = before.raw("instances")
    previous_lease_ms = before.take("lease", LEASE, lease_ms)
    before.reject_unknown_keys()
    if given is None:
        instances = current
    else:
        listed = _entries(given, key, diagnostics)
        _check_list(listed, key, diagnostics)
        instances = tuple(
            _reuse_current(_instance(entry, login), current, entry.key, diagnostics) for entry in listed
        )
    has_same_servers = {i.canonical for i in instances} == {i.canonical for i in current}
    if instances and has_same_servers and previous_lease_ms == lease_ms:
        diagnostics.add_error(_PREVIOUS, "has the same servers and lease as [quorum]: give the old values")
    return PreviousQuorumConfig(instances, previous_lease_ms)


def _reuse_current(
    instance: RedisServerConfig,
    current: tuple[RedisServerConfig, ...],
    key: str,
    diagnostics: ConfigDiagnostics,
) -> RedisServerConfig:
    """Look up a Redis server from the old server list (`instance`) in the new list (`current`).

    Return the entry with the same address, or `instance` if there is none. A server in both lists thus has
    one name and one connection. Record an error under `key` if two different servers have the same name.
    """
    for other in current:
        if other.canonical == instance.canonical:
            return other
        if other.name == instance.name:
            rule = f"must have another name: in {_INSTANCES} that one is another server"
            diagnostics.add_value_error(key, instance.name, rule)
    return instance


def _instance(entry: ServerListEntry, login: RedisLogin) -> RedisServerConfig:
    address = entry.address
    own = bool(address.username or address.password)
    return RedisServerConfig(
        name=entry.name,
        scheme=address.scheme,
        host=address.host,
        port=address.port,
        db=address.db,
        path=address.path,
        username=address.username if own else login.username,
        password=address.password or login.password,
        canonical=address.canonical,
        has_own_login=own,
        has_own_password=bool(address.password),
        verifies_certificate=address.verifies_certificate,
    )


def _read_server_list(table: TomlTableReader, diagnostics: ConfigDiagnostics) -> list[ServerListEntry]:
    """Return the configured servers in order. LEADER_QUORUM overrides the file."""
    given = table.raw("instances")
    urls = diagnostics.environ.get("LEADER_QUORUM", "").split()
    if urls:
        diagnostics.origins[_INSTANCES] = "LEADER_QUORUM"
        return _parse_entries(((f"LEADER_QUORUM[{at}]", "", url) for at, url in enumerate(urls)), diagnostics)
    if given is None:
        diagnostics.add_error(
            _INSTANCES, "is missing; list the URLs of the Redis servers, or set LEADER_QUORUM"
        )
        return []
    return _entries(given, _INSTANCES, diagnostics)


def _entries(given: object, key: str, diagnostics: ConfigDiagnostics) -> list[ServerListEntry]:
    """Parse the configured Redis servers: a list of URLs, or a TOML table that maps names to URLs."""
    match given:
        case list() | dict() if not given:
            diagnostics.add_value_error(
                key, given, "must list the URL of at least one Redis server, better three"
            )
        case list():
            return _parse_entries(((f"{key}[{at}]", "", url) for at, url in enumerate(given)), diagnostics)
        case dict():
            named = ((f"{key}.{redact_value(name)}", name, url) for name, url in given.items())
            return _parse_entries(named, diagnostics)
        case _:
            diagnostics.add_error(key, 'must be a list such as ["redis://10.0.0.11:6379"]')
    return []


def _parse_entries(
    entries: Iterable[tuple[str, str, object]], diagnostics: ConfigDiagnostics
) -> list[ServerListEntry]:
    """Parse Redis servers given as (configuration key, server name, URL); return none if any is invalid.

    No message quotes an invalid URL, since its password could be anywhere. The valid ones beside it are not
    safe either: LEADER_QUORUM splits `redis://pass word@host` at the space, which makes `pass` a host.
    """
    good, is_valid = [], True
    for key, name, url in entries:
        try:
            address = parse_address(rules.text(url))
            good.append(ServerListEntry(rules.name(name) if name else address.name, key, address))
        except ValueError as error:
            diagnostics.add_error(key, str(error))
            is_valid = False
            continue
        if not address.verifies_certificate:
            diagnostics.note(
                key,
                "accepts any certificate: whoever intercepts the connection can read the password, "
                "and cast that server's vote",
            )
        if address.password:
            diagnostics.note(key, "holds a plain-text password; a quorum.password_file is safer")
        elif address.username:
            diagnostics.note(
                key,
                "names a user, who logs in with quorum.password_file; if that name is the password, "
                "write a colon before it, as in redis://:PASSWORD@HOST",
            )
    return good if is_valid else []


def _check_list(listed: list[ServerListEntry], key: str, diagnostics: ConfigDiagnostics) -> None:
    """Validate the list of Redis servers, recording problems in `diagnostics`.

    It must not repeat a server, mix loopback with remote addresses, or have too many entries.
    """
    first: dict[tuple[str, int], ServerListEntry] = {}
    for entry in listed:
        host, port, db = entry.address.canonical
        earlier = first.setdefault((host, port), entry)
        if earlier is not entry:
            rule = f"must not be the same server as {earlier.key}, because each server has one vote"
            if db != earlier.address.db:
                rule += ", whatever the number of its database"
            diagnostics.add_value_error(entry.key, entry.address.name, rule)
    local = [entry for entry in listed if entry.address.on_this_machine]
    if len(local) < len(listed):
        for entry in local:
            rule = "must be an address that means the same server on every node, as others of the list do"
            diagnostics.add_value_error(entry.key, entry.address.name, rule)
    elif local:
        diagnostics.note(key, "are all on this machine, so no other machine can share this quorum")
    _check_count(len(listed), key, diagnostics)


def _check_count(count: int, key: str, diagnostics: ConfigDiagnostics) -> None:
    if count > MAX_INSTANCES:
        diagnostics.add_error(key, f"must be at most {MAX_INSTANCES} servers, and {count} are listed")
    elif count == 1:
        diagnostics.note(
            key, "has only one server: no node leads while it is down; three survive the loss of one"
        )
    elif count and count % 2 == 0:
        survives = count - (count // 2 + 1)
        better = f"as {count - 1} would: list {count - 1} or {count + 1}"
        diagnostics.note(key, f"are {count}, which survive the loss of {survives or 'none'}, {better}")


def _tls(table: TomlTableReader, diagnostics: ConfigDiagnostics) -> TlsConfig:
    tls = table.take_remaining(TlsConfig())
    if tls.key_file:
        warn_if_exposed(tls.key_file, "quorum.tls.key_file", diagnostics)
    if tls.key_file and "cert_file" not in table:
        diagnostics.add_value_error("quorum.tls.key_file", tls.key_file, "must have a cert_file beside it")
    if tls.pinned_file and tls.ca_file:
        diagnostics.add_value_error(
            "quorum.tls.pinned_file", tls.pinned_file, "must have no ca_file beside it"
        )
    table.reject_unknown_keys()
    # Without its unreadable key file, the certificate would get a second error, for containing no key.
    return replace(tls, cert_file="") if "key_file" in table and not tls.key_file else tls


def _check_tls(tls: TlsConfig, diagnostics: ConfigDiagnostics) -> None:
    """Record an error if the TLS certificates or key cannot be loaded.

    Expiry dates are not checked, because a certificate can be renewed while the agent is running.
    """
    try:
        client_context(tls.ca_file, tls.cert_file, tls.key_file if tls.cert_file else "", tls.pinned_file)
    except TlsFileError as error:
        diagnostics.add_value_error(
            f"quorum.tls.{error.key}", error.path, error.rule, is_temporary=error.is_temporary
        )


def _check_unverified_servers(quorum: QuorumConfig, diagnostics: ConfigDiagnostics) -> None:
    """Record an error if a URL would turn off the verification that a TLS file asks for."""
    if all(instance.verifies_certificate for instance in quorum.all_instances):
        return
    for key, path in (("ca_file", quorum.tls.ca_file), ("pinned_file", quorum.tls.pinned_file)):
        if path:
            rule = f"must have no URL with {UNVERIFIED_TLS_OPTION} beside it, which would ignore this file"
            diagnostics.add_value_error(f"quorum.tls.{key}", path, rule)
