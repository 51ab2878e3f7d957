"""Where the Redis servers run, so that a message can say "the Redis server on web3", and how to start it."""

from collections.abc import Mapping
from dataclasses import field
from enum import Enum, auto

from leader.base.immutable import immutable


class ServerLauncher(Enum):
    """What starts the Redis servers. A node assumes that the other nodes are installed like itself."""

    EXTERNAL = auto()
    """They are not leader's, so their units are unknown."""
    SYSTEMD = auto()
    """`leader-redis.service`."""
    COMMAND = auto()
    """`leader redis`, in a container or under another supervisor."""


@immutable
class ServerHosts:
    """The node on whose machine each Redis server runs, as far as that is known."""

    nodes: Mapping[str, str] = field(default_factory=dict)
    """By the server's name."""
    launcher: ServerLauncher = ServerLauncher.EXTERNAL

    def title(self, server: str) -> str:
        """Return what a sentence calls a server."""
        return (
            f"the Redis server on {self.nodes[server]}" if server in self.nodes else f"Redis server {server}"
        )
