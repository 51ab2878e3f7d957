"""What an operator may rely on who drains a node: nothing new begins, and it hands over when jobs have ended.

A drain that is given up, or that the node cannot follow, is as if nobody had asked for it.
"""

from collections import Counter
from collections.abc import Callable
from typing import Protocol

from leader.agent.shutdown import ShutdownPlan
from leader.protocol.member import ClusterMember


class Agent(Protocol):
    """What the checker sees of an agent."""

    place: str
    member: ClusterMember
    leaving: ShutdownPlan | None


class Drains:
    """The checker of all agents' drains; `broken` is called with what went wrong."""

    def __init__(self, broken: Callable[[str, str], None]) -> None:
        self._broken = broken
        self._asked: Counter[tuple[Agent, str]] = Counter()
        """How many go on."""

    def asked(self, agent: Agent, election: str) -> None:
        """Note that somebody asks for one."""
        self._asked[agent, election] += 1

    def begins(self, agent: Agent, election: str) -> None:
        """Judge a job that begins."""
        if self._asked[agent, election]:
            self._broken("drain", f"a job of {election} begins on {agent.place}, which drains it")

    def hands_over(self, agent: Agent, election: str, jobs: int) -> None:
        """Judge a hand-over that a drain was to end with."""
        if jobs:
            self._broken("drain", f"{agent.place} has drained {election}, and {jobs} jobs run")

    def over(self, agent: Agent, election: str, *, forgotten: bool = False) -> None:
        """Judge one that is over; `forgotten` if nobody gave it up, and it came to no hand-over."""
        self._asked[agent, election] -= 1
        if forgotten and agent.leaving is None:
            self._broken("drain", f"{agent.place} waits no longer for jobs of {election}, and leads on")
        if agent.member.is_draining(election) and not self._asked[agent, election]:
            self._broken("drain", f"{agent.place} lets no job of {election} begin, and nobody drains it")

    def idle(self, agent: Agent, election: str) -> None:
        """Judge an agent at which the last job has just ended."""
        if self._asked[agent, election]:
            self._broken("drain", f"{agent.place} drains {election}, where nothing runs any more")

    def agent_died(self, agent: Agent) -> None:
        """Forget an agent: the next process knows nothing of its drains."""
        for known in [known for known in self._asked if known[0] is agent]:
            del self._asked[known]
