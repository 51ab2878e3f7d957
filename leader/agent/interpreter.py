"""Interpreter settings that keep the agent small and its pauses short."""

import asyncio
import contextlib
import gc
import sys
import typing
from collections.abc import Iterator

THREAD_SWITCH_INTERVAL_S = 0.0001
"""A fiftieth of the default, so that a thread's disk write does not delay a handover."""
FULL_COLLECTION_DELAY_S = 0.5


def tune_interpreter() -> None:
    """Free what the imports left behind, and exclude all remaining objects from garbage collection."""
    typing.clear_overloads()  # redis-py declares hundreds, which only type checkers need
    gc.freeze()
    gc.enable()
    sys.setswitchinterval(THREAD_SWITCH_INTERVAL_S)


@contextlib.contextmanager
def full_garbage_collections() -> Iterator[None]:
    """Follow automatic garbage collections with a full one. They are rare in an idle agent.

    Only a full collection empties CPython's free lists, in which a busy agent's tuples would take megabytes.
    CPython starts none itself while the number of live objects is constant.
    """
    loop, is_scheduled = asyncio.get_running_loop(), False

    def collect() -> None:
        nonlocal is_scheduled
        gc.collect()
        is_scheduled = False

    def on_collection(_phase: str, _info: dict[str, int]) -> None:
        nonlocal is_scheduled
        if not is_scheduled:  # this runs on any thread, between any two allocations
            is_scheduled = True
            loop.call_soon_threadsafe(loop.call_later, FULL_COLLECTION_DELAY_S, collect)

    gc.callbacks.append(on_collection)
    try:
        yield
    finally:
        gc.callbacks.remove(on_collection)
