"""Decide whether a host name or address refers to this machine."""

import socket
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import ip_address

from leader.config.address import is_loopback
from leader.config.model import RedisServerConfig

_ANY_PORT = 9


def local_addresses(host: str) -> list[str]:
    """Return the addresses of `host` that are assigned to this machine, except loopback ones."""
    return [address for address in resolve_host(host) if not is_loopback(address) and _is_assigned(address)]


def is_own_name(host: str) -> bool:
    """Return whether `host` is this machine's host name or resolves to a loopback address.

    Debian's /etc/hosts, for example, maps the machine's own name to 127.0.1.1.
    """
    is_host_name = host.lower().rstrip(".") == socket.gethostname().lower()
    return is_host_name or any(map(is_loopback, resolve_host(host)))


def can_listen_on(host: str) -> bool:
    """Return whether `host` is an address of this machine, or stands for all of them, as 0.0.0.0 does."""
    return any(
        ip_address(address).is_unspecified or is_loopback(address) or _is_assigned(address)
        for address in resolve_host(host)
    )


def hosted_servers(servers: Sequence[RedisServerConfig]) -> list[RedisServerConfig]:
    """Return those of these Redis servers that are on this machine, unless they are a development setup."""
    if any(is_loopback(server.canonical[0]) for server in servers):
        return []
    hosted = [server for server in servers if local_addresses(server.host) or is_own_name(server.host)]
    # Several servers that all share one machine are a development setup too.
    return hosted if len(hosted) == 1 or len(hosted) < len(servers) else []


def resolve_host(host: str) -> list[str]:
    """Return the IP addresses of `host`, or none if the lookup fails."""
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError:
        return []
    return list(dict.fromkeys(str(socket_address[0]) for *_, socket_address in found))


def _is_assigned(address: str) -> bool:
    """Return whether the IP address belongs to this machine.

    The check is a route lookup, which sends no packet. Binding alone proves nothing, because Linux can
    allow binding to any address (`ip_nonlocal_bind`). Listing the interfaces needs a netlink socket, which
    the Redis server's systemd unit forbids.
    """
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            if family == socket.AF_INET:  # else the source for a secondary address would be the primary one
                probe.bind((address, 0))
            probe.connect((address, _ANY_PORT))
            return bool(probe.getsockname()[0] == address)
    except OSError:
        return False


def source_address(host: str) -> str:
    """Return this machine's address on the route to `host`, or "" if there is none. No packet is sent."""
    for address in resolve_host(host):
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((address, _ANY_PORT))
            return str(probe.getsockname()[0])
    return ""
