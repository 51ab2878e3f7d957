"""`AsyncClient`: the same responses as `Client`, and a block that is cancelled when leadership is lost."""

import asyncio
import contextlib
import signal
import socket
from pathlib import Path

import pytest

import leader
from leader.api.async_client import AsyncClient
from leader.api.transport import LeadershipResponse
from leader.base.clock import now_ns
from leader.base.snapshot import LeadershipStatus
from leader.errors import AgentUnreachable, LeadershipLost, UnknownElection, UsageError
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, eventually, throughout
from tests.unit.api.fakes import (
    FakeSource,
    not_leader_response,
    process,
    serving,
    stop_process,
)
from tests.unit.api.lease_clock import (
    GRACE_S,
    LEASE_S,
    QUERY_INTERVAL_S,
    RECONNECT_INTERVAL_S,
    REMAINING_S,
    LeaseClock,
    extend_query_timeouts,
    long_lease_source,
)

MUST_END = {"event": "ends", "election": "default", "term": 4610}


def guard_count(served: FakeSource) -> int:
    """Count the guards of the default election."""
    return len(served.guards.get("default", ()))


async def test_async_client_returns_the_same_results_as_sync_client(path: Path, clock: LeaseClock) -> None:
    """This covers the remaining lease, the current holder, and unknown elections."""
    async with serving(path, long_lease_source()) as served:
        client = leader.AsyncClient(path)
        leadership = await client.leadership("reports")
        assert (leadership.leader, leadership.term, leadership.node) == (True, 4610, "web-1")
        assert REMAINING_S - WAIT_TIMEOUT_S < leadership.remaining_ms / 1000 <= REMAINING_S
        assert await client.is_leader()
        assert (await client.wait() or leadership).term == 4610
        assert await client.wait(any_node=True, timeout=0)
        served.leads = False
        assert await client.leadership() == LeadershipStatus("default", "web-1", False, 4610, "web-2", 0)
        clock.advance_after_each_response(client, 60)
        assert await client.wait(timeout=100) is None
        for name in ("nope", "a/b c", "ü"):
            with pytest.raises(UnknownElection, match="there is: default, reports"):
                await client.leadership(name)


async def test_async_check_verifies_term_and_remaining_lease(
    path: Path, clock: LeaseClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The term defaults to LEADER_TERM, as in `Client.check`."""
    monkeypatch.setenv("LEADER_TERM", "4610")
    client = AsyncClient(path, timeout=100)
    with pytest.raises(AgentUnreachable):
        await client.check()
    async with serving(path, long_lease_source()) as served:
        assert (await client.check(for_s=5)).term == 4610
        with pytest.raises(LeadershipLost, match="only for"):
            await client.check(for_s=LEASE_S)
        with pytest.raises(LeadershipLost, match="but with 4610"):
            await client.check(term=4609)
        served.leads, served.node = False, "web-2"
        clock.advance_after_each_response(client, 60)
        with pytest.raises(LeadershipLost, match="no longer"):
            await client.check()


async def test_async_query_to_stopped_agent_does_not_block_event_loop(path: Path) -> None:
    """A blocking query would time out before this task could continue the agent."""
    with process(path) as agent:
        stop_process(agent)
        query = asyncio.create_task(AsyncClient(path).status())
        await throughout(lambda: not query.done(), 0.1)
        agent.send_signal(signal.SIGCONT)
        assert (await query)["cluster"] == "prod"


async def test_async_query_retries_full_backlog_until_timeout(path: Path) -> None:
    """A full backlog neither blocks the loop nor counts as a response."""
    with socket.socket(socket.AF_UNIX) as listening, socket.socket(socket.AF_UNIX) as other:
        listening.bind(str(path))
        listening.listen(0)
        other.connect(str(path))
        with pytest.raises(AgentUnreachable, match="in time"):
            await AsyncClient(path, timeout=0.2).is_leader()


async def test_async_leader_block_exposes_term_and_advancing_deadline(path: Path, clock: LeaseClock) -> None:
    """The guard is registered while the block runs, and no task is left afterwards."""
    async with serving(path, long_lease_source()) as served:
        tasks = asyncio.all_tasks()
        async with AsyncClient(path).run_while_leader() as lead:
            assert (lead.election, lead.node, lead.term) == ("default", "web-1", 4610)
            assert guard_count(served) == 1
            deadline = lead.deadline
            assert 0 <= deadline - clock.now_ns() / NS_PER_S <= REMAINING_S
            clock.advance(QUERY_INTERVAL_S)
            await eventually(lambda: lead.deadline > deadline)
            assert not lead.lost.is_set()
        await eventually(lambda: guard_count(served) == 0 and asyncio.all_tasks() <= tasks)


async def test_handover_cancels_async_block_and_waits_for_its_exit(path: Path) -> None:
    """The cancellation becomes LeadershipLost when the block exits, and is then cleared."""
    async with serving(path, long_lease_source()) as served:
        with pytest.raises(LeadershipLost, match="this node hands") as caught:
            async with AsyncClient(path).run_while_leader() as lead:
                served.notify_guards(MUST_END)
                try:
                    await asyncio.Event().wait()
                finally:
                    await throughout(lambda: guard_count(served) == 1 and lead.remaining() > 0, 0.2)
        assert isinstance(caught.value.__cause__, asyncio.CancelledError)
        task = asyncio.current_task()
        assert task is not None
        assert task.cancelling() == 0
        await eventually(lambda: guard_count(served) == 0)


async def test_leadership_loss_cancels_task_group_inside_block(path: Path) -> None:
    """All tasks end, and a single exception is raised."""
    async with serving(path, long_lease_source()) as served:
        cancelled: list[int] = []

        async def work(number: int) -> None:
            try:
                await asyncio.Event().wait()
            finally:
                cancelled.append(number)

        with pytest.raises(LeadershipLost):
            async with AsyncClient(path).run_while_leader(), asyncio.TaskGroup() as group:
                for number in range(3):
                    group.create_task(work(number))
                await asyncio.sleep(0)
                served.notify_guards(MUST_END)
        assert sorted(cancelled) == [0, 1, 2]


async def test_external_cancellation_propagates_through_leader_block(path: Path) -> None:
    """This holds even during a leadership loss, and an enclosing timeout still raises TimeoutError."""
    async with serving(path, long_lease_source()) as served:
        for with_loss in (False, True):
            begun, cleanup_begun = asyncio.Event(), asyncio.Event()
            task = asyncio.create_task(work_until_cancelled(path, begun, cleanup_begun))
            await begun.wait()
            if with_loss:
                served.notify_guards(MUST_END)
                # Two cancellations are delivered as one unless the task runs between them.
                await eventually(cleanup_begun.is_set)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            await eventually(lambda: guard_count(served) == 0)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(None) as timeout, AsyncClient(path).run_while_leader():
                timeout.reschedule(0)  # expires inside the block, however long entering it took
                await asyncio.Event().wait()


async def work_until_cancelled(path: Path, begun: asyncio.Event, cleanup_begun: asyncio.Event) -> None:
    """Work as leader until cancelled. After a leadership loss, clean up until cancelled again."""
    async with AsyncClient(path).run_while_leader() as lead:
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            if lead.lost.is_set():
                cleanup_begun.set()
                await asyncio.Event().wait()


async def test_block_that_suppresses_cancellation_still_raises_leadership_lost(path: Path) -> None:
    """The block exited normally, but its work may be incomplete."""
    async with serving(path, long_lease_source()) as served:
        with pytest.raises(LeadershipLost):
            async with AsyncClient(path).run_while_leader():
                served.notify_guards(MUST_END)
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.Event().wait()
        await asyncio.sleep(0)  # no cancellation is left over


async def test_exception_in_async_leader_block_propagates_unchanged(path: Path) -> None:
    """This holds whether or not leadership was lost."""
    async with serving(path, long_lease_source()) as served:
        with pytest.raises(ZeroDivisionError):
            async with AsyncClient(path).run_while_leader():
                raise ZeroDivisionError
        with pytest.raises(ZeroDivisionError):
            async with AsyncClient(path).run_while_leader():
                served.notify_guards(MUST_END)
                try:
                    await asyncio.Event().wait()
                except asyncio.CancelledError:
                    raise ZeroDivisionError from None


async def test_async_block_is_cancelled_before_deadline_when_agent_exits(
    path: Path, clock: LeaseClock
) -> None:
    """The connection closes, and no agent is left to confirm the lease."""
    agent = serving(path, long_lease_source())
    await agent.__aenter__()
    left_s = 0.0
    with pytest.raises(LeadershipLost, match="no longer certain"):
        async with AsyncClient(path).run_while_leader(grace=GRACE_S) as lead:
            await agent.__aexit__(None, None, None)
            clock.advance(REMAINING_S - GRACE_S)
            try:
                await asyncio.Event().wait()
            finally:
                left_s = lead.remaining()
    assert 0 < left_s <= GRACE_S


async def test_async_block_survives_quick_agent_restart(path: Path, clock: LeaseClock) -> None:
    """The guard reconnects, so a handover still waits for the block."""
    agent = serving(path, long_lease_source())
    await agent.__aenter__()
    async with AsyncClient(path).run_while_leader() as lead:
        await agent.__aexit__(None, None, None)
        async with serving(path, long_lease_source()) as served:
            clock.advance(RECONNECT_INTERVAL_S)
            await eventually(lambda: guard_count(served) == 1)
            for _ in range(LEASE_S // GRACE_S):
                clock.advance(GRACE_S)
                await eventually(lambda: lead.remaining() > REMAINING_S - QUERY_INTERVAL_S)
        assert not lead.lost.is_set()


class AgentRestartingClient(AsyncClient):
    """Restarts the agent between a failed guard reconnect and the next query, which gets "not leader"."""

    def __init__(self, path: Path, stack: contextlib.AsyncExitStack, late_clock: LeaseClock | None) -> None:
        super().__init__(path)
        self.path = path
        self.agent_is_down = False
        self._stack = stack
        self._late_clock = late_clock

    async def _query_leadership(self, election: str, deadline_ns: int, query: str = "") -> LeadershipResponse:
        if not self.agent_is_down:
            return await super()._query_leadership(election, deadline_ns, query)
        self.agent_is_down = False
        await self._stack.enter_async_context(serving(self.path, long_lease_source()))
        if self._late_clock:  # the response arrives just as the query's timeout expires
            self._late_clock.advance((deadline_ns - self._late_clock.now_ns()) / NS_PER_S)
        return not_leader_response(election)


@pytest.mark.parametrize("is_late", [False, True])
async def test_async_block_ignores_not_leader_from_just_restarted_agent(
    path: Path, clock: LeaseClock, *, is_late: bool
) -> None:
    """The agent has not resumed its lease yet, and the guard has had no chance to reconnect.

    The response is late if the restarted agent first answers the requests that were queued for it.
    """
    agent = serving(path, long_lease_source())
    await agent.__aenter__()
    async with contextlib.AsyncExitStack() as stack:
        client = AgentRestartingClient(path, stack, clock if is_late else None)
        async with client.run_while_leader() as lead:
            client.agent_is_down = True
            await agent.__aexit__(None, None, None)
            await eventually(lambda: not client.agent_is_down)
            await eventually(lambda: lead._policy._has_guard)
            assert not lead.lost.is_set()


async def test_async_block_ends_on_new_term_or_not_leader_response(path: Path, clock: LeaseClock) -> None:
    """A new term ends it immediately; "not leader" only near the deadline, if the guard is connected."""
    async with serving(path, long_lease_source()) as served:
        with pytest.raises(LeadershipLost, match="no longer certain"):
            async with AsyncClient(path).run_while_leader(grace=GRACE_S):
                served.leads = False
                clock.advance(REMAINING_S - GRACE_S)
                await asyncio.Event().wait()
        served.leads = True
        with pytest.raises(LeadershipLost, match="with term 4611 now"):
            async with AsyncClient(path).run_while_leader():
                served.term = 4611
                clock.advance(QUERY_INTERVAL_S)
                await asyncio.Event().wait()


async def test_async_lease_monitor_crash_raises_leadership_lost(
    path: Path, clock: LeaseClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Work must not continue unmonitored."""
    asyncio.get_running_loop().set_exception_handler(lambda _loop, _context: None)
    async with serving(path, long_lease_source()):
        with pytest.raises(LeadershipLost, match="monitoring the lease failed"):
            async with AsyncClient(path).run_while_leader() as lead:
                monkeypatch.setattr(lead._policy, "record_response", None)
                clock.advance(QUERY_INTERVAL_S)
                await asyncio.Event().wait()


async def test_async_run_while_leader_raises_if_block_cannot_start(path: Path, clock: LeaseClock) -> None:
    """A zero timeout tries once. A missing agent, unknown election and invalid grace raise as usual."""
    client = AsyncClient(path)
    with pytest.raises(AgentUnreachable, match="start `leader agent`"):
        await client.run_while_leader(timeout=0.2).__aenter__()
    async with serving(path, long_lease_source(leads=False)) as served:
        clock.advance_after_each_response(client, 60)
        for timeout in (0, 100):
            with pytest.raises(TimeoutError, match="web-2 leads it"):
                await client.run_while_leader(timeout=timeout).__aenter__()
        with pytest.raises(UnknownElection):
            await client.run_while_leader("nope").__aenter__()
        served.leads = True
        with pytest.raises(UsageError, match="half of the lease"):
            await client.run_while_leader(grace=LEASE_S * 0.6).__aenter__()
        await eventually(lambda: guard_count(served) == 0)


@pytest.mark.parametrize("still_leader", [True, False])
async def test_async_block_ending_after_deadline_rechecks_leadership(
    path: Path, *, still_leader: bool
) -> None:
    """Another node may have led while the loop stalled, unless the agent kept renewing the lease."""
    async with serving(path, long_lease_source()) as served:
        client = AsyncClient(path)
        extend_query_timeouts(client)
        block = client.run_while_leader()
        lead = await block.__aenter__()
        served.leads = still_leader
        lead._policy.until_ns = now_ns() - 1
        if still_leader:
            await block.__aexit__(None, None, None)
        else:
            with pytest.raises(LeadershipLost):
                await block.__aexit__(None, None, None)
