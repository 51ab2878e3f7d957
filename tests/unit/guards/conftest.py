"""Fixtures that run a guard in the test's own process, in virtual time."""

import os
import signal
from collections.abc import Iterator
from contextlib import closing

import pytest

from leader.guards.processes import HANDLED_SIGNALS
from tests.unit.guards.virtual_agent import VirtualAgent
from tests.unit.guards.virtual_clock import VirtualClock
from tests.unit.guards.virtual_kernel import VirtualKernel


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> VirtualClock:
    """Replace the guards' clock."""
    return VirtualClock(monkeypatch)


@pytest.fixture
def agent(clock: VirtualClock, monkeypatch: pytest.MonkeyPatch) -> Iterator[VirtualAgent]:
    """Let an agent that leads answer at every socket path."""
    with closing(VirtualAgent(clock, monkeypatch)) as agent:
        yield agent


@pytest.fixture
def uncaught_signals() -> Iterator[list[int]]:
    """Collect the signals that the guard does not catch, and undo its changes to handlers afterwards."""
    numbers: list[int] = []
    handlers = {n: signal.signal(n, lambda number, _: numbers.append(number)) for n in HANDLED_SIGNALS}
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    wakeup_descriptor = signal.set_wakeup_fd(-1)
    mask = signal.pthread_sigmask(signal.SIG_UNBLOCK, HANDLED_SIGNALS)
    yield numbers
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    signal.set_wakeup_fd(wakeup_descriptor)
    for number, handler in handlers.items():
        signal.signal(number, handler)


@pytest.fixture
def kernel(clock: VirtualClock, monkeypatch: pytest.MonkeyPatch, uncaught_signals) -> Iterator[VirtualKernel]:  # noqa: ARG001
    """Replace the processes that the guard starts."""
    kernel = VirtualKernel(clock, monkeypatch)
    yield kernel
    for descriptor in kernel.descriptors:
        os.close(descriptor)
