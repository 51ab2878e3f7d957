"""`leader redis`: run this machine's Redis server, dedicated to the quorum."""

import typer

from leader.admin.setup.redis_server import exec_server
from leader.cli.start_retry import retry_temporary_faults
from leader.config.load import load_for_redis_server


def redis(
    config: str = typer.Option("", "--config", "-c", help="The configuration file.", metavar="FILE"),
) -> None:
    """Run this machine's Redis server in the foreground, for a configuration that `leader setup` wrote.

    It stores nothing on disk, so it needs no backup. It requires TLS and accepts only this cluster's agents.
    It listens on this machine's address in quorum.instances. If the machine has none of those addresses, as
    behind NAT, it listens on all interfaces; use a firewall to restrict that.
    """
    exec_server(retry_temporary_faults(lambda: load_for_redis_server(config or None)))
