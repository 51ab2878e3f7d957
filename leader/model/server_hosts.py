"""Where the Redis servers run, so that a message can say "the Redis server on web3", and how to start it."""

from collections.abc import Mapping, Sequence
from enum import Enum, auto

from leader.base.immutable import immutable
from leader.base.sentence import Sentence, list_mentions
from leader.model.faults import FaultText

START_UNIT = "systemctl start leader-redis"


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

    nodes: Mapping[str, str] = frozendict()
    """By the server's name."""
    launcher: ServerLauncher = ServerLauncher.EXTERNAL

    def title(self, *servers: str) -> str:
        """Return what a sentence calls these servers. It uses their names if any node is unknown."""
        noun, nodes = "Redis server" if len(servers) == 1 else "Redis servers", self._list_nodes(servers)
        return Sentence(t"the {noun} on {nodes}" if nodes else t"{noun} {servers:servers}")

    def start_advice(self, *servers: str) -> str:
        """Say how to start these servers; return "" if nothing is known about them."""
        nodes = self._list_nodes(servers)
        place = nodes or Sentence(
            "its machine" if len(servers) == 1 else t"the machines of {servers:servers}"
        )
        if self.launcher is ServerLauncher.SYSTEMD:
            return Sentence(t"run on {place}: {START_UNIT}")
        if self.launcher is ServerLauncher.COMMAND:
            return Sentence(t"start `leader redis`, or its container, on {place}")
        return Sentence(t"start Redis on {nodes}") if nodes else ""

    def silence_advice(self, server: str) -> str:
        """Say what to check if a node's server does not respond; return "" if its node is unknown."""
        if not (node := self.nodes.get(server)):
            return ""
        if self.launcher is ServerLauncher.SYSTEMD:
            return Sentence(t"check the network to {node:node}, and run there: systemctl status leader-redis")
        return Sentence(t"check the network to {node:node}, and that Redis runs there")

    def _list_nodes(self, servers: Sequence[str]) -> str:
        nodes = [self.nodes.get(server, "") for server in servers]
        return list_mentions("node", nodes) if all(nodes) else ""


@immutable
class ServerFault(FaultText):
    """Why a Redis server has no vote."""

    kind: str = ""
    """The `RedisFailureKind`, if a request has failed."""
    is_stopped: bool = False
    """Whether its machine responds, but nothing listens on its port."""
    is_silent: bool = False
    """Whether nothing responds, so that its machine or the network may be down."""

    @property
    def is_down(self) -> bool:
        """Whether it cannot be reached, as opposed to a server that responds with an error."""
        return self.is_stopped or self.is_silent
