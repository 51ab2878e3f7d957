"""`leader redis`: this machine's Redis server of the quorum, made for votes alone.

The process becomes the server. Its settings travel on standard input, so there is no second file to keep.
"""

import os
import shutil
import socket
from hashlib import sha256
from ipaddress import ip_address

import typer

from leader.config.load import load
from leader.config.model import Config, InstanceConfig
from leader.errors import ConfigurationError, InstanceError
from leader.instances.error_replies import MINIMAL_ACL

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
EVERYWHERE = "* -::*"
PROGRAMS = ("redis-server", "valkey-server")


def redis(
    config: str = typer.Option("", "--config", "-c", help="The configuration file.", metavar="FILE"),
) -> None:
    """Run this machine's Redis server in the foreground, for a configuration that `leader setup` wrote.

    It keeps nothing on disk, speaks TLS only, and lets in agents of this cluster alone. It listens on the
    listed address that is this machine's, or on all if none is.
    """
    loaded = load(config or None)
    program, name = find_program()
    reading, writing = os.pipe()
    os.write(writing, settings(loaded).encode())
    os.close(writing)
    os.dup2(reading, 0)
    os.execv(program, [name, "-"])  # noqa: S606 - no shell is wanted


def find_program() -> tuple[str, str]:
    """The server's program, and the name that makes it one.

    Debian's packages of tools bring it as `redis-check-rdb`: one program, which goes by its name.

    Raises:
        InstanceError: there is none.
    """
    for name in PROGRAMS:
        for program in (name, name.replace("server", "check-rdb")):
            if found := shutil.which(program):
                return found, name
    raise InstanceError(
        "no Redis or Valkey server was found on this machine: apt install redis-tools, or dnf install valkey"
    )


def settings(config: Config) -> str:
    """What the server is told.

    Raises:
        ConfigurationError: the configuration is for servers that others run.
    """
    quorum = config.quorum
    listed = quorum.instances[0]
    if not (runs_servers(config) and listed.username and listed.password):
        raise ConfigurationError(
            f"{config.source} lists servers that others run: `leader redis` needs username, password_file "
            "and tls.pinned_file under [quorum], as `leader setup` writes them"
        )
    own, address = own_server(config) or (listed, EVERYWHERE)
    return SETTINGS.format(
        port=own.port,
        address=address,
        certificate=quorum.tls.pinned_file,
        user=listed.username,
        digest=sha256(listed.password.encode()).hexdigest(),
        rights=MINIMAL_ACL.format(cluster=config.cluster),
    )


def runs_servers(config: Config) -> bool:
    """Whether the nodes run the servers themselves, with a certificate that all of them have."""
    return bool(config.quorum.tls.pinned_file)


def own_server(config: Config) -> tuple[InstanceConfig, str] | None:
    """The server that is listed under an address of this machine, and that address."""
    listed = config.quorum.all_instances if runs_servers(config) else ()
    return next(((one, address) for one in listed for address in _addresses(one) if _is_ours(address)), None)


def _addresses(instance: InstanceConfig) -> list[str]:
    """Those of its host that other machines can reach; none while nobody knows them."""
    try:
        found = socket.getaddrinfo(instance.host, None, type=socket.SOCK_STREAM)
    except OSError:
        return []
    addresses = [str(place[0]) for *_, place in found]
    return [address for address in addresses if not ip_address(address).is_loopback]


def _is_ours(address: str) -> bool:
    """Whether somebody could listen there."""
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as trial:
        try:
            trial.bind((address, 0))
        except OSError:
            return False
    return True
