"""The refresh policy of `leader top`: follow the event stream, and poll after changes and periodically.

This module is independent of the transport and reaches the screen only through callbacks.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import Any, Protocol

from leader.base.durations import SECOND_NS
from leader.model.job_status import JobStatusReport
from leader.problems.safeguards import Safeguard, SafeguardReport
from leader.tui.jobs import CrontabCommands
from leader.tui.top.model import DashboardStateCache

REFRESH_S = 1.0
HISTORY_REFRESH_S = 5.0
"""The polling interval for history, jobs and safeguards, which other nodes update without a local event."""
INTERVAL_TO_COST_RATIO = 100
"""The minimum ratio of refresh interval to refresh cost, so that large clusters are polled less often."""
RETRY_S = 0.25


class AgentOfflineError(Exception):
    """Raised when the agent does not respond."""


class AgentRejectedRequestError(Exception):
    """Raised with the agent's error message when it rejects a request."""


class DashboardAgentClient(Protocol):
    """The requests that `leader top` sends to the local agent.

    All methods may raise `AgentOfflineError`, and all but `events` may raise `AgentRejectedRequestError`.
    """

    async def status(self) -> Mapping[str, Any]:
        """Request the agent's status."""

    async def history(self) -> Mapping[str, Any]:
        """Request the past leaders and the node's incidents, such as clock jumps."""

    async def jobs(self) -> Mapping[str, Any]:
        """Request the jobs with their recent runs."""

    async def job_status(self, job: str = "") -> Mapping[str, Any] | None:
        """Request the status of all jobs or, if `job` is given, that job's status and runs.

        Return None if the agent's version does not support the request.
        """

    async def run_notes(self, job: str) -> Mapping[str, Any]:
        """Request the attempts and stop causes of the job's runs."""

    async def annotations(self, job: str = "") -> Mapping[str, Any]:
        """Request the annotations of the cluster or of one job."""

    async def scanned_leaders(self) -> Mapping[str, str]:
        """Request the leader of each election whose crontab scan is complete."""

    async def problems(self) -> Mapping[str, Any] | None:
        """Request the verdict, or else the list of problems; return None if the agent has neither."""

    async def safeguards(self, *, if_paused: bool = False) -> Mapping[str, Any] | None:
        """Request the state of the safeguards; return None if the agent cannot report it.

        With `if_paused`, it is the state that a pause of this node would cause.
        """

    async def job_action(self, job: str, election: str, action: str) -> Mapping[str, Any]:
        """Ask the agent to perform an action on a job.

        `action` is "disable", "enable", "clear" (acknowledge its failures) or "logs" (fetch its output).
        """

    def run_job(self, job: str, election: str) -> int:
        """Run `leader job run` on the terminal; return its exit code once the user has read the output."""

    def read_commands(self, report: JobStatusReport) -> CrontabCommands:
        """Read the jobs' commands from the local crontabs."""

    def events(self) -> AsyncIterator[Mapping[str, Any]]:
        """Stream a status snapshot followed by change events, until the agent closes the stream."""

    async def step_down(self, election: str) -> Mapping[str, Any]:
        """Hand over the leadership of one election."""

    async def pause(self) -> Mapping[str, Any]:
        """Keep this node from leading."""

    async def resume(self) -> Mapping[str, Any]:
        """Allow this node to lead again."""


async def fetch_safeguards_lost_by_pause(agent: DashboardAgentClient) -> list[Safeguard]:
    """Fetch the safeguards that a pause of this node would switch off; none if the agent cannot tell."""
    # A mere warning must not prevent the pause.
    with contextlib.suppress(AgentOfflineError, AgentRejectedRequestError, ValueError):
        if (before := await agent.safeguards()) and (after := await agent.safeguards(if_paused=True)):
            return SafeguardReport.from_json(after).switched_off_since(SafeguardReport.from_json(before))
    return []


class DashboardAgentPoller:
    """Poll the local agent to keep the dashboard's data current.

    The `draw` callback runs after each update, and the `notify` callback receives error messages.
    """

    def __init__(
        self,
        agent: DashboardAgentClient,
        state: DashboardStateCache,
        now: Callable[[], int],
        draw: Callable[[], None],
        notify: Callable[[str], None],
    ) -> None:
        self._agent, self._state, self._now = agent, state, now
        self._draw, self._notify = draw, notify
        self._changes = [asyncio.Event() for _ in range(3)]

    def refresh_now(self) -> None:
        """Trigger an immediate refresh of status, history and jobs."""
        for change in self._changes:
            change.set()

    async def run(self) -> None:
        """Update the cached state from the agent's event stream and by polling, until cancelled."""
        status, history, jobs = self._changes
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._follow())
            problems = self._agent.problems, self._state.update_problems
            job_status = self._agent.job_status, self._state.update_job_status
            tasks.create_task(
                self._refresh(status, REFRESH_S, [(self._status, self._state.update_status), problems])
            )
            leaders = self._agent.scanned_leaders, self._state.update_scanned_leaders
            annotations = self._agent.annotations, self._state.update_annotations
            tasks.create_task(self._refresh(jobs, REFRESH_S, [job_status, leaders, annotations]))
            requests: list[tuple[Callable[[], Awaitable[Any]], Callable[[Any, int], None]]] = [
                (self._agent.history, self._state.update_history),
                (self._agent.jobs, self._state.update_jobs),
                (self._agent.safeguards, self._state.update_safeguards),
            ]
            tasks.create_task(self._refresh(history, HISTORY_REFRESH_S, requests))

    async def _follow(self) -> None:
        while True:
            with contextlib.suppress(AgentOfflineError):
                async for event in self._agent.events():
                    await self._handle_event(event)
            self._mark_offline()
            await asyncio.sleep(RETRY_S)

    async def _status(self) -> Mapping[str, Any]:
        """Request the agent's status, and mark the agent as offline if it does not respond.

        The event stream alone cannot reveal a frozen agent, because its connection stays open.
        """
        try:
            return await self._agent.status()
        except AgentOfflineError:
            self._mark_offline()
            raise

    def _mark_offline(self) -> None:
        self._state.is_online = False
        self._draw()

    async def _handle_event(self, event: Mapping[str, Any]) -> None:
        if event.get("event") == "snapshot":
            with contextlib.suppress(
                AgentRejectedRequestError
            ):  # so that the first screen has the right verdict
                self._apply_response(await self._agent.problems(), self._state.update_problems)
            self._apply_response(event["status"], self._state.update_status)
            self._draw()
            for change in self._changes[1:]:
                change.set()
        elif event.get("event") not in ("dropped", "ended"):
            self._state.add_event(event)
            self.refresh_now()

    async def _refresh(
        self,
        change: asyncio.Event,
        interval_s: float,
        requests: Sequence[tuple[Callable[[], Awaitable[Any]], Callable[[Any, int], None]]],
    ) -> None:
        """Poll the agent and redraw every `interval_s` seconds, and whenever `change` is set.

        `requests` holds pairs of functions that fetch and store a response. The interval grows if storing
        and drawing are slow.
        """
        cost_s = 0.0
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(max(interval_s, INTERVAL_TO_COST_RATIO * cost_s)):
                    await change.wait()
            change.clear()
            cost_s = 0.0
            for fetch, store in requests if self._state.view else ():
                with contextlib.suppress(AgentOfflineError, AgentRejectedRequestError):
                    document = await fetch()
                    before = self._now()
                    self._apply_response(document, store)
                    cost_s += (self._now() - before) / SECOND_NS
            before = self._now()
            self._draw()
            cost_s += (self._now() - before) / SECOND_NS

    def _apply_response(self, document: Any, store: Callable[[Any, int], None]) -> None:  # noqa: ANN401 - JSON
        try:
            store(document, self._now())
        except ValueError as error:
            self._notify(f"the agent runs a different version ({error}): restart it")
