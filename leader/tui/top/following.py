"""The refresh policy of `leader top`: follow the event stream, and poll after changes and periodically.

This module is independent of the transport and reaches the screen only through callbacks.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import Any, Protocol

from leader.clock import SECOND_NS
from leader.tui.top.model import LastHeard

REFRESH_S = 1.0
RECALL_S = 5.0
"""The polling interval for history and jobs, which other nodes update without a local event."""
COST_SHARE = 100
"""The minimum ratio of refresh interval to refresh cost, so that large clusters are polled less often."""
RETRY_S = 0.25


class Away(Exception):
    """Raised when the agent does not respond."""


class Declined(Exception):
    """Raised with the agent's error message when it rejects a request."""


class AgentOfTop(Protocol):
    """The requests that `leader top` sends to the local agent.

    All methods may raise `AgentOfflineError`, and all but `events` may raise `RequestDeclinedError`.
    """

    async def status(self) -> Mapping[str, Any]:
        """Request the agent's status."""

    async def history(self) -> Mapping[str, Any]:
        """Request past leaderships and incidents."""

    async def jobs(self) -> Mapping[str, Any]:
        """Request the jobs with their recent runs."""

    def events(self) -> AsyncIterator[Mapping[str, Any]]:
        """Stream a status snapshot followed by change events, until the agent closes the stream."""

    async def step_down(self, election: str) -> Mapping[str, Any]:
        """Hand over the leadership of one election."""

    async def pause(self) -> Mapping[str, Any]:
        """Keep this node from leading."""

    async def resume(self) -> Mapping[str, Any]:
        """Allow this node to lead again."""


class Following:
    """Keep the cached agent state current, calling `draw` after updates and `notify` with errors."""

    def __init__(
        self,
        agent: AgentOfTop,
        state: LastHeard,
        now: Callable[[], int],
        draw: Callable[[], None],
        tell: Callable[[str], None],
    ) -> None:
        self._agent, self._state, self._now = agent, state, now
        self._draw, self._tell = draw, tell
        self._changes = [asyncio.Event(), asyncio.Event()]

    def ask_anew(self) -> None:
        """Trigger an immediate refresh of status, history and jobs."""
        for change in self._changes:
            change.set()

    async def run(self) -> None:
        """Follow the agent until cancelled."""
        status, past = self._changes
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._follow())
            tasks.create_task(self._refresh(status, REFRESH_S, [(self._status, self._state.hear)]))
            recalled = [(self._agent.history, self._state.recall), (self._agent.jobs, self._state.count)]
            tasks.create_task(self._refresh(past, RECALL_S, recalled))

    async def _follow(self) -> None:
        while True:
            with contextlib.suppress(Away):
                async for event in self._agent.events():
                    self._hear(event)
            self._lose()
            await asyncio.sleep(RETRY_S)

    async def _status(self) -> Mapping[str, Any]:
        """Request the status. This also detects a frozen agent, whose event stream stays open."""
        try:
            return await self._agent.status()
        except Away:
            self._lose()
            raise

    def _lose(self) -> None:
        self._state.answers = False
        self._draw()

    def _hear(self, event: Mapping[str, Any]) -> None:
        if event.get("event") == "snapshot":
            self._take(event["status"], self._state.hear)
            self._changes[1].set()
        elif event.get("event") not in ("dropped", "ended"):
            self._state.note(event)
            self.ask_anew()

    async def _refresh(
        self,
        change: asyncio.Event,
        every_s: float,
        wanted: Sequence[tuple[Callable[[], Awaitable[Any]], Callable[[Any, int], None]]],
    ) -> None:
        """Send the requests after each change and periodically, less often if processing is expensive."""
        cost_s = 0.0
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(max(every_s, COST_SHARE * cost_s)):
                    await change.wait()
            change.clear()
            cost_s = 0.0
            for ask, take in wanted if self._state.view else ():
                with contextlib.suppress(Away, Declined):
                    document = await ask()
                    before = self._now()
                    self._take(document, take)
                    cost_s += (self._now() - before) / SECOND_NS

    def _take(self, document: Any, take: Callable[[Any, int], None]) -> None:  # noqa: ANN401 - JSON
        try:
            take(document, self._now())
        except ValueError as error:
            self._tell(f"the agent runs a different version ({error}): restart it")
        self._draw()
