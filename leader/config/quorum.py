"""Parsing of the [quorum] section: servers, lease and credentials.

This includes checks across keys: no duplicate servers, loopback for all or none, and matching TLS files.
"""

import os
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from leader.config import rules
from leader.config.address import Address, hide_password, parse_address
from leader.config.certificates import UnusableTlsError, client_context
from leader.config.model import InstanceConfig, PreviousQuorum, QuorumConfig, TlsConfig
from leader.config.secrets import read_password, warn_of_readers
from leader.config.table import ConfigTable, Findings, presentable

DEFAULT_LEASE_MS = 10_000
SHORTEST_LEASE_MS = 1_000
LONGEST_LEASE_MS = 3_600_000
MOST_INSTANCES = 15
LEASE = rules.duration(SHORTEST_LEASE_MS, LONGEST_LEASE_MS)

_INSTANCES = "quorum.instances"
_PREVIOUS = "quorum.previous"


class Listed(NamedTuple):
    """An entry of the server list: its name, configuration key and parsed URL."""

    name: str
    key: str
    address: Address


class Login(NamedTuple):
    """The user name and password for servers whose URLs contain neither."""

    username: str
    password: str


def read_quorum(table: ConfigTable, findings: Findings) -> QuorumConfig:
    """Parse [quorum] as far as possible, recording errors in `diagnostics`."""
    username = table.take("username", rules.text, "")
    password_file, password = read_password(table, findings)
    login = Login(username, password)
    listed = _listed(table, findings)
    _check_list(listed, _INSTANCES, findings)
    instances = tuple(_instance(entry, login) for entry in listed)
    lease_ms = table.take("lease", LEASE, DEFAULT_LEASE_MS, "LEADER_LEASE")
    tls = _tls(table.table("tls"), findings)
    quorum = QuorumConfig(
        instances=instances,
        lease_ms=lease_ms,
        generation=table.take("generation", rules.integer(1, rules.LARGEST_GENERATION), 1),
        tls=tls,
        username=username,
        password_file=password_file,
        previous=_previous(table, findings, instances, lease_ms, login),
    )
    if quorum.previous and quorum.generation == 1:
        rule = "must be 2 or more beside quorum.previous: each step of a change is a generation of its own"
        findings.refuse_value("quorum.generation", quorum.generation, rule)
    if any(instance.tls for instance in quorum.all_instances):
        _check_tls(tls, findings)
    elif "tls" in table:
        findings.note("quorum.tls", "has no effect, because no server uses rediss://")
    table.refuse_the_rest()
    return quorum


def _previous(
    table: ConfigTable, findings: Findings, now: tuple[InstanceConfig, ...], lease_ms: int, login: Login
) -> PreviousQuorum | None:
    """Parse [quorum.previous], if present. Omitted keys default to the current values."""
    before = table.table("previous")
    if "previous" not in table:
        return None
    key = f"{_PREVIOUS}.instances"
    given = before.raw("instances")
    previous_lease_ms = before.take("lease", LEASE, lease_ms)
    before.refuse_the_rest()
    if given is None:
        instances = now
    else:
        listed = _entries(given, key, findings)
        _check_list(listed, key, findings)
        instances = tuple(_the_same(_instance(entry, login), now, entry.key, findings) for entry in listed)
    if previous_lease_ms == lease_ms and {i.canonical for i in instances} == {i.canonical for i in now}:
        findings.refuse(_PREVIOUS, "has the same servers and lease as [quorum]: give the old values")
    return PreviousQuorum(instances, previous_lease_ms)


def _the_same(
    instance: InstanceConfig, now: tuple[InstanceConfig, ...], key: str, findings: Findings
) -> InstanceConfig:
    """Reuse the current list's entry for the same server, so that it has one name and one connection."""
    for other in now:
        if other.canonical == instance.canonical:
            return other
        if other.name == instance.name:
            rule = f"must have another name: in {_INSTANCES} that one is another server"
            findings.refuse_value(key, instance.name, rule)
    return instance


def _instance(entry: Listed, login: Login) -> InstanceConfig:
    address = entry.address
    own = bool(address.username or address.password)
    return InstanceConfig(
        name=entry.name,
        scheme=address.scheme,
        host=address.host,
        port=address.port,
        db=address.db,
        path=address.path,
        username=address.username if own else login.username,
        password=address.password if own else login.password,
        canonical=address.canonical,
        has_own_password=bool(address.password),
    )


def _listed(table: ConfigTable, findings: Findings) -> list[Listed]:
    """Return the configured servers in order. LEADER_QUORUM overrides the file."""
    given = table.raw("instances")
    urls = findings.environ.get("LEADER_QUORUM", "").split()
    if urls:
        findings.origins[_INSTANCES] = "LEADER_QUORUM"
        return _parsed(((f"LEADER_QUORUM[{at}]", "", url) for at, url in enumerate(urls)), findings)
    if given is None:
        findings.refuse(_INSTANCES, "is missing; list the URLs of the Redis servers, or set LEADER_QUORUM")
        return []
    return _entries(given, _INSTANCES, findings)


def _entries(given: object, key: str, findings: Findings) -> list[Listed]:
    """Parse a list of URLs, or a table of names and URLs."""
    match given:
        case []:
            findings.refuse_value(key, given, "must list the URL of at least one Redis server, better three")
        case list():
            return _parsed(((f"{key}[{at}]", "", url) for at, url in enumerate(given)), findings)
        case dict():
            return _parsed(((f"{key}.{name}", name, url) for name, url in given.items()), findings)
        case _:
            findings.refuse_value(
                key, presentable("", given), 'must be a list such as ["redis://10.0.0.11:6379"]'
            )
    return []


def _parsed(entries: Iterable[tuple[str, str, object]], findings: Findings) -> list[Listed]:
    """Parse (key, name, URL) entries, reporting and skipping invalid ones."""
    good = []
    for key, name, url in entries:
        shown_url = presentable(name, hide_password(url) if isinstance(url, str) else url)
        try:
            address = parse_address(rules.text(url))
            good.append(Listed(rules.name(name) if name else address.name, key, address))
        except ValueError as broken:
            findings.refuse_value(key, shown_url, str(broken))
            continue
        if address.password:
            findings.note(key, "holds a plain-text password; a quorum.password_file is safer")
        elif address.username:
            findings.note(
                key,
                "names a user without a password; if that is the password, write a colon before it, as in "
                "redis://:PASSWORD@HOST",
            )
    return good


def _check_list(listed: list[Listed], key: str, findings: Findings) -> None:
    """Check the server list for duplicates, mixed local and remote addresses, and size."""
    first: dict[tuple[str, int], Listed] = {}
    for entry in listed:
        host, port, db = entry.address.canonical
        earlier = first.setdefault((host, port), entry)
        if earlier is not entry:
            rule = f"must not be the same server as {earlier.key}, because each server has one vote"
            if db != earlier.address.db:
                rule += ", whatever the number of its database"
            findings.refuse_value(entry.key, entry.address.name, rule)
    local = [entry for entry in listed if entry.address.on_this_machine]
    if len(local) < len(listed):
        for entry in local:
            rule = "must be an address that means the same server on every node, as others of the list do"
            findings.refuse_value(entry.key, entry.address.name, rule)
    elif local:
        findings.note(key, "are all on this machine, so no other machine can share this quorum")
    _check_count(len(listed), key, findings)


def _check_count(count: int, key: str, findings: Findings) -> None:
    if count > MOST_INSTANCES:
        findings.refuse(key, f"must be at most {MOST_INSTANCES} servers, and {count} are listed")
    elif count == 1:
        findings.note(
            key, "has only one server: no node leads while it is down; three survive the loss of one"
        )
    elif count and count % 2 == 0:
        survives = count - (count // 2 + 1)
        better = f"as {count - 1} would: list {count - 1} or {count + 1}"
        findings.note(key, f"are {count}, which survive the loss of {survives or 'none'}, {better}")


def _tls(table: ConfigTable, findings: Findings) -> TlsConfig:
    tls = TlsConfig(
        ca_file=table.take("ca_file", _readable_file, ""),
        cert_file=table.take("cert_file", _readable_file, ""),
        key_file=table.take("key_file", _readable_file, ""),
        pinned_file=table.take("pinned_file", _readable_file, ""),
    )
    if tls.key_file:
        warn_of_readers(tls.key_file, "quorum.tls.key_file", findings)
    if tls.key_file and "cert_file" not in table:
        findings.refuse_value("quorum.tls.key_file", tls.key_file, "must have a cert_file beside it")
    if tls.pinned_file and tls.ca_file:
        findings.refuse_value("quorum.tls.pinned_file", tls.pinned_file, "must have no ca_file beside it")
    table.refuse_the_rest()
    return tls


def _check_tls(tls: TlsConfig, findings: Findings) -> None:
    """Report unusable TLS files. Expiry is not checked, since renewal needs no agent restart."""
    try:
        client_context(tls.ca_file, tls.cert_file, tls.key_file if tls.cert_file else "", tls.pinned_file)
    except UnusableTlsError as error:
        findings.refuse_value(f"quorum.tls.{error.key}", error.path, error.rule)


def _readable_file(value: object) -> str:
    path = rules.absolute_path(value)
    if not os.access(path, os.R_OK, effective_ids=True) or not Path(path).is_file():
        raise ValueError(f"must be a file that {rules.reader()} can read")
    return path
