"""Helpers that poll a condition with a timeout, for use instead of fixed sleeps."""

import asyncio
import time
from collections.abc import Callable
from typing import TypeVar

from leader.clock import now_ns

T = TypeVar("T")

WAIT_TIMEOUT_S = 30.0
"""A generous timeout, so that a loaded machine does not fail a test."""

POLL_S = 0.02
NS_PER_S = 1_000_000_000


def until(
    condition: Callable[[], T | None], what: str, within_s: float = WAIT_TIMEOUT_S, *, poll_s: float = POLL_S
) -> T:
    """Poll the condition, and return its first truthy result.

    Raises:
        AssertionError: the wait timed out; the message includes the description `what`.
    """
    deadline = now_ns() + int(within_s * NS_PER_S)
    while True:
        answer = condition()
        if answer:
            return answer
        assert now_ns() < deadline, f"within {within_s:g} s: {what}"
        time.sleep(poll_s)


async def eventually(condition: Callable[[], bool], within_s: float = WAIT_TIMEOUT_S) -> None:
    """Wait for the condition without blocking the event loop.

    Raises:
        TimeoutError: the wait timed out.
    """
    async with asyncio.timeout(within_s):
        while not condition():  # noqa: ASYNC110 - there is no event to await
            await asyncio.sleep(POLL_S)


async def throughout(condition: Callable[[], bool], for_s: float) -> None:
    """Assert that the condition holds at every poll for `for_s` seconds, without blocking the event loop."""
    end = now_ns() + int(for_s * NS_PER_S)
    while now_ns() < end:
        assert condition()
        await asyncio.sleep(POLL_S)


def always(condition: Callable[[], bool], what: str, for_s: float) -> None:
    """Assert that the condition holds at every poll for `for_s` seconds."""
    end = now_ns() + int(for_s * NS_PER_S)
    while now_ns() < end:
        assert condition(), what
        time.sleep(POLL_S)
