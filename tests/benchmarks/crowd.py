"""A process that hosts many real agents, with real Redis connections but no API socket or signal handling.

    python -m tests.benchmarks.crowd '{"names": ["n1", …], …}'     (the fields of `AgentHostOptions`)

Prints each gain, loss and claim of leadership with the node and this host's time. Reads commands from
standard input: `crash NODE`, `release NODE` and, after either, `start NODE`.
"""

import asyncio
import gc
import json
import logging
import os
import sys
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from leader.agent.feature_wiring import make_agent
from leader.agent.runtime_files import AgentDirectories
from leader.base.clock import now_ns
from leader.base.open_file_limit import raise_limit
from leader.config.load import from_document
from leader.config.model import Config
from leader.election.configuration import compatibility_key
from leader.election.heartbeat import HeartbeatSender
from leader.election.rules.calls import HeartbeatReply, LeaseRequest, TakeLease
from leader.election.shutdown import ShutdownPlan
from leader.redis_client.factory import make_instances


@dataclass(frozen=True, slots=True)
class AgentHostOptions:
    """The names and settings of the agents in one process."""

    names: Sequence[str]
    elections: int
    urls: Sequence[str]
    lease: str
    directory: str
    spread_s: float
    """The period over which their starts are staggered."""

    def words(self) -> str:
        """Serialize the options as a command-line argument."""
        return json.dumps(asdict(self))


class ClaimReportingSender(HeartbeatSender):
    """A heartbeat sender that prints an event for each lease claim it sends."""

    async def send(
        self,
        calls: Sequence[LeaseRequest],
        *,
        registration: str,
        timeout_ns: int,
        prefetch: Sequence[tuple[str, ...]] = (),
    ) -> HeartbeatReply:
        """Print an event if the requests include a claim, then send them."""
        if any(isinstance(call.operation, TakeLease) for call in calls):
            print_event("claims", self.instance.keyspace.node, now_ns(), self.instance.name)
        return await super().send(calls, registration=registration, timeout_ns=timeout_ns, prefetch=prefetch)


def print_event(*words: object) -> None:
    """Print an event line for the parent process."""
    print(*words, flush=True)


class HostedAgent:
    """One in-process agent."""

    def __init__(self, name: str, config: Config, directory: Path) -> None:
        self.name = name
        directories = AgentDirectories(directory / "run", directory / "state")
        for place in (directories.runtime, directories.state):
            place.mkdir(parents=True, exist_ok=True)
        instances = make_instances(config)
        os.environ["LEADER_CRON_ROOT"] = "none"
        self._agent = make_agent(config, directories, directory / "s", instances)
        for worker in self._agent.workers.values():
            worker.sender = ClaimReportingSender(worker.instance, compatibility_key(config))
        self._agent.event_bus.subscribe(self._happened)
        self._task: asyncio.Task[None] | None = None

    def _happened(self, change: dict[str, object]) -> None:
        if change["event"] in ("gained", "lost"):
            print_event(change["event"], self.name, now_ns(), change["election"])

    def start(self) -> None:
        """Start the agent."""
        self._task = asyncio.create_task(self._agent.run(), name=self.name)

    async def release(self) -> None:
        """Shut down gracefully, handing over all leases."""
        assert self._task is not None
        self._agent.shutdown_signal.trigger(ShutdownPlan("it was told to"))
        await self._task

    async def crash(self) -> None:
        """Stop abruptly, without releasing any lease."""
        assert self._task is not None
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)
        for lane in self._agent.workers.values():
            await lane.instance.close()


def build_config(crowded: AgentHostOptions, name: str) -> Config:
    """Build the configuration of one agent."""
    return from_document(
        {
            "cluster": "bench",
            "node": {"name": name},
            "quorum": {"instances": list(crowded.urls), "lease": crowded.lease},
            "elections": {f"e{number}": {} for number in range(crowded.elections)},
        },
        "bench",
    )


async def host(crowded: AgentHostOptions) -> None:
    """Start all agents, then execute commands until standard input closes."""
    members: dict[str, HostedAgent] = {}
    gc.disable()  # a collection over the objects of hundreds of agents would pause them all
    begins = now_ns()
    for number, name in enumerate(crowded.names):
        due_s = crowded.spread_s * number / len(crowded.names) - (now_ns() - begins) / 1e9
        await asyncio.sleep(max(0, due_s))
        members[name] = start_agent(crowded, name)
    gc.freeze()
    gc.enable()
    print_event("started", "-", now_ns(), "-")
    reader = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(reader), sys.stdin
    )
    while line := (await reader.readline()).decode():
        what, name = line.split()
        match what:
            case "crash":
                await members[name].crash()
            case "release":
                await members[name].release()
            case "start":
                members[name] = start_agent(crowded, name)


def start_agent(crowded: AgentHostOptions, name: str) -> HostedAgent:
    """Create and start one agent."""
    member = HostedAgent(name, build_config(crowded, name), Path(crowded.directory) / name)
    member.start()
    return member


def main() -> None:
    """Host the agents described by the command-line argument."""
    logging.getLogger("leader").setLevel(logging.ERROR)
    raise_limit()
    asyncio.run(host(AgentHostOptions(**json.loads(sys.argv[1]))))


if __name__ == "__main__":
    main()
