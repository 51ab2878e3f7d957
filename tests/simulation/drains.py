"""The checker of drains: each hands over exactly when the work that was running at its start has ended.

No `leader run` starts meanwhile. A cancelled or refused drain has no lasting effect. `jobs_promises.py`
checks that scheduled runs still start.
"""

from collections import defaultdict
from collections.abc import Callable

lazy from tests.simulation.agent import Agent


class DrainChecker:
    """The checker of all agents' drains; it calls `broken` with each violation."""

    def __init__(self, broken: Callable[[str, str], None]) -> None:
        self._broken = broken
        self._asked: defaultdict[tuple[Agent, str], list[frozenset[str]]] = defaultdict(list)
        """The initial work of each drain in progress."""

    def asked(self, agent: Agent, election: str, initial: frozenset[str]) -> None:
        """Record the start of a drain, with the work that is running."""
        self._asked[agent, election].append(initial)

    def begins(self, agent: Agent, election: str) -> None:
        """Check that a job does not start during a drain."""
        if self._asked[agent, election]:
            self._broken("drain", f"a job of {election} begins on {agent.place}, which drains it")

    def hands_over(self, agent: Agent, election: str, jobs: int) -> None:
        """Check that no job is running when a drain hands over."""
        if jobs:
            self._broken("drain", f"{agent.place} has drained {election}, and {jobs} jobs run")

    def over(self, agent: Agent, election: str, initial: frozenset[str], *, forgotten: bool = False) -> None:
        """Check a finished drain; `forgotten` means that it ended without a cancellation or a hand-over."""
        self._asked[agent, election].remove(initial)
        if forgotten and agent.leaving is None:
            self._broken("drain", f"{agent.place} waits no longer for jobs of {election}, and leads on")
        if agent.member.drain_phase(election) and not self._asked[agent, election]:
            self._broken("drain", f"{agent.place} lets no job of {election} begin, and nobody drains it")

    def work_ended(self, agent: Agent, election: str, running: frozenset[str]) -> None:
        """Check that no drain waits for work that began after it."""
        if any(running.isdisjoint(initial) for initial in self._asked[agent, election]):
            self._broken("drain", f"{agent.place} still drains {election}, whose initial work has ended")

    def agent_died(self, agent: Agent) -> None:
        """Discard a dead agent's drains, which its next process does not inherit."""
        for known in [known for known in self._asked if known[0] is agent]:
            del self._asked[known]
