"""Sync and async `once` blocks that pass their tick to a callback."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

from leader.api.async_client import AsyncClient
from leader.api.client import Client
from leader.api.once import ClaimedTick
from tests.support.polling import WAIT_TIMEOUT_S

Body = Callable[[ClaimedTick | None], object]
Block = Callable[..., None]
"""Takes the agent's socket, the callback, the job name and the options of `once`."""


def in_thread(path: Path, body: Body, job: str = "report", **said: Any) -> None:
    """Call `body` inside `Client.once`."""
    with Client(path, WAIT_TIMEOUT_S).once(job, **said) as tick:
        body(tick)


def in_task(path: Path, body: Body, job: str = "report", **said: Any) -> None:
    """Call `body` inside `AsyncClient.once`, in a thread so that it may block."""

    async def work() -> None:
        async with AsyncClient(path, WAIT_TIMEOUT_S).once(job, **said) as tick:
            await asyncio.to_thread(body, tick)

    asyncio.run(work())


BLOCKS: dict[str, Block] = {"thread": in_thread, "task": in_task}
