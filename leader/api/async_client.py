"""The asyncio client for querying and controlling the local agent. It never blocks the event loop."""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import TracebackType
from typing import Any, Self

from leader.api.async_transport import AsyncHandoverGuard, exchange, fetch, hold_stream
from leader.api.async_watch import AsyncLeading, LeadershipLossCancelScope
from leader.api.claims import LIVENESS_REQUEST, LIVENESS_TIMEOUT_NS, JobInvocation, claim_with_retries
from leader.api.once import (
    DEFAULT_GAP_S,
    ClaimedTick,
    JobClaimOptions,
    Overlap,
    classify_exit,
    decode_claimed_tick,
)
from leader.api.operations import DEFAULT_HANDOVER_TIMEOUT_S, LeadershipWaitState, SyncAsyncClientBase
from leader.api.process_lock import LockPath, ProcessLock
from leader.api.run_reporting import RECONNECT_INTERVAL_NS, JobRunReportBuilder, report_end_with_retries
from leader.api.transport import open_socket
from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from leader.base.snapshot import LeadershipStatus
from leader.fastpath import quote
from leader.model.stop_causes import StopCause


async def _send_claim(path: str, request: bytes, deadline_ns: int) -> bytes:
    """Send a request to claim a job run to the agent's socket at `path`, and return the response.

    While waiting, check periodically that the agent still responds.

    Raises:
        AgentUnreachable: the agent is down or hung.
        AgentResponseLostError: the response was lost.
    """
    response = asyncio.ensure_future(exchange(path, request, deadline_ns))
    try:
        while not (await asyncio.wait([response], timeout=LIVENESS_TIMEOUT_NS / SECOND_NS))[0]:
            await exchange(path, LIVENESS_REQUEST, min(now_ns() + LIVENESS_TIMEOUT_NS, deadline_ns))
        return await response
    finally:
        response.cancel()
        await asyncio.gather(response, return_exceptions=True)


class AsyncJobRunReporter:
    """Async context manager that reports a job run (a `once` block) and its result to the agent."""

    def __init__(self, run: JobRunReportBuilder) -> None:
        self._run = run
        self._run.stop_cause = StopCause.LIBRARY_EXCEPTION  # see `classify_exit`
        self._owner_pid = os.getpid()
        self._task: asyncio.Task[None]

    async def __aenter__(self) -> Self:
        self._task = asyncio.create_task(self._keep_connected(), name="leader-once")
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Report the job run's result to the agent.

        The keepalive task is stopped first, so that it cannot report the finished run as still running.
        """
        if os.getpid() != self._owner_pid:
            return  # a forked child is leaving the block, but the run continues in its parent
        self._task.cancel()
        await asyncio.wait([self._task])
        await report_end_with_retries(self._run, *classify_exit(error), exchange, asyncio.sleep)

    async def _keep_connected(self) -> None:
        while True:
            tried_ns = now_ns()
            with contextlib.suppress(OSError):
                await hold_stream(self._run.path, self._run.build_run_request())
            await asyncio.sleep(max(0, RECONNECT_INTERVAL_NS - (now_ns() - tried_ns)) / SECOND_NS)


class AsyncClient(SyncAsyncClientBase[AsyncHandoverGuard]):
    """Asyncio client for one agent. It keeps no connection between requests, and tasks may share it."""

    async def is_leader(self, election: str = "default") -> bool:
        """Return whether this node leads the election now.

        Raises:
            UnknownElection: the election does not exist.
            AgentUnreachable: the state is unknown; this node may still lead.
        """
        return (await self.leadership(election)).leader

    async def leadership(self, election: str = "default") -> LeadershipStatus:
        """Return this node's leadership state, with `remaining_ms` as of now.

        Raises:
            UnknownElection: the election does not exist.
            AgentUnreachable: the response is missing or stale.
        """
        return await self._leadership(election)

    async def check(
        self, election: str | None = None, *, term: int | None = None, for_s: float = 0
    ) -> LeadershipStatus:
        """Verify that this node is still the leader, and return its leadership status.

        The leadership must have the term number `term`, and its lease must last at least `for_s` more
        seconds. See `Client.check` for the defaults.

        Raises:
            LeadershipLost: this node does not lead in that term, or its lease ends too soon.
            UsageError: no term was given or inherited, or the election does not exist.
            AgentUnreachable: the state is unknown; this node may still lead.
        """
        return await self._check(election, term, for_s)

    async def wait(
        self,
        election: str = "default",
        *,
        any_node: bool = False,
        timeout: float | None = None,  # noqa: ASYNC109 - expiry returns None instead of raising
    ) -> LeadershipStatus | None:
        """Wait until this node (or with `any_node`, any node) leads.

        Return the leadership, or None on timeout.

        `timeout` is in seconds: None waits forever, 0 checks once. Requests are retried while the agent is
        down.

        Raises:
            UnknownElection: the election does not exist.
            AgentUnreachable: the agent never responded before the timeout.
        """
        return await self._wait(election, timeout, any_node=any_node)

    @asynccontextmanager
    async def run_while_leader(
        self,
        election: str = "default",
        *,
        timeout: float | None = None,  # noqa: ASYNC109 - limits the wait, not the block
        grace: float | None = None,
        lock_file: LockPath | None = None,
    ) -> AsyncIterator[AsyncLeading]:
        """Wait until this node leads, then run an `async with` block until the leadership ends.

        The block is cancelled if the lease has not been renewed `grace` seconds before it expires (default: a
        third of the lease). It is also cancelled when the agent starts a handover to another node. The
        handover waits for the block to exit, at most until the lease expires.

        The cancellation is raised as LeadershipLost when the block exits. Cleanup must finish before the
        lease expires. Background tasks that the block started are not cancelled. An agent restart has no
        effect if the agent resumes the lease in time.

        All processes of the leading node may be in such a block at once. Of those that pass the same
        `lock_file`, only one is; the others wait until it leaves the block or dies.

        `timeout` limits the wait for leadership, in seconds: None waits forever, 0 checks once.

        Raises:
            TimeoutError: this node did not lead in time, or `lock_file` stayed locked.
            LeadershipLost: the leadership was lost before the block ended.
            UnknownElection: the election does not exist.
            UsageError: `grace` is longer than half of the lease, or `lock_file` is unusable.
            AgentUnreachable: the agent never responded before the timeout.
        """
        with ProcessLock(lock_file) as lock:
            guard, won, policy = await self._wait_to_lead(election, LeadershipWaitState(timeout), grace, lock)
            async with LeadershipLossCancelScope(
                self._query_leadership, self.socket_path, guard, won, policy
            ) as watch:
                yield watch.leading

    @asynccontextmanager
    async def once(
        self,
        job: str,
        *,
        gap: float = DEFAULT_GAP_S,
        wait: float | None = None,
        election: str = "default",
        overlap: Overlap = "allow",
        rerun_interrupted: bool = False,
    ) -> AsyncIterator[ClaimedTick | None]:
        """Choose one node to execute a scheduled run of `job`, for use with `async with`.

        The block is entered on every node. It receives the claimed run on the chosen node. On all other nodes
        it receives None and must skip the work. A cancelled block is recorded as failed. See `Client.once`
        for the options.

        Raises:
            Undecided: no node claimed the run in time, or the outcome is unknown; a retry may succeed.
            Refused: this user may not run jobs; the message says what to do.
            UsageError: an argument is invalid.
            UnknownElection: the election does not exist.
            AgentUnreachable: the agent never responded before the timeout.
        """
        call = JobInvocation(self.socket_path, job, election)
        attempt = JobClaimOptions(gap, wait, overlap, rerun_interrupted).create_attempt(call)
        tick = decode_claimed_tick(call, await claim_with_retries(attempt, _send_claim, asyncio.sleep))
        if tick is None:
            yield None
        else:
            async with AsyncJobRunReporter(JobRunReportBuilder(call, tick.term, open_socket)):
                yield tick

    # Queries and control requests.

    async def status(self) -> dict[str, Any]:
        """Return the agent's full view of the cluster.

        Raises:
            AgentUnreachable: the agent did not respond in time.
        """
        return await self._query("/v1/status", self._deadline_ns())

    async def history(self) -> dict[str, Any]:
        """Return a dictionary that lists past leaderships and this node's freezes and clock jumps.

        The newest entries come first.

        Raises:
            AgentUnreachable: the agent did not respond in time.
        """
        return await self._query("/v1/history", self._deadline_ns())

    async def step_down(
        self,
        election: str = "default",
        *,
        to: str | None = None,
        drain: bool = False,
        force: bool = False,
        timeout: float = DEFAULT_HANDOVER_TIMEOUT_S,  # noqa: ASYNC109 - the agent's timeout for draining jobs
    ) -> dict[str, Any]:
        """Hand the leadership over to another node; see `Client.step_down` for the options.

        Cancelling the task while it waits for running jobs (`drain`) withdraws the request.

        Raises:
            Refused: this node does not lead, there is no successor, or permission was denied.
            UnknownElection: there is no election of that name.
            AgentUnreachable: the agent did not respond, so the outcome is unknown.
        """
        return await self._step_down(election, to, timeout, drain=drain, force=force)

    async def pause(self, reason: str = "", for_ms: int | None = None) -> dict[str, Any]:
        """Keep this node from leading until it is resumed or `for_ms` has passed; return the pause.

        Raises:
            Refused: permission was denied, or the pause could not be saved.
            AgentUnreachable: the agent did not respond, so the outcome is unknown.
        """
        return await self._send_control("/v1/pause", {"reason": reason, "for_ms": for_ms})

    async def resume(self) -> bool:
        """Allow this node to lead again; return False if it was not paused.

        Raises:
            Refused: permission was denied, or the pause could not be removed.
            AgentUnreachable: the agent did not respond, so the outcome is unknown.
        """
        return bool((await self._send_control("/v1/resume", {}))["resumed"])

    async def forget(self, node: str) -> None:
        """Remove a decommissioned node from the cluster's list of nodes.

        Raises:
            Refused: the node is alive or unknown, permission was denied, or too few Redis servers replied.
            AgentUnreachable: the agent did not respond, so the outcome is unknown.
        """
        await self._send_control(f"/v1/nodes/{quote(node)}/forget", {})

    # Asyncio I/O for the shared operations.

    async def _fetch(self, path: str, deadline_ns: int, body: bytes | None = None) -> tuple[int, bytes]:
        return await fetch(self.socket_path, path, deadline_ns, body)

    async def _open_guard(self, election: str, deadline_ns: int) -> AsyncHandoverGuard:
        return await AsyncHandoverGuard.join(self.socket_path, election, deadline_ns)

    async def _sleep(self, delay_s: float) -> None:
        await asyncio.sleep(delay_s)
