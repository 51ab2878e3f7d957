"""The operator's commands that run when this node gains or loses leadership.

A hook that times out is killed with its process group. `leader/protocol/member.py` decides when hooks run
and which steps wait for them.
"""

import asyncio
from collections.abc import Callable, Mapping

from leader.agent import subprocesses
from leader.agent.logs import log
from leader.clock import SECOND_MS
from leader.config.model import ElectionConfig
from leader.protocol.member import RunHooks


class Hooks:
    """Run the `on_gained` and `on_lost` commands of all elections."""

    def __init__(
        self,
        elections: Mapping[str, ElectionConfig],
        environment: Mapping[str, str],
    ) -> None:
        """Set up the queue. `environment` is added for each hook; `on_finished` follows each request."""
        self.ended: Callable[[str], None] = lambda _election: None
        self._elections = elections
        self._environment = environment
        self._begun: asyncio.Queue[tuple[str, RunHooks]] = asyncio.Queue()

    @property
    def elections(self) -> list[str]:
        """The names of the elections that have hooks."""
        return [name for name, settings in self._elections.items() if settings.on_gained or settings.on_lost]

    def begin(self, election: str, occasion: RunHooks) -> None:
        """Queue the hooks for one gain or loss of leadership, to be run in order."""
        self._begun.put_nowait((election, occasion))

    async def run(self) -> None:
        """Run queued hooks until cancelled. Different elections run concurrently."""
        async with asyncio.TaskGroup() as group:
            while True:
                election, occasion = await self._begun.get()
                group.create_task(self._work(election, occasion), name=f"hooks {election}")

    async def _work(self, election: str, occasion: RunHooks) -> None:
        settings = self._elections[election]
        about = {
            "LEADER_ELECTION": election,
            "LEADER_EVENT": occasion.event,
            "LEADER_TERM": str(occasion.term),
            "LEADER_REASON": occasion.reason,
        }
        fields = {"election": election, "event": occasion.event, "term": occasion.term}
        for command in settings.on_gained if occasion.event == "gained" else settings.on_lost:
            await carry_out(
                command, settings.hook_timeout_ms / SECOND_MS, {**self._environment, **about}, fields
            )
        self.ended(election)


async def carry_out(
    command: str,
    timeout_s: float,
    environment: Mapping[str, str],
    fields: Mapping[str, object],
    *,
    limit: str = "hook_timeout",
    leaves_nothing: bool = False,
) -> bool:
    """Run a shell command with a timeout, log any failure, and return whether it succeeded.

    `timeout_name` names the timeout in the log. For `contained`, see `subprocesses.run`.
    """
    about = {"fields": fields}
    try:
        ended = await subprocesses.run(
            ("/bin/sh", "-c", command), timeout_s, environment, leaves_nothing=leaves_nothing
        )
    except OSError as error:
        log.error("the hook %s cannot be started (%s)", command, error.strerror, extra=about)
        return False
    if ended.code is None:
        log.error("the hook %s was killed: it ran longer than %s", command, limit, extra=about)
    elif ended.code != 0:
        said = f": {ended.said}" if ended.said else ""
        log.warning("the hook %s %s%s", command, ended.outcome, said, extra=about)
    return ended.code == 0
