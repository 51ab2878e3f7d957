"""The checker of hooks: `on_lost` undoes each `on_gained`, once and in time.

A hook's effects outlive the agent, so state is tracked per disk rather than per process.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass

from leader.election.rules.coordinator import RunLeadershipHooks
from tests.simulation.machine import Disk
lazy from tests.simulation.agent import Agent


@dataclass(slots=True)
class HookState:
    """The hook state of one node in one election. A term of 0 means none."""

    up: int = 0
    """The term for which `on_gained` has started and `on_lost` has not."""
    down: int = 0
    """The term of the last `on_lost`."""
    runs: object = None
    """The process whose hooks run now."""
    is_unwritten: bool = False
    """Whether saving the state failed when hooks last started, so that a restart would lose it."""


class HookChecker:
    """The checker of all nodes' hooks; it calls `broken` with each violation."""

    def __init__(self, broken: Callable[[str, str], None]) -> None:
        self._broken = broken
        self._sites: dict[tuple[Disk, str], HookState] = {}

    def _site(self, agent: Agent, election: str) -> HookState:
        return self._sites.setdefault((agent.disk, election), HookState())

    def begin(self, agent: Agent, election: str, hooks: RunLeadershipHooks) -> None:
        """Check and record the start of hooks."""
        site, what = self._site(agent, election), f"{agent.place}: on_{hooks.event} of term {hooks.term}"
        if site.runs is agent:
            self._broken("hooks", f"{what} runs beside others")
        was_unwritten, site.is_unwritten = site.is_unwritten, not agent.disk.runtime_writable
        if not (was_unwritten or site.is_unwritten):
            wrong = self._wrong(agent, election, hooks, site)
            if wrong:
                self._broken("hooks", f"{what} runs, and {wrong}")
        site.runs = agent
        if hooks.event == "gained":
            site.up = hooks.term
        else:
            site.up, site.down = 0, hooks.term

    @staticmethod
    def _wrong(agent: Agent, election: str, hooks: RunLeadershipHooks, site: HookState) -> str:
        if hooks.event == "gained" and site.down == hooks.term:
            return "it was taken down before"
        if hooks.event == "gained":
            return f"term {site.up} was never taken down" if site.up else ""
        if site.up != hooks.term:
            return f"term {site.up} is set up"
        holders = json.loads(agent.disk.runtime)["holders"].get(election, ())
        is_named = any(holder.endswith(f":{hooks.term}") for holder in holders)
        return "a restart may resume that" if is_named else ""

    def end(self, agent: Agent, election: str) -> None:
        """Record the end of the running hooks."""
        self._site(agent, election).runs = None

    def left(self, agent: Agent) -> None:
        """Check that no hooks run at a graceful exit, since they would overlap with the next process's."""
        if any(site.runs is agent for site in self._sites.values()):
            self._broken("hooks", f"{agent.place} has left while its hooks run")

    def released(self, agent: Agent, election: str, term: int) -> None:
        """Check that a voluntary release happens only after `on_lost` has ended."""
        site = self._site(agent, election)
        if site.up == term or (site.down == term and site.runs is agent):
            self._broken("hooks", f"{agent.place} hands term {term} over before on_lost has ended")

    def settled(self, agent: Agent) -> None:
        """Check that an idle node's hooks are set up for exactly the terms that it leads."""
        for election in agent.setup.hooked:
            site, elector = self._site(agent, election), agent.electors[election]
            term = elector.tenure.holder.term if elector.leads(agent.now) else 0
            if site.up != term and not site.is_unwritten:
                self._broken(
                    "hooks", f"{agent.place} leads {election} with term {term}, and {site.up} is set up"
                )

    def reboot(self, disk: Disk) -> None:
        """Discard a machine's hook state, since no hook's effect survives a reboot."""
        for known in [known for known in self._sites if known[0] is disk]:
            del self._sites[known]
