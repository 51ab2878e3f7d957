"""Find, configure and run this machine's own Redis server."""

import os
import socket
import subprocess
from contextlib import closing
from hashlib import sha256
from threading import Timer
from typing import NoReturn

from leader.admin.setup.addresses import is_own_name, local_addresses
from leader.base.process_group import KillOnExitProcessGroup
from leader.config.model import Config, RedisServerConfig
from leader.errors import ConfigurationError, RedisServerUnusableError
from leader.redis_client.error_replies import MINIMAL_ACL
from leader.redis_client.executable import find_system_server, server_name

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
LOG_LINES = 5
TRIAL_TIMEOUT_S = 20
LOCALE = {"LC_ALL": "C"}
"""Recent servers exit if the configured locale is not installed."""


def find_program() -> tuple[str, str]:
    """Return the path of the server binary and the argv[0] that makes it act as a server.

    Debian's tools packages ship the same binary as `redis-check-rdb`; its name selects its behaviour.

    Raises:
        RedisServerUnusableError: neither Redis nor Valkey is installed.
    """
    if program := find_system_server():
        return str(program), server_name(program)
    raise RedisServerUnusableError(
        "no Redis (6.2 or later) or Valkey server was found on this machine: apt install redis-tools, or "
        "dnf install valkey"
    )


def exec_server(config: Config) -> NoReturn:
    """Replace this process with the Redis server."""
    program, name = find_program()
    instance, address = find_local_server(config) or (config.quorum.instances[0], ALL_INTERFACES)
    os.dup2(_pipe_from(render_settings(config, address, instance.port)), 0)
    os.execve(program, [name, "-"], os.environ | LOCALE)  # noqa: S606 - no shell is wanted


def check_server_starts(config: Config) -> None:
    """Start the server briefly on a spare loopback port, to detect faults such as a build without TLS.

    Raises:
        RedisServerUnusableError: the server is missing or does not start; the message quotes its log.
    """
    program, name = find_program()
    with socket.create_server(("127.0.0.1", 0)) as spare:
        settings = render_settings(config, *spare.getsockname())
    with closing(KillOnExitProcessGroup()) as group, os.fdopen(_pipe_from(settings)) as stdin:
        try:
            server = subprocess.Popen(  # noqa: S603
                [name, "-"],
                executable=program,
                stdin=stdin,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                errors="replace",
                env=os.environ | LOCALE,
                cwd="/",
                process_group=group.id,
            )
        except OSError as error:
            raise RedisServerUnusableError(
                f"the Redis server {program} does not start: {error.strerror}"
            ) from None
        log = ""
        timeout = Timer(TRIAL_TIMEOUT_S, group.close)
        with server:
            timeout.start()
            try:
                for line in server.stdout or ():
                    if "ready to accept connections" in line.lower():
                        return
                    log += line
            finally:
                timeout.cancel()
                server.kill()
    advice = " (install one that was built with TLS)" if "tls-port" in log or "TLS support" in log else ""
    raise RedisServerUnusableError(
        f"the Redis server {program} does not start{advice}: {log_tail(log) or 'no output'}"
    )


def log_tail(log: str) -> str:
    """Join the last lines of a log, for an error message."""
    return " | ".join([line.strip() for line in log.splitlines() if line.strip()][-LOG_LINES:])


def _pipe_from(text: str) -> int:
    """Return the read end of a pipe containing `text`, so that Redis needs no configuration file on disk."""
    reading, writing = os.pipe()
    os.write(writing, text.encode())
    os.close(writing)
    return reading


def render_settings(config: Config, address: str, port: int) -> str:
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
    return SETTINGS.format(
        port=port,
        address=address,
        certificate=quorum.tls.pinned_file,
        user=listed.username,
        digest=sha256(listed.password.encode()).hexdigest(),
        rights=MINIMAL_ACL.format(cluster=config.cluster),
    )


def runs_servers(config: Config) -> bool:
    """Return whether `leader` manages the cluster's Redis servers, rather than using external ones.

    Managed servers are recognized by the pinned TLS certificate in the configuration.
    """
    return bool(config.quorum.tls.pinned_file)


def find_local_server(config: Config) -> tuple[RedisServerConfig, str] | None:
    """Find the configured Redis server that should run on this machine.

    Return the server and the address to listen on, or None if there is no such server. If only its host
    name matches this machine, it listens on all interfaces, because its external IP address is unknown.
    """
    listed = config.quorum.all_instances if runs_servers(config) else ()
    for instance in listed:
        if addresses := local_addresses(instance.host):
            return instance, " ".join(addresses)
    return next(((instance, ALL_INTERFACES) for instance in listed if is_own_name(instance.host)), None)
