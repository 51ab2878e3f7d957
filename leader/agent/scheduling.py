"""Work that need not be done now: on a thread, after an event, a moment later and then once, now and then."""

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
    """What the work finds, or the OSError that it raises; the end of the process does not wait for it."""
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
    """Return when the event is set, or after so long; None is for ever."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(within_s):
            await event.wait()


@dataclass(frozen=True, slots=True)
class Beats:
    """When an agent calls its instances; what else it does now and then, it does at the same moments.

    Waking up is most of what an idle agent costs.
    """

    began: Instant
    length_ns: int

    async def next(self, most_ns: int) -> int:
        """Return at the next of those moments that are at most so far apart; how long that was to take.

        They are a number of beats apart, or else a part of one.
        """
        apart_ns = most_ns - most_ns % self.length_ns or self.length_ns // -(-self.length_ns // most_ns)
        pause_ns = apart_ns - (clock.now_ns() - self.began) % apart_ns
        await asyncio.sleep(pause_ns / 1e9)
        return pause_ns


class Soon:
    """What five instances occasion at one beat is so done once."""

    def __init__(self, call: Callable[[], None]) -> None:
        self._call = call
        self._timer: asyncio.TimerHandle | None = None

    def ask(self, within_s: float) -> None:
        """Have it called within a moment; with 0 once all that has arrived by now is read."""
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(within_s, self.now)

    def now(self) -> None:
        """Call it, and not once more for what was asked before."""
        self.cancel()
        self._call()

    def cancel(self) -> None:
        """Call it no more for what was asked before."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
