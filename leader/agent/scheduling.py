"""Scheduling helpers: background threads, timeouts, heartbeats and coalesced callbacks."""

import asyncio
import contextlib
import threading
from collections.abc import Callable
from functools import partial
from typing import TypeVar

from leader import clock
from leader.protocol.events import Instant
from leader.threads import start_with_signals_blocked

ResultT = TypeVar("ResultT")


def run_in_thread(function: Callable[[], ResultT]) -> asyncio.Future[ResultT]:
    """Run a function on a daemon thread; return a future for its result or exception."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[ResultT] = loop.create_future()

    def complete(setter: Callable[[], None]) -> None:
        if not loop.is_closed():
            loop.call_soon_threadsafe(lambda: None if future.done() else setter())

    def run() -> None:
        try:
            result = function()
        except Exception as error:  # noqa: BLE001 - raised again by the future
            complete(partial(future.set_exception, error))
        else:
            complete(partial(future.set_result, result))

    try:
        start_with_signals_blocked(threading.Thread(target=run, daemon=True))
    except OSError as error:
        future.set_exception(error)
    return future


async def wait_for_event(event: asyncio.Event, timeout_s: float | None) -> None:
    """Wait until the event is set or the timeout, in seconds, expires. None waits forever."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await event.wait()


class RedisHeartbeatSchedule:
    """The times of the agent's Redis heartbeats, with which other periodic tasks align their wakeups.

    Waking together saves CPU time, because wakeups are most of an idle agent's cost.
    """

    def __init__(self, started_at: Instant, interval_ns: int) -> None:
        self.started_at = started_at
        self.interval_ns = interval_ns
        self._wakeups: dict[tuple[int, int], asyncio.Event] = {}
        """The pending wakeups, by period and cycle. Tasks with the same period share one timer."""

    async def sleep(self, max_interval_ns: int) -> int:
        """Sleep for at most `max_interval_ns`; return the planned duration in nanoseconds.

        The wakeup is aligned with the Redis heartbeats, so that periodic tasks wake together and save CPU.
        """
        period_ns = max_interval_ns - max_interval_ns % self.interval_ns or self.interval_ns // -(
            -self.interval_ns // max_interval_ns
        )
        cycle, elapsed_ns = divmod(clock.now_ns() - self.started_at, period_ns)
        key, sleep_ns = (period_ns, cycle), period_ns - elapsed_ns
        if key not in self._wakeups:
            self._wakeups[key] = asyncio.Event()
            asyncio.get_running_loop().call_later(sleep_ns / 1e9, lambda: self._wakeups.pop(key).set())
        await self._wakeups[key].wait()
        return sleep_ns


class CoalescingTimer:
    """Merge repeated requests into one delayed callback."""

    def __init__(self, callback: Callable[[], None]) -> None:
        self._callback = callback
        self._timer: asyncio.TimerHandle | None = None

    def schedule(self, delay_s: float) -> None:
        """Schedule the callback to run in `delay_s` seconds, unless it is already scheduled.

        Even with a delay of 0, the event loop handles pending I/O before the callback.
        """
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(delay_s, self.flush)

    def flush(self) -> None:
        """Run the callback now and cancel the pending call."""
        self.cancel()
        self._callback()

    def cancel(self) -> None:
        """Cancel the pending call, if any."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
