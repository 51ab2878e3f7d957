"""What an operator's hooks may rely on: `on_lost` takes down what `on_gained` has set up, once and in time.

What was set up outlives the agent, so this is kept by disk, and not by process.
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from leader.protocol.elector import Elector
from leader.protocol.events import Instant
from leader.protocol.member import RunLeadershipHooks
from tests.simulation.machine import Disk, Setup


class Agent(Protocol):
    """What the checker sees of an agent."""

    place: str
    setup: Setup
    electors: dict[str, Elector]

    @property
    def now(self) -> Instant:
        """What its host's clock shows."""

    @property
    def disk(self) -> Disk:
        """What it writes to."""


@dataclass(slots=True)
class Site:
    """What the hooks of one node have done in one election. Terms; 0 is none."""

    up: int = 0
    """What `on_gained` has set up, and `on_lost` not begun to take down."""
    down: int = 0
    """What was taken down last."""
    runs: object = None
    """The process whose hooks run now."""
    is_unwritten: bool = False
    """Whether it could not be written down when hooks began last: a restart knows nothing of it then."""


class Hooks:
    """The checker of all nodes' hooks; `broken` is called with what went wrong."""

    def __init__(self, broken: Callable[[str, str], None]) -> None:
        self._broken = broken
        self._sites: dict[tuple[Disk, str], Site] = {}

    def _site(self, agent: Agent, election: str) -> Site:
        return self._sites.setdefault((agent.disk, election), Site())

    def begin(self, agent: Agent, election: str, hooks: RunLeadershipHooks) -> None:
        """Judge hooks that begin to run."""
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
    def _wrong(agent: Agent, election: str, hooks: RunLeadershipHooks, site: Site) -> str:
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
        """Note that they have ended."""
        self._site(agent, election).runs = None

    def left(self, agent: Agent) -> None:
        """Judge a process that ends as it should: the next one would run hooks beside these."""
        if any(site.runs is agent for site in self._sites.values()):
            self._broken("hooks", f"{agent.place} has left while its hooks run")

    def released(self, agent: Agent, election: str, term: int) -> None:
        """Judge a release while this node could still have led."""
        site = self._site(agent, election)
        if site.up == term or (site.down == term and site.runs is agent):
            self._broken("hooks", f"{agent.place} hands term {term} over before on_lost has ended")

    def settled(self, agent: Agent) -> None:
        """Judge a node at which nothing is under way: what it leads is set up, and nothing else."""
        for election in agent.setup.hooked:
            site, elector = self._site(agent, election), agent.electors[election]
            term = elector.tenure.holder.term if elector.leads(agent.now) else 0
            if site.up != term and not site.is_unwritten:
                self._broken(
                    "hooks", f"{agent.place} leads {election} with term {term}, and {site.up} is set up"
                )

    def reboot(self, disk: Disk) -> None:
        """Forget a machine's: nothing that hooks set up outlives its boot."""
        for known in [known for known in self._sites if known[0] is disk]:
            del self._sites[known]
