"""A clock for guards under test. It moves only while the guard waits, and then runs the test's timers."""

import heapq
import itertools
import select
from collections.abc import Callable
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS, SECOND_NS
from leader.guards import foreground, lease, processes, signal_pipe, supervisor

START_NS = 100_000 * SECOND_NS
MAX_NS = START_NS + 10_000 * SECOND_NS
MAX_STEPS = 20_000
"""Beyond either limit, a guard that hangs or spins fails its test."""


def at_ns(seconds: float) -> int:
    """Return the clock's reading at this many seconds into the test."""
    return START_NS + round(seconds * SECOND_NS)


class VirtualClock:
    """Replaces the module `time`, and the timeout of `select.poll`. Descriptors stay real."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now_ns = START_NS
        self.watchers: list[Callable[[], object]] = []
        """What other processes do whenever the guard waits."""
        self._timers: list[tuple[int, int, Callable[[], object]]] = []
        self._steps = itertools.count()
        for module in (clock, lease, processes):
            monkeypatch.setattr(module, "time", self)
        for module in (foreground, signal_pipe, supervisor):
            monkeypatch.setattr(module, "select", SimpleNamespace(poll=self._poll, POLLIN=select.POLLIN))

    @property
    def seconds(self) -> float:
        """The time since the start of the test, to a tenth of a second."""
        return round((self.now_ns - START_NS) / SECOND_NS, 1)

    def at(self, seconds: float, action: Callable, *arguments: object) -> None:
        """Call `action` at this many seconds into the test."""
        heapq.heappush(self._timers, (at_ns(seconds), self._step(), lambda: action(*arguments)))

    def after(self, seconds: float, action: Callable, *arguments: object) -> None:
        """Call `action` this many seconds from now."""
        self.at((self.now_ns - START_NS) / SECOND_NS + seconds, action, *arguments)

    def set_at(self, seconds: float, target: object, **attributes: object) -> None:
        """Change attributes of `target` at this many seconds into the test."""
        self.at(seconds, vars(target).update, attributes)

    def wait(self, until_ns: int, is_ready: Callable[[], object] = bool) -> None:
        """Advance to `until_ns`, or only until `is_ready` holds."""
        while True:
            self._step()
            for watcher in self.watchers:
                watcher()
            if is_ready():
                return
            if not self._timers or self._timers[0][0] > until_ns:
                self.now_ns = max(self.now_ns, until_ns)
                return
            due_ns, _, action = heapq.heappop(self._timers)
            self.now_ns = max(self.now_ns, due_ns)
            action()

    def _step(self) -> int:
        step = next(self._steps)
        assert step < MAX_STEPS, "the guard is in a busy loop"
        assert self.now_ns < MAX_NS, "the guard never ends"
        return step

    def _poll(self) -> SimpleNamespace:
        real = select.poll()

        def poll(timeout_ms: int) -> list[tuple[int, int]]:
            assert 0 <= timeout_ms < 2**31, "poll would block forever, or overflow"
            self.wait(self.now_ns + timeout_ms * MILLISECOND_NS, lambda: real.poll(0))
            return real.poll(0)

        return SimpleNamespace(register=real.register, unregister=real.unregister, poll=poll)

    # The module `time`.

    def clock_gettime_ns(self, _clock: int) -> int:
        self._step()
        return self.now_ns

    def time_ns(self) -> int:
        return self.now_ns

    def sleep(self, seconds: float) -> None:
        assert seconds >= 0
        self.wait(self.now_ns + round(seconds * SECOND_NS))
