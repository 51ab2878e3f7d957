"""A busy agent empties its free lists, without keeping an idle one busy."""

import asyncio
import gc
import sys

import pytest

from leader.agent import interpreter
from leader.agent.interpreter import full_garbage_collections


def fill_free_lists() -> None:
    """Create and drop tuples of many sizes."""
    tuples = [tuple(range(size)) for size in range(1, 20) for _ in range(1000)]
    tuples.clear()


def full_collections() -> int:
    """Count the full collections of this process."""
    return gc.get_stats()[-1]["collections"]


@pytest.fixture(autouse=True)
def _no_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(interpreter, "FULL_COLLECTION_DELAY_S", 0)


async def run_callbacks() -> None:
    """Let the event loop run the callbacks that are due, and those that they schedule."""
    for _ in range(5):
        await asyncio.sleep(0)


async def test_free_lists_are_emptied_after_each_busy_period() -> None:
    """A partial collection leaves them full."""
    with full_garbage_collections():
        for _ in range(2):
            fill_free_lists()
            gc.collect(0)
            blocks = sys.getallocatedblocks()
            await run_callbacks()
            assert sys.getallocatedblocks() < blocks - 10_000


async def test_full_garbage_collection_does_not_trigger_another() -> None:
    """Otherwise an idle agent would collect garbage twice a second."""
    callbacks = list(gc.callbacks)
    with full_garbage_collections():
        gc.collect(0)
        await run_callbacks()
        count = full_collections()
        await run_callbacks()
        assert full_collections() == count
    assert gc.callbacks == callbacks
