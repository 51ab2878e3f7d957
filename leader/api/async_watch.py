"""Lease monitoring for `AsyncClient.run_while_leader`, in a background task."""

import asyncio
import os
from types import TracebackType
from typing import Self

from leader.api.async_transport import AsyncHandoverGuard
from leader.api.lease_policy import REASON_HANDOVER, JobStopPolicy, JobSupervisionAction
from leader.api.once import is_normal_end
from leader.api.transport import LeadershipResponse
from leader.api.watch import FAILED, AgentLeadershipPoller, HeldLeadership, LeadershipQuery, lost_error
from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from leader.errors import AgentUnreachable


class AsyncLeading(HeldLeadership):
    """The handle that `AsyncClient.run_while_leader` yields: term, lease deadline and a `lost` event."""

    def __init__(self, won: LeadershipResponse, vigil: JobStopPolicy) -> None:
        super().__init__(won, vigil)
        self.lost = asyncio.Event()
        """Set when the work must stop, at the same time as the block is cancelled."""


class LeadershipLossCancelScope:
    """Async context manager that cancels the enclosed code when this node loses the leadership.

    As with `asyncio.timeout`, a cancellation from any other source still propagates.
    """

    def __init__(
        self,
        query: LeadershipQuery,
        path: str,
        guard: AsyncHandoverGuard,
        response: LeadershipResponse,
        policy: JobStopPolicy,
    ) -> None:
        self.leading = AsyncLeading(response, policy)
        self._policy = policy
        self._poller = AgentLeadershipPoller(query, self.leading.election, policy)
        self._path = path
        self._owner_pid = os.getpid()
        self._guard: AsyncHandoverGuard | None = guard
        self._has_left = False
        self._task: asyncio.Task[object]
        self._cancelling = 0
        self._monitor_task: asyncio.Task[None]

    async def __aenter__(self) -> Self:
        task = asyncio.current_task()
        assert task is not None, "a coroutine runs in a task"
        self._task, self._cancelling = task, task.cancelling()
        self._monitor_task = asyncio.create_task(self._watch(), name=f"leader-{self.leading.election}")
        self._monitor_task.add_done_callback(
            lambda _: self._close_guard()
        )  # also runs if cancelled before it starts
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if os.getpid() != self._owner_pid:
            return  # a forked child is leaving the block, but the work continues in its parent
        is_late = now_ns() >= self._policy.until_ns
        self._leave(error)
        if self.leading.lost.is_set():
            is_ours = self._task.uncancel() <= self._cancelling
            if kind is None or (kind is asyncio.CancelledError and is_ours):
                raise lost_error(self.leading) from error
        elif kind is None and is_late and not await self._poller.confirm_term():
            raise lost_error(self.leading)

    def _leave(self, error: BaseException | None) -> None:
        """Notify the agent that the `async with` block has ended, and cancel the monitoring task."""
        self._has_left = True
        if self._guard is not None:
            self._guard.leave(is_finished=is_normal_end(error) and not self.leading.lost.is_set())
        self._monitor_task.cancel()

    # These methods run in the monitoring task.

    async def _watch(self) -> None:
        try:
            while self._policy.stop_reason is None:
                await self._step(*self._policy.next_action(now_ns()))
        finally:
            self._end()
        await asyncio.Event().wait()  # keep the guard open until the block ends

    def _end(self) -> None:
        """Mark the leadership as lost and cancel the `async with` block, unless it has already ended."""
        if not self._has_left:
            self._policy.end(FAILED)
            self.leading.lost.set()
            self._task.cancel()

    async def _step(self, step: str, until_ns: int) -> None:
        match step:
            case JobSupervisionAction.WAIT:
                await self._wait(max(0, until_ns - now_ns()) / SECOND_NS)
            case JobSupervisionAction.CONNECT:
                await self._join(until_ns)
            case JobSupervisionAction.QUERY:
                await self._poller.poll(until_ns)

    async def _wait(self, delay_s: float) -> None:
        if self._guard is None:
            await asyncio.sleep(delay_s)
            return
        try:
            async with asyncio.timeout(delay_s):
                await self._guard.must_end()
        except TimeoutError:
            return
        except AgentUnreachable:
            self._close_guard()
            self._policy.guard_lost(now_ns())
        else:
            self._policy.end(REASON_HANDOVER)

    async def _join(self, deadline_ns: int) -> None:
        try:
            self._guard = await AsyncHandoverGuard.join(self._path, self.leading.election, deadline_ns)
        except AgentUnreachable:
            self._policy.guard_failed(now_ns())
        else:
            self._policy.guard_connected()

    def _close_guard(self) -> None:
        if self._guard is not None:
            self._guard.close()
            self._guard = None
