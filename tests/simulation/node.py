"""A machine that runs one agent at a time: its clocks, its disk, its starts and ends."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Protocol

from leader.agent.shutdown import ShutdownPlan
from leader.protocol.calls import QuorumConfiguration
from leader.protocol.events import (
    EligibilityChanged,
    HandoverAnnounced,
    LeadershipEndCause,
    StepDownRequested,
)
from leader.protocol.quorum import JointQuorum
from leader.protocol.resume import LeaseResumeScope
from tests.simulation.agent import Agent
from tests.simulation.clock import BootClock
from tests.simulation.machine import Disk, Habits, Setup
from tests.simulation.network import Network
from tests.simulation.promises import Promises
from tests.simulation.timeline import LEASE_MS, WALL_MS


class Job(Protocol):
    """What else runs on a machine."""

    def die(self) -> None:
        """End with the machine."""


@dataclass(slots=True)
class Node:
    """One machine. `place` tells it from a copy that has the same node name."""

    name: str
    network: Network
    promises: Promises
    elections: tuple[str, ...]
    voters: JointQuorum
    configuration: QuorumConfiguration
    clock: BootClock = field(default_factory=BootClock)
    priority: int = 100
    wall_ms: int = WALL_MS
    habits: Habits = field(default_factory=Habits)
    place: str = ""
    machine: str = ""
    boot: int = 1
    directory: int = 1
    preempt: bool = False
    preempt_delay_ms: int = 3 * LEASE_MS
    allowed: bool = True
    fit: bool = True
    disk: Disk = field(default_factory=Disk)
    agent: Agent | None = None
    agent_type: type[Agent] = Agent
    hooked: bool = False
    """Whether its operator has hooks."""
    jobs: list[Job] = field(default_factory=list)
    """What was started here beside the agent; the agent's end is nothing to it."""

    _is_followed: bool = False
    """Whether a process is on its way that takes another one's place."""

    def __post_init__(self) -> None:
        self.place = self.place or self.name
        self.machine = self.machine or self.place

    @property
    def resume_place(self) -> LeaseResumeScope:
        """Where this node's file of holders stands."""
        return LeaseResumeScope(
            boot=f"{self.machine}-{self.boot}",
            machine=self.machine,
            directory=str(self.directory),
            cluster="simulated",
            node=self.name,
            configuration=self.configuration,
        )

    # Starts and ends of its agent.

    def start(self) -> None:
        """Start an agent, if none runs."""
        if self.agent is not None:
            return
        self.network.time.tell(f"{self.place} starts")
        agent = self.agent_type(self._setup(), self.place, self.network, self.promises, self.disk)
        self.agent = self.network.recipients[self.place] = agent
        agent.start()
        if not (self.allowed and self.fit):
            self._tell_contention()

    def _setup(self) -> Setup:
        return Setup(
            node=self.name,
            incarnation=self.network.time.unique(self.place),
            resume_place=self.resume_place,
            clock=self.clock,
            wall_ms=self.wall_ms,
            priority=self.priority,
            elections=self.elections,
            voters=self.voters,
            configuration=self.configuration,
            habits=self.habits,
            preempt=self.preempt,
            preempt_delay_ms=self.preempt_delay_ms,
            hooked=self.elections if self.hooked else (),
        )

    def crash(self) -> None:
        """End the agent at once, whatever it was doing."""
        self._is_followed = False
        if self.agent is not None:
            self.network.time.tell(f"{self.place} crashes")
            self._end()

    def _end(self) -> None:
        if self.agent is not None:
            self.agent.die()
            self.agent = None
            del self.network.recipients[self.place]

    def reboot(self) -> None:
        """Crash with all that runs here, and lose the boot that the file of holders is worth something in."""
        self.crash()
        jobs, self.jobs = self.jobs, []
        for job in jobs:
            job.die()
        self.boot += 1
        self.promises.hooks.reboot(self.disk)
        self.network.time.tell(f"{self.place} has rebooted")

    def stop(self) -> None:
        """Stop cleanly, as by SIGTERM: hand all over, and end then."""

        def gone() -> None:
            self.network.time.tell(f"{self.place} has stopped")
            self.promises.hooks.left(agent)
            self._end()

        agent = self.agent
        if agent is not None:
            agent.leave(ShutdownPlan("stopping"), gone)

    def reload(self, keeps: Iterable[str] | None = None, then: Callable[[], None] = lambda: None) -> None:
        """Let its agent take its own place, as by SIGHUP: the next one resumes these elections, or all.

        `then` is called in between: the next one may have another configuration.
        """

        def gone() -> None:
            self.network.time.tell(f"{self.place} takes its own place")
            self.promises.hooks.left(agent)
            self._end()
            then()
            self._is_followed = True
            self.network.time.after(self.habits.start_ns(), follow)

        def follow() -> None:
            if self._is_followed:
                self.start()

        agent = self.agent
        if agent is not None:
            kept = frozenset(self.elections if keeps is None else keeps)
            agent.leave(ShutdownPlan("reloading", kept, is_reload=True), gone)

    # What its operator does.

    def announce(self) -> None:
        """Tell the agent that the leader is about to hand over to it."""
        if self.agent is not None:
            self.agent.tell(HandoverAnnounced())

    def step_down(self, successor: str | None = None) -> None:
        """Tell the agent to hand over, whatever it knows of the others."""
        if self.agent is not None:
            self.agent.tell(StepDownRequested("asked", successor))

    def ask_to_step_down(self, to: str | None = None) -> None:
        """Ask the agent to hand over; it refuses where it sees nobody that could follow."""
        if self.agent is not None:
            self.agent.ask_to_step_down(to)

    def drain(self, election: str, patience_ns: int, to: str | None = None) -> None:
        """Ask the agent to hand over once its jobs have ended, and give up after so long."""
        if self.agent is not None:
            self.agent.work.drain(election, to, patience_ns)

    def begin_run(self, election: str, length_ns: int) -> None:
        """Start a plain `once` run, if the agent leads."""
        if self.agent is not None:
            self.agent.work.begin_run(election, length_ns)

    def begin_job(self, election: str, length_ns: int) -> None:
        """Start a job under the agent's leadership, if there is one."""
        if self.agent is not None:
            self.agent.work.begin(election, length_ns)

    def allow(self, *, allowed: bool) -> None:
        """Let this node contend, or pause it."""
        self.allowed = allowed
        self._tell_contention()

    def turn(self, *, fit: bool) -> None:
        """Let this node be fit to lead, or unfit."""
        self.fit = fit
        self._tell_contention()

    def _tell_contention(self) -> None:
        if self.agent is not None:
            self.agent.allowed, self.agent.fit = self.allowed, self.fit
            cause = LeadershipEndCause.UNFIT if self.allowed else LeadershipEndCause.PAUSED
            contends = self.allowed and self.fit
            self.agent.tell(EligibilityChanged(contends, "" if contends else str(cause), cause))

    def copied(self, place: str) -> "Node":
        """The same node once more, on the same machine, with a copy of its runtime directory."""
        return Node(
            name=self.name,
            network=self.network,
            promises=self.promises,
            elections=self.elections,
            voters=self.voters,
            configuration=self.configuration,
            clock=self.clock,
            priority=self.priority,
            place=place,
            machine=self.machine,
            boot=self.boot,
            directory=self.directory + 1,
            habits=self.habits,
            preempt=self.preempt,
            preempt_delay_ms=self.preempt_delay_ms,
            disk=Disk(runtime=self.disk.runtime),
            agent_type=self.agent_type,
        )
