"""What the API server needs to know of the agent, and may ask of it, and nothing more.

The agent's shell implements `Source`, and `Control` for operators; the tests have their own, written by hand.
What an operator asks and is not granted raises `Refused`, with the sentence.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from leader.protocol.runs import Run
from leader.protocol.snapshot import AgentView, HistoryView, JobView, Leadership, PauseView
from leader.protocol.tick_claim import Tick, Wish
from leader.server.peers import Peer

Change = Mapping[str, object]
"""One change, ready for JSON: `{"event": "gained", "election", "term", "node", "reason", "at"}`."""

EventListener = Callable[[Change], None]
Leave = Callable[[], None]
"""Ends what a listener was given for."""


@dataclass(frozen=True, slots=True)
class About:
    """What never changes while an agent runs; `lease_ms` is the lease duration."""

    cluster: str
    node: str
    lease_ms: int


# What was counted.

INCIDENTS = ("frozen", "suspended", "clock-jumped")
"""What may befall the process or the machine."""


@dataclass(frozen=True, slots=True)
class Histogram:
    """How many durations were at most so many seconds, for each bound, and how many there were."""

    at_most: tuple[tuple[float, int], ...]
    count: int
    total_s: float


@dataclass(frozen=True, slots=True)
class Figures:
    """What an agent has counted since it started: it only grows. What is so now is in the read model."""

    gained: Mapping[str, int] = field(default_factory=dict)
    """Leaderships that this node has won, by election."""
    resumed: Mapping[str, int] = field(default_factory=dict)
    """Leaderships that went on after a restart, by election."""
    lost: Mapping[tuple[str, str], int] = field(default_factory=dict)
    """By election and cause."""
    failed_claims: Mapping[str, int] = field(default_factory=dict)
    incidents: Mapping[str, int] = field(default_factory=dict)
    """What befell the process or the machine, by kind."""
    round_trips: Mapping[str, Histogram] = field(default_factory=dict)
    """By instance."""
    runs: Mapping[tuple[str, str], int] = field(default_factory=dict)
    """What became of ticks on any node, by job and result, as far as this node heard of it."""


# What an operator may ask: to step down, to pause, to resume, to forget a node.


@dataclass(frozen=True, slots=True)
class StepDown:
    """Hand over one election: to that node, or else to the best; with `drains`, once nothing runs here.

    `is_forced`: although nobody seems able to take it. `within_term` is the term under which the command runs
    that asks, 0 for none, and `within_job` its name, if `once` has started it: a drain does not wait for it.
    """

    election: str
    to: str | None
    drains: bool
    is_forced: bool
    timeout_ms: int
    within_term: int = 0
    within_job: str = ""


@dataclass(frozen=True, slots=True)
class HandedOver:
    """The leadership that is over here; `successor` is who was named, or empty."""

    election: str
    node: str
    term: int
    successor: str


@dataclass(frozen=True, slots=True)
class Paused:
    """The pause as it is now; `warning` says that nobody is left to lead, or is empty."""

    pause: PauseView
    warning: str


@dataclass(frozen=True, slots=True)
class Work:
    """What runs on this node under its leadership of one election, so that a drain waits for it.

    `guarded`: how many commands of `leader run` and blocks of programs; `jobs`: what `once` started.
    """

    election: str
    guarded: int
    jobs: tuple[str, ...]
    is_returning: bool = False
    """The agent was restarted just now, and what ran under it may still be on its way back."""

    def __bool__(self) -> bool:
        """Whether there is any."""
        return bool(self.guarded or self.jobs or self.is_returning)

    def __str__(self) -> str:
        """It in words."""
        run = "a command or block" if self.guarded == 1 else f"{self.guarded} commands or blocks"
        parts = [f"{run} under `leader run`"] if self.guarded else []
        parts += ["what ran before the agent's restart"] if self.is_returning else []
        return " and ".join([*parts, *(f"job {job}" for job in self.jobs)]) or "nothing"


class Control(Protocol):
    """Whoever asks was let in already; `peer` is who that is, for the log."""

    async def step_down(self, order: StepDown, peer: Peer) -> HandedOver:
        """Return once this node's leadership is over; cancelled before that, it stays.

        Raises:
            Refused: everything stays as it is.
        """

    async def pause(self, reason: str, for_ms: int | None, peer: Peer) -> Paused:
        """Let this node lead nothing, until it is resumed or the time is over.

        Raises:
            Refused: that could not be written down.
        """

    async def resume(self, peer: Peer) -> bool:
        """End the pause; False if there was none.

        Raises:
            Refused: the pause could not be removed.
        """

    async def forget(self, node: str, peer: Peer) -> None:
        """Drop a node that is gone from the registry.

        Raises:
            Refused: it is alive, or unknown, or not every instance has answered.
        """

    def deny(self, what: str, why: str, peer: Peer | None) -> None:
        """Tell the log that somebody asked who may not."""

    def work(self, election: str) -> Work:
        """What a drain of this election waits for, or would."""

    def drains(self, election: str) -> bool:
        """Whether a drain goes on, so that nothing new may start here."""


class Source(Protocol):
    """Access to one agent. Every answer is computed at the moment of asking; only `async` ones may wait."""

    def about(self) -> About:
        """What never changes."""

    def elections(self) -> Collection[str]:
        """The names of the elections that there are."""

    def is_known(self, election: str) -> bool:
        """Whether it is decided if this node leads: not yet while a restarted agent resumes (rule R5)."""

    async def known(self, election: str) -> None:
        """Return once that is decided."""

    def leadership(self, election: str) -> Leadership:
        """Whether this node leads one of them, and for how much longer that is sure (rule R6)."""

    def view(self) -> AgentView:
        """All that this node knows."""

    def history(self) -> HistoryView:
        """What this node remembers."""

    def figures(self) -> Figures:
        """What was counted since the agent started."""

    def unready(self) -> list[str]:
        """Why the agent is not ready, one sentence each; empty when it is."""

    def alive(self) -> bool:
        """Whether the agent's loops turn."""

    def subscribe(self, listener: EventListener) -> Leave:
        """Call the listener at each change, on the event loop, until what is returned is called."""

    def guard(self, election: str, listener: EventListener) -> Leave:
        """Call the listener when jobs of this election must end; what they hold lasts until they leave.

        A planned hand-over waits for every guard to leave, at most until the deadline (rule R4).
        """

    def forbids(self, peer: Peer | None) -> str:
        """Why that process may not change anything, in a sentence that says what to do; empty if it may."""

    def forbids_claims(self, peer: Peer | None) -> str:
        """The same for the ticks of `once` alone, which more users may claim."""

    def control(self) -> Control:
        """What an operator may ask of the agent."""

    async def claim(self, wish: Wish) -> Tick | None:
        """A tick, once it is decided; None if the agent ends before."""

    def why_not_claimed(self, election: str) -> str:
        """Why a tick of this election found nobody to claim it, in words."""

    def run_connected(self, run: Run) -> Leave:
        """Note that the `once` of a run is there, until what is returned is called."""

    def run_ended(self, run: Run) -> asyncio.Event:
        """Write down how a run has ended; the event is set once a majority of the instances has it."""

    async def jobs(self, only: str = "") -> tuple[JobView, ...]:
        """All jobs, or one, as the instances keep them now."""
