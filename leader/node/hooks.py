"""The operator's commands that run when this node gains or loses leadership.

A hook that times out is killed with its process group.
`leader/election/rules/coordinator.py` decides when hooks run and which steps wait for them.

Hooks follow leaderships, not processes. An address or mount from `on_gained` outlives the agent, so `on_lost`
runs exactly when the leadership ends, also after a restart that cannot resume. The holder file records which
term is set up. So whenever the agent is killed, the next one runs the missing hooks and repeats none. Unlike
a health check, a hook may finish after its agent was killed: moving an address must not stop halfway.
"""

import asyncio
from collections.abc import Callable, Mapping

from leader.base import subprocesses
from leader.base.durations import SECOND_MS
from leader.base.logs import log
from leader.config.model import ElectionConfig
from leader.config.redaction import redact_command
from leader.election.rules.coordinator import RunLeadershipHooks


class LeadershipHookRunner:
    """Run the `on_gained` and `on_lost` commands of all elections."""

    def __init__(
        self,
        elections: Mapping[str, ElectionConfig],
        environment: Mapping[str, str],
    ) -> None:
        """Set up the hook queue. `environment` contains extra variables for every hook command."""
        self.on_finished: Callable[[str], None] = lambda _election: None
        self._elections = elections
        self._environment = environment
        self._queue: asyncio.Queue[tuple[str, RunLeadershipHooks]] = asyncio.Queue()

    @property
    def elections(self) -> list[str]:
        """The names of the elections that have hooks."""
        return [name for name, settings in self._elections.items() if settings.on_gained or settings.on_lost]

    def enqueue(self, election: str, request: RunLeadershipHooks) -> None:
        """Queue the hooks for one gain or loss of leadership, to be run in order."""
        self._queue.put_nowait((election, request))

    async def run(self) -> None:
        """Run queued hooks until cancelled. Different elections run concurrently."""
        async with asyncio.TaskGroup() as group:
            while True:
                election, request = await self._queue.get()
                group.create_task(self._run_hooks(election, request), name=f"hooks {election}")

    async def _run_hooks(self, election: str, request: RunLeadershipHooks) -> None:
        settings = self._elections[election]
        variables = {
            "LEADER_ELECTION": election,
            "LEADER_EVENT": request.event,
            "LEADER_TERM": str(request.term),
            "LEADER_REASON": request.reason,
        }
        fields = {"election": election, "event": request.event, "term": request.term}
        for command in settings.on_gained if request.event == "gained" else settings.on_lost:
            await run_hook(
                command, settings.hook_timeout_ms / SECOND_MS, {**self._environment, **variables}, fields
            )
        self.on_finished(election)


async def run_hook(
    command: str,
    timeout_s: float,
    environment: Mapping[str, str],
    fields: Mapping[str, object],
) -> None:
    """Run a shell command with a timeout, and log any failure.

    `environment` contains extra variables for the command. `fields` are added to the log message.
    """
    extra, shown = {"fields": fields}, redact_command(command)
    try:
        result = await subprocesses.run(("/bin/sh", "-c", command), timeout_s, environment)
    except OSError as error:
        log.error("the hook %s cannot be started (%s)", shown, error.strerror, extra=extra)
        return
    if result.code is None:
        log.error("the hook %s was killed: it ran longer than hook_timeout", shown, extra=extra)
    elif result.code != 0:
        log.warning("the hook %s %s", shown, result.outcome, extra=extra)
