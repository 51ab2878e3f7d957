"""`RequestCoalescer` runs work once for all callers that arrive before it starts."""

import asyncio

from leader.http_server.server import RequestCoalescer


async def test_callers_arriving_during_work_share_next_result() -> None:
    """No caller gets a result from before its call, and a cancelled caller does not affect others."""
    begun, unblocked = 0, asyncio.Event()
    shared: RequestCoalescer[int] = RequestCoalescer()

    async def work() -> int:
        nonlocal begun
        begun += 1
        found = begun
        await unblocked.wait()
        return found

    async with asyncio.TaskGroup() as group:
        first = group.create_task(shared.get(work))
        while not begun:  # noqa: ASYNC110 - the work starts within a few loop iterations
            await asyncio.sleep(0)
        others = [group.create_task(shared.get(work)) for _ in range(20)]
        await asyncio.sleep(0)
        others.pop(0).cancel()
        unblocked.set()
    assert (first.result(), {task.result() for task in others}, begun) == (1, {2}, 2)
