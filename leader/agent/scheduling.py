"""Scheduling helpers: background threads, timeouts, heartbeats and coalesced callbacks."""

import asyncio
import contextlib
import threading
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from leader import clock
from leader.protocol.events import Instant
from leader.threads import start_deaf

Found = TypeVar("Found")


def on_a_thread(work: Callable[[], Found]) -> asyncio.Future[Found]:
    """Run a function on a daemon thread; return a future for its result or OSError."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[Found] = loop.create_future()

    def tell(set_it: Callable[[], None]) -> None:
        if not loop.is_closed():
            loop.call_soon_threadsafe(lambda: None if future.done() else set_it())

    def run() -> None:
        try:
            found = work()
        except OSError as error:
            tell(partial(future.set_exception, error))
        else:
            tell(partial(future.set_result, found))

    try:
        start_deaf(threading.Thread(target=run, daemon=True))
    except OSError as error:
        future.set_exception(error)
    return future


async def happens(event: asyncio.Event, within_s: float | None) -> None:
    """Wait until the event is set or the timeout, in seconds, expires. None waits forever."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(within_s):
            await event.wait()


@dataclass(frozen=True, slots=True)
class Beats:
    """The heartbeat schedule, to which the agent aligns all of its periodic work.

    Wakeups are most of an idle agent's cost.
    """

    began: Instant
    length_ns: int

    async def next(self, most_ns: int) -> int:
        """Sleep until the next heartbeat-aligned wakeup; return the planned sleep in nanoseconds.

        Wakeups are a multiple or a fraction of a heartbeat apart, and at most `max_interval_ns`.
        """
        apart_ns = most_ns - most_ns % self.length_ns or self.length_ns // -(-self.length_ns // most_ns)
        pause_ns = apart_ns - (clock.now_ns() - self.began) % apart_ns
        await asyncio.sleep(pause_ns / 1e9)
        return pause_ns


class Soon:
    """Merge repeated requests into one delayed callback."""

    def __init__(self, call: Callable[[], None]) -> None:
        self._call = call
        self._timer: asyncio.TimerHandle | None = None

    def ask(self, within_s: float) -> None:
        """Schedule the callback unless it is pending. With no delay, it runs after ready input is read."""
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(within_s, self.now)

    def now(self) -> None:
        """Run the callback now and cancel the pending call."""
        self.cancel()
        self._call()

    def cancel(self) -> None:
        """Cancel the pending call, if any."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
