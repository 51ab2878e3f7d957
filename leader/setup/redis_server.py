"""Find and configure this machine's own Redis server."""

import socket
from hashlib import sha256
from ipaddress import ip_address

from leader.config.model import Config, InstanceConfig
from leader.errors import ConfigurationError, InstanceError
from leader.instances.error_replies import MINIMAL_ACL
from leader.instances.executable import find_system_server, server_name

SETTINGS = """\
port 0
tls-port {port}
bind {address}
protected-mode no
tls-cert-file "{certificate}"
tls-key-file "{certificate}"
tls-ca-cert-file "{certificate}"
tls-auth-clients no
save ""
appendonly no
maxmemory 256mb
maxmemory-policy noeviction
user default off
user {user} on #{digest} {rights}
"""
ALL_INTERFACES = "* -::*"


def find_program() -> tuple[str, str]:
    """Return the path of the server binary and the argv[0] that makes it act as a server.

    Debian's tools packages ship the same binary as `redis-check-rdb`; its name selects its behaviour.

    Raises:
        InstanceError: neither Redis nor Valkey is installed.
    """
    if program := find_system_server():
        return str(program), server_name(program)
    raise InstanceError(
        "no Redis or Valkey server was found on this machine: apt install redis-tools, or dnf install valkey"
    )


def render_settings(config: Config) -> str:
    """Render the Redis server's configuration.

    Raises:
        ConfigurationError: the configuration lists externally managed servers.
    """
    quorum = config.quorum
    listed = quorum.instances[0]
    if not (runs_servers(config) and listed.username and listed.password):
        raise ConfigurationError(
            f"{config.source} lists externally managed servers: `leader redis` needs username, password_file "
            "and tls.pinned_file under [quorum], as `leader setup` writes them"
        )
    own, address = find_local_server(config) or (listed, ALL_INTERFACES)
    return SETTINGS.format(
        port=own.port,
        address=address,
        certificate=quorum.tls.pinned_file,
        user=listed.username,
        digest=sha256(listed.password.encode()).hexdigest(),
        rights=MINIMAL_ACL.format(cluster=config.cluster),
    )


def runs_servers(config: Config) -> bool:
    """Return whether the nodes run their own Redis servers, with a shared certificate."""
    return bool(config.quorum.tls.pinned_file)


def find_local_server(config: Config) -> tuple[InstanceConfig, str] | None:
    """Return the listed Redis server that has a local address, and that address, if any."""
    listed = config.quorum.all_instances if runs_servers(config) else ()
    return next(
        (
            (instance, address)
            for instance in listed
            for address in _addresses(instance)
            if _is_local(address)
        ),
        None,
    )


def _addresses(instance: InstanceConfig) -> list[str]:
    """Resolve a server's host to its non-loopback addresses; return none if the lookup fails."""
    try:
        found = socket.getaddrinfo(instance.host, None, type=socket.SOCK_STREAM)
    except OSError:
        return []
    addresses = [str(socket_address[0]) for *_, socket_address in found]
    return [address for address in addresses if not ip_address(address).is_loopback]


def _is_local(address: str) -> bool:
    """Return whether this machine can bind to the address."""
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
        try:
            probe.bind((address, 0))
        except OSError:
            return False
    return True
