"""`leader redis`: run this machine's Redis server, dedicated to the quorum.

The process execs the server and passes its settings on standard input, so no second file is needed.
"""

import os

import typer

from leader.config.load import load
from leader.setup.redis_server import (
    find_program,
    render_settings,
)


def redis(
    config: str = typer.Option("", "--config", "-c", help="The configuration file.", metavar="FILE"),
) -> None:
    """Run this machine's Redis server in the foreground, for a configuration that `leader setup` wrote.

    It stores nothing on disk, requires TLS and accepts only this cluster's agents. It listens on this
    machine's listed address, or on all interfaces if no listed address is local.
    """
    loaded = load(config or None)
    program, name = find_program()
    reading, writing = os.pipe()
    os.write(writing, render_settings(loaded).encode())
    os.close(writing)
    os.dup2(reading, 0)
    os.execv(program, [name, "-"])  # noqa: S606 - no shell is wanted
