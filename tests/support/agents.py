"""Clusters of real agents on real Redis servers.

Each node has directories, a configuration and a log of its own. All processes are in one group that ends
with the tests.
"""

import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Self

from leader.base.process_group import KillOnExitProcessGroup
from tests.support.node import (
    CLUSTER,
    HEARTBEAT_S,
    LEASE_MS,
    LEASE_S,
    LEASE_VALIDITY_S,
    PROJECT,
    Node,
    ProcessResult,
    Settings,
)
from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.support.ports import reserve_ports
from tests.support.redis_servers import RedisServers

__all__ = [
    "CLUSTER",
    "HEARTBEAT_S",
    "LEASE_MS",
    "LEASE_S",
    "LEASE_VALIDITY_S",
    "PROJECT",
    "Cluster",
    "Node",
    "ProcessResult",
    "Settings",
    "log_tails",
    "quorum_of",
    "record_of",
    "short_directory",
    "term_of",
]

MAX_REPORTED_LOG_CHARS = 8000
SETTLE_POLL_S = 0.1
"""Each check takes about ten requests, which compete for the CPU with the agents that are starting."""


@contextmanager
def short_directory() -> Iterator[Path]:
    """Yield a temporary directory whose path is short enough for Unix sockets."""
    directory = Path(tempfile.mkdtemp(prefix="ldr-"))
    try:
        yield directory
    except Exception as error:
        # The files are deleted before the failure is reported, and a race may not recur.
        if logs := log_tails(directory):
            error.add_note(logs)
        raise
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def log_tails(directory: Path) -> str:
    """Return the end of the log of each node in this directory, for a failure report."""
    return "\n".join(
        f"{log.parent.name}:\n{log.read_text(errors='replace')[-MAX_REPORTED_LOG_CHARS:]}"
        for log in sorted(directory.glob("*/log"))
        if log.is_file()
    )


class Cluster:
    """Nodes that share one quorum."""

    def __init__(
        self, directory: Path, settings: Settings, names: str = "abc", quorum: RedisServers | None = None
    ) -> None:
        """Create the nodes. `quorum` optionally gives access to the servers behind the URLs."""
        self.directory = directory
        self.quorum = quorum
        self.settings = settings
        self.group = KillOnExitProcessGroup()
        self.nodes = {name: Node(name, directory, settings, self.group) for name in names}

    def __enter__(self) -> Self:
        """Start all agents, and return once they see each other."""
        try:
            self._start_stopped_nodes()
            until(self._nodes_see_each_other, "all nodes see each other", poll_s=SETTLE_POLL_S)
        except BaseException as error:
            # A failed __enter__ gets no __exit__, and leaked agents would slow down other tests.
            self.__exit__(type(error))
            raise
        return self

    def _start_stopped_nodes(self) -> None:
        stopped = [node for node in self.nodes.values() if not node.runs]
        for node in stopped:
            node.start(wait=False)
        for node in stopped:
            until(node.answers, f"{node} answers")

    def _nodes_see_each_other(self) -> bool:
        """Return whether every node lists all other nodes."""
        for node in self.nodes.values():
            known = {entry["name"] for entry in node.status()["nodes"]}
            if any(other.name not in known for other in self.others(node)):
                return False
        return True

    def __exit__(self, kind: object = None, *_: object) -> None:
        if kind is None:
            self._hand_over()
        self.kill()

    def kill(self) -> None:
        """Kill all agents and commands."""
        self.group.close()
        for node in self.nodes.values():
            node.kill()

    def _hand_over(self) -> None:
        """Stop the agents, so that the next ones on these servers need not wait for a lease to run out."""
        running = [node for node in self.nodes.values() if node.runs]
        for node in running:
            node.signal(signal.SIGTERM)
        for node in running:
            with suppress(subprocess.TimeoutExpired):
                node.wait(LEASE_S)

    def add(self, name: str, settings: Settings | None = None) -> Node:
        """Add a node without starting its agent."""
        node = Node(name, self.directory, settings or self.settings, self.group)
        self.nodes[name] = node
        return node

    @contextmanager
    def added(self, name: str, settings: Settings | None = None) -> Iterator[Node]:
        """Add a node for the duration of the block, without starting its agent."""
        node = self.add(name, settings)
        try:
            yield node
        finally:
            self.remove(node)

    def remove(self, node: Node) -> None:
        """Kill an added node, and remove it and its files."""
        node.kill()
        del self.nodes[node.name]
        shutil.rmtree(node.directory)

    def leader(self, election: str = "default") -> Node | None:
        """Return the node whose agent reports that it leads, if any."""
        running = [node for node in self.nodes.values() if node.runs]
        return next((node for node in running if node.leads(election)), None)

    def wait_for_leader(self, election: str = "default", *, other_than: Node | None = None) -> Node:
        """Wait for a leader that is not `other_than`, and return it."""

        def leader() -> Node | None:
            found = self.leader(election)
            return found if found is not other_than else None

        return until(leader, f"a node leads {election}, other than {other_than}")

    def others(self, node: Node) -> list[Node]:
        """Return all nodes except `node`."""
        return [other for other in self.nodes.values() if other is not node]

    @contextmanager
    def alone(self, node: Node) -> Iterator[None]:
        """Suspend all other agents during the block, so that this node's speed does not matter."""
        with ExitStack() as stack:
            for other in self.others(node):
                stack.enter_context(other.paused())
            yield

    def settle(self, instances: int = 3) -> Node:
        """Start stopped nodes; return the leader once it holds `instances` servers and discovery is done."""
        self._start_stopped_nodes()

        def settled() -> Node:
            """Raise LookupError with the unmet condition, which `until` reports at its deadline."""
            leader = self.leader()
            if leader is None:
                raise LookupError("no node leads")
            status, votes = leader.status(), leader.votes()
            lease_ms = status["lease_ms"]  # a test may have given the nodes another lease than the cluster's
            if sum(self._is_renewed(vote, leader, lease_ms) for vote in votes) < instances:
                raise LookupError(f"too few recent renewals: {votes}")
            if not self._servers_hold_lease(instances):
                raise LookupError("too few servers hold the lease")
            known = [node.leadership() for node in self.nodes.values()]
            if not all(answer and answer.holder == leader.name for answer in known):
                raise LookupError(f"not all nodes know that {leader} leads: {known}")
            entries = status["nodes"]
            ready = {entry["name"] for entry in entries if self._is_ready(entry, lease_ms)}
            if not (ready >= self.nodes.keys() and self._nodes_see_each_other()):
                raise LookupError(f"not all nodes are ready and see each other: {entries}")
            if not self.all_listen():
                raise LookupError("not all nodes are subscribed to all servers")
            return leader

        return until(settled, "the cluster settles", poll_s=SETTLE_POLL_S)

    def _is_ready(self, entry: dict[str, Any], lease_ms: int) -> bool:
        """Return whether a node has registered recently and sees a majority."""
        return bool(entry["sees_majority"] and entry["seen_ms_ago"] < lease_ms * 3 / 4)

    def _is_renewed(self, vote: dict[str, Any], leader: Node, lease_ms: int) -> bool:
        """Return whether an instance has recently renewed the leader's lease."""
        held = vote["state"] == "held" and vote["holder"] == leader.name
        return bool(held and vote["standing_ms"] < lease_ms / 2)

    def _servers_hold_lease(self, instances: int) -> bool:
        """Ask the servers themselves, since an agent may still show a vote from before a flush."""
        if self.quorum is None:
            return True
        records = [record_of(self.quorum, index) for index in range(len(self.quorum.urls))]
        return sum(record.get("state") == "held" for record in records) >= instances

    def logs(self) -> str:
        """Return all agents' logs."""
        return "\n".join(f"{node}:\n{node.log()}" for node in self.nodes.values())

    def all_listen(self) -> bool:
        """Return whether every node is subscribed to every instance's notifications."""
        channel = f"leader:{CLUSTER}:0"
        count = len(self.quorum.urls) if self.quorum else 0
        replies = [self.quorum.execute(i, "PUBSUB", "NUMSUB", channel) for i in range(count) if self.quorum]
        return all(reply.endswith(f":{len(self.nodes)}\r\n".encode()) for reply in replies)


def term_of(node: Node, election: str = "default") -> int:
    """Return the leader's term as known to this node."""
    answer = node.leadership(election, WAIT_TIMEOUT_S)
    assert answer is not None, f"{node} does not answer"
    return answer.term


def record_of(quorum: RedisServers, index: int, election: str = "default") -> dict[str, str]:
    """Return the raw fields of an election's record on one server."""
    reply = quorum.execute(index, "HGETALL", f"leader:{CLUSTER}:election:{election}").decode().split("\r\n")
    words = reply[2::2]
    return dict(zip(words[::2], words[1::2], strict=False))


@contextmanager
def quorum_of(
    count: int = 3, *, transport: str = "unix", save: bool = False, options: Sequence[str] = ()
) -> Iterator[RedisServers]:
    """Run real Redis servers in a temporary directory."""
    with short_directory() as directory:
        quorum = RedisServers(
            directory, count, "tcp" if transport == "tcp" else "unix", save=save, options=options
        )
        reserve_ports(quorum.urls)
        with quorum:
            yield quorum


def hang(quorum: RedisServers, count: int = 3) -> None:
    """Suspend the first `count` servers."""
    for index in range(count):
        quorum.hang(index)


@contextmanager
def hung(quorum: RedisServers, count: int = 3) -> Iterator[None]:
    """Suspend the first `count` servers during the block."""
    hang(quorum, count)
    try:
        yield
    finally:
        for index in range(count):
            quorum.resume(index)
