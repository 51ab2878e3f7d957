"""How a coroutine asks and steers this node's agent: the twin of client and once on asyncio.

A task stands for the run of a tick, and nothing blocks the event loop.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import TracebackType
from typing import Any, Self

from leader.api.async_transport import AsyncGuard, exchange, fetch, stay
from leader.api.async_watch import AsyncLeading, AsyncWatch
from leader.api.claims import (
    HANGS_NS,
    IS_THERE,
    RETURN_NS,
    OnceCall,
    OnceRun,
    claim_with_retries,
    report_end_with_retries,
)
from leader.api.once import DEFAULT_GAP_S, ClaimedTick, Overlap, Terms, claimed, ending
from leader.api.operations import DEFAULT_PATIENCE_S, Patience, Steps
from leader.clock import SECOND_NS, now_ns
from leader.fastpath import quote
from leader.protocol.snapshot import Leadership


async def _send_claim(path: str, request: bytes, deadline_ns: int) -> bytes:
    """The head of the answer to one question.

    Raises:
        AgentUnreachable: nobody could be asked, or it hangs; Unanswered: none came in time, or a part.
    """
    answer = asyncio.ensure_future(exchange(path, request, deadline_ns))
    try:
        while not (await asyncio.wait([answer], timeout=HANGS_NS / SECOND_NS))[0]:
            await exchange(path, IS_THERE, min(now_ns() + HANGS_NS, deadline_ns))
        return await answer
    finally:
        answer.cancel()
        await asyncio.gather(answer, return_exceptions=True)


class AsyncRunningBlock:
    """A block that is the run of a tick; a task tells the agent that it goes on."""

    def __init__(self, run: OnceRun) -> None:
        self._run = run
        self._standing: asyncio.Task[None]

    async def __aenter__(self) -> Self:
        self._standing = asyncio.create_task(self._stand(), name="leader-once")
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Tell how it ended; what is said of the run after its end would come too late."""
        self._standing.cancel()
        await asyncio.wait([self._standing])
        await report_end_with_retries(self._run, *ending(error), exchange, asyncio.sleep)

    async def _stand(self) -> None:
        while True:
            tried_ns = now_ns()
            with contextlib.suppress(OSError):
                await stay(self._run.path, self._run.running())
            await asyncio.sleep(max(0, RETURN_NS - (now_ns() - tried_ns)) / SECOND_NS)


class AsyncClient(Steps[AsyncGuard]):
    """Asks one agent. It holds no connection between two questions, and may be shared by tasks."""

    async def is_leader(self, election: str = "default") -> bool:
        """Whether this node leads the election now.

        Raises:
            UnknownElection: there is none of that name.
            AgentUnreachable: nobody knows; that is not a no.
        """
        return (await self.leadership(election)).leader

    async def leadership(self, election: str = "default") -> Leadership:
        """Whether this node leads, with `remaining_ms` counted down to this moment.

        Raises:
            UnknownElection: there is none of that name.
            AgentUnreachable: no answer, or one that is too old to be worth anything.
        """
        return await self._leadership(election)

    async def check(
        self, election: str | None = None, *, term: int | None = None, for_s: float = 0
    ) -> Leadership:
        """The leadership, if this node still leads with that very term, and surely so for `for_s` seconds.

        As `Client.check`.

        Raises:
            LeadershipLost: this node no longer leads, or with another term, or not for so long.
            UsageError: the program was not started under a leadership, or there is none of that name.
            AgentUnreachable: nobody knows; that is not a no.
        """
        return await self._check(election, term, for_s)

    async def wait(
        self,
        election: str = "default",
        *,
        any_node: bool = False,
        timeout: float | None = None,  # noqa: ASYNC109 - its end is an answer and no error
    ) -> Leadership | None:
        """The leadership, once this node leads (`any_node`: once some node does); None if time ran out first.

        `timeout` is seconds: None for ever, 0 asks once. While the agent is down it goes on trying.

        Raises:
            UnknownElection: there is none of that name.
            AgentUnreachable: time ran out, and no answer ever came.
        """
        return await self._wait(election, timeout, any_node=any_node)

    @asynccontextmanager
    async def run_while_leader(
        self,
        election: str = "default",
        *,
        timeout: float | None = None,  # noqa: ASYNC109 - it is for the waiting, and not for the block
        grace: float | None = None,
    ) -> AsyncIterator[AsyncLeading]:
        """A block that works only while this node leads: wait to lead, and cancel the block when it must end.

        The block's task is cancelled when nobody can say any more that this node leads, `grace` seconds
        before the deadline (a third of the lease without it), and when the agent hands over, which then
        waits for the block, at most until the deadline. At the end of the block the cancellation becomes
        LeadershipLost, as that of `asyncio.timeout` becomes TimeoutError. What the block does at its
        cancellation has to be done before the deadline; tasks that it started and does not wait for go on.
        An agent that restarts and resumes in time is not noticed. `timeout` is how many seconds to wait to
        lead: None for ever, 0 asks once.

        Raises:
            TimeoutError: this node did not lead in time.
            LeadershipLost: it was lost before the block had ended.
            UnknownElection: there is none of that name.
            UsageError: the grace is longer than half of the lease.
            AgentUnreachable: time ran out, and no answer ever came.
        """
        guard, won, judge = await self._lead(election, Patience(timeout), grace)
        async with AsyncWatch(self._sure, self.socket_path, guard, won, judge) as watch:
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
        """A block that runs once per tick in the whole cluster; it gets None where it is not to run.

        As `Client.once`; a block that is cancelled is written down as failed.

        Raises:
            Undecided: nobody claimed the tick in time, or nobody can tell; it is worth another try.
            Refused: this user may not claim; the message says what to do.
            UsageError: a value is wrong; UnknownElection: there is no election of that name.
            AgentUnreachable: time ran out, and no answer ever came.
        """
        call = OnceCall(self.socket_path, job, election)
        asking = Terms(gap, wait, overlap, rerun_interrupted).asking(call)
        tick = claimed(call, await claim_with_retries(asking, _send_claim, asyncio.sleep))
        if tick is None:
            yield None
        else:
            async with AsyncRunningBlock(OnceRun(call, tick.term)):
                yield tick

    # What shows all, and what changes something.

    async def status(self) -> dict[str, Any]:
        """All that the agent knows.

        Raises:
            AgentUnreachable: no answer in time.
        """
        return await self._shown("/v1/status", self._deadline_ns())

    async def history(self) -> dict[str, Any]:
        """Who led when and why no longer, and what befell this node: two lists, the newest first.

        Raises:
            AgentUnreachable: no answer in time.
        """
        return await self._shown("/v1/history", self._deadline_ns())

    async def step_down(
        self,
        election: str = "default",
        *,
        to: str | None = None,
        drain: bool = False,
        force: bool = False,
        timeout: float = DEFAULT_PATIENCE_S,  # noqa: ASYNC109 - it is the agent's patience with the jobs
    ) -> dict[str, Any]:
        """Hand the leadership over, as `Client.step_down`; a task that is cancelled gives a drain up.

        Raises:
            Refused: this node does not lead, nobody could follow, or this user may not; it says which.
            UnknownElection: there is no election of that name.
            AgentUnreachable: no answer, so that nobody knows.
        """
        return await self._step_down(election, to, timeout, drain=drain, force=force)

    async def pause(self, reason: str = "", for_ms: int | None = None) -> dict[str, Any]:
        """Keep this node from leading, until it is resumed or that time is over; the pause as it is now.

        Raises:
            Refused: this user may not, or it cannot be kept.
            AgentUnreachable: no answer, so that nobody knows.
        """
        return await self._order("/v1/pause", {"reason": reason, "for_ms": for_ms})

    async def resume(self) -> bool:
        """Let this node lead again; False if it was not paused.

        Raises:
            Refused: this user may not, or the pause cannot be ended.
            AgentUnreachable: no answer, so that nobody knows.
        """
        return bool((await self._order("/v1/resume", {}))["resumed"])

    async def forget(self, node: str) -> None:
        """Drop a node that is gone from the registry.

        Raises:
            Refused: it is alive or unknown, this user may not, or an instance did not answer.
            AgentUnreachable: no answer, so that nobody knows.
        """
        await self._order(f"/v1/nodes/{quote(node)}/forget", {})

    # How a task does it.

    async def _fetch(self, path: str, deadline_ns: int, body: bytes | None = None) -> tuple[int, bytes]:
        return await fetch(self.socket_path, path, deadline_ns, body)

    async def _guard(self, election: str, deadline_ns: int) -> AsyncGuard:
        return await AsyncGuard.join(self.socket_path, election, deadline_ns)

    async def _rest(self, pause_s: float) -> None:
        await asyncio.sleep(pause_s)
