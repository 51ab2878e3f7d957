"""Control of a pool of agents in several processes: start them, read their events and stop the leader.

Independent of any particular benchmark. Each process runs the `crowd` module.
"""

import os
import selectors
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from leader.base.clock import now_ns
from leader.election.rules.successors import rank_key
from tests.benchmarks.crowd import AgentHostOptions

PROCESSES, TOP_RANKED_COUNT = 3, 8
"""The number of processes for lower-ranked candidates, and the number of top-ranked candidates."""
NS_PER_S = 1_000_000_000


class AgentEvent(NamedTuple):
    """An agent's timestamped event: `gained` or `lost` for an election, or `claims` for an instance."""

    what: str
    node: str
    at: int
    where: str


@dataclass(frozen=True, slots=True)
class FailoverResult:
    """One failover: the time without a leader, the number of claimants and the winner's claim count."""

    leaderless_ms: float
    settling_ms: float
    """The time from the first claim by any node until there was a leader."""
    herd: int
    claims: int
    """The maximum number of claims that the winner sent to one instance."""


class AgentPool:
    """The processes that host the agents, and the leader of each election."""

    def __init__(self, processes: Sequence[subprocess.Popen[bytes]]) -> None:
        self.processes = processes
        self.holders: dict[str, str] = {}
        self._home: dict[str, subprocess.Popen[bytes]] = {}
        self._selector = selectors.DefaultSelector()
        self._rests = dict.fromkeys(processes, b"")
        self.started = 0
        for process in processes:
            assert process.stdout is not None
            self._selector.register(process.stdout, selectors.EVENT_READ, process)

    def listen(self, for_s: float) -> Iterator[AgentEvent]:
        """Yield events for `for_s` seconds."""
        until = now_ns() + int(for_s * NS_PER_S)
        while (left := until - now_ns()) > 0:
            for key, _ in self._selector.select(left / NS_PER_S):
                read = os.read(key.fd, 65_536)
                assert read, "a process of the crowd has ended"
                *lines, self._rests[key.data] = (self._rests[key.data] + read).split(b"\n")
                for line in lines:
                    yield self._take_in(key.data, line.decode())

    def wait(self, for_s: float) -> None:
        """Process events for `for_s` seconds."""
        for _ in self.listen(for_s):
            pass

    def _take_in(self, process: subprocess.Popen[bytes], line: str) -> AgentEvent:
        what, node, at, where = line.split()
        self._home[node] = process
        if what == "gained":
            self.holders[where] = node
        elif what == "lost" and self.holders.get(where) == node:
            del self.holders[where]
        self.started += what == "started"
        return AgentEvent(what, node, int(at), where)

    def settled(self, elections: int, within_s: float) -> bool:
        """Wait until all agents have started and each election has a leader; return False on timeout."""
        if self.started == len(self.processes) and len(self.holders) == elections:
            return True
        for _ in self.listen(within_s):
            if self.started == len(self.processes) and len(self.holders) == elections:
                return True
        return False

    def end_leader(self, how: str, within_s: float) -> FailoverResult | None:
        """Make the leader of the only election crash or release its lease, and measure the failover.

        Return None if waiting for the old or the new leader times out.
        """
        if not self.settled(1, within_s):
            return None
        ((election, leader),) = self.holders.items()
        del self.holders[election]
        began = now_ns()
        self._order(how, leader)
        claims: list[AgentEvent] = []
        ending = None
        for told in self.listen(within_s):
            if told.what == "claims" and told.node != leader:
                claims.append(told)
            if told.what == "gained":
                ending = _failover_result(began, told, [claim for claim in claims if claim.at <= told.at])
                break
        self._order("start", leader)
        return ending

    def _order(self, what: str, node: str) -> None:
        order = self._home[node].stdin
        assert order is not None
        order.write(f"{what} {node}\n".encode())
        order.flush()


def _failover_result(began: int, gained: AgentEvent, claims: Sequence[AgentEvent]) -> FailoverResult:
    own = [claim.where for claim in claims if claim.node == gained.node]
    return FailoverResult(
        (gained.at - began) / 1e6,
        (gained.at - min(claim.at for claim in claims)) / 1e6,
        len({claim.node for claim in claims}),
        max(map(own.count, own)),
    )


@contextmanager
def start_agent_pool(
    nodes: int, elections: int, urls: Sequence[str], lease: str, spread_s: float
) -> Iterator[AgentPool]:
    """Start agents over `spread_s` seconds, and kill their processes on exit.

    The top-ranked candidates get a separate process, and the other processes run at low priority. In
    production each has its own machine, so a thousand others handling a notification do not delay it.
    """
    names = sorted((f"n{number}" for number in range(nodes)), key=lambda name: rank_key("e0", name, 100))
    parts = [
        names[:TOP_RANKED_COUNT],
        *(names[TOP_RANKED_COUNT + number :: PROCESSES] for number in range(PROCESSES)),
    ]
    with tempfile.TemporaryDirectory(prefix="lb-") as directory:
        processes = []
        try:
            for number, part in enumerate(filter(None, parts)):
                crowded = AgentHostOptions(part, elections, urls, lease, directory, spread_s)
                processes.append(_start(crowded, Path(directory) / f"log{number}", gives_way=number > 0))
            yield AgentPool(processes)
        finally:
            for process in processes:
                process.kill()
                process.communicate()


def _start(crowded: AgentHostOptions, log: Path, *, gives_way: bool) -> subprocess.Popen[bytes]:
    command = [sys.executable, "-m", "tests.benchmarks.crowd", crowded.words()]
    with log.open("wb") as complaints:
        return subprocess.Popen(
            ["nice", "-n", "19", *command] if gives_way else command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=complaints,
            start_new_session=True,
        )
