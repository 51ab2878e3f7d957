"""Waiting for signals through a pipe, in virtual time."""

import fcntl
import os
import signal

import pytest

from leader.api.lease_policy import NEVER_NS
from leader.guards.signal_pipe import MAX_POLL_MS, SignalPipe, remaining_ms
from tests.unit.guards.descriptors import open_files
from tests.unit.guards.virtual_clock import at_ns

pytestmark = pytest.mark.usefixtures("uncaught_signals")


def test_wait_ends_at_a_signal_at_data_or_at_its_deadline(clock) -> None:
    """It returns only the signals."""
    reading, writing = os.pipe()
    with open(reading), open(writing), SignalPipe({signal.SIGUSR1}) as signals:  # noqa: PTH123
        clock.at(1, signal.raise_signal, signal.SIGUSR1)
        clock.at(3, os.write, writing, b"x")
        results = [(signals.wait(at_ns(seconds), reading), clock.seconds) for seconds in (9, 2, 9)]
    assert results == [(bytes([signal.SIGUSR1]), 1), (b"", 2), (b"", 3)]


def test_descriptor_0_can_end_a_wait(clock) -> None:
    """Only -1 stands for no descriptor."""
    with open(os.devnull) as readable, SignalPipe(set()) as signals:  # noqa: PTH123
        stdin = os.dup(0)
        os.dup2(readable.fileno(), 0)
        signals.wait(at_ns(9), 0)
        os.dup2(stdin, 0)
        os.close(stdin)
    assert clock.seconds == 0


@pytest.mark.parametrize(
    ("numbers", "expected"), [((signal.SIGUSR1,), 0), ((signal.SIGUSR1, signal.SIGHUP), 1)]
)
def test_wait_for_termination_returns_only_a_terminating_signal(numbers, expected) -> None:
    """Another signal may precede it."""
    with SignalPipe(set(numbers)) as signals:
        for number in numbers:
            signal.raise_signal(number)
        assert signals.wait_for_termination(0) == expected


def test_inner_context_shares_the_pipe_and_each_restores_what_it_has_changed(uncaught_signals) -> None:
    """A signal that the inner one has not read is left for the outer one."""
    with SignalPipe({signal.SIGTERM}) as outer:
        with SignalPipe({signal.SIGTERM, signal.SIGUSR1}, outer):
            signal.raise_signal(signal.SIGUSR1)
        signal.raise_signal(signal.SIGTERM)
        assert (outer.wait(0), uncaught_signals) == (bytes([signal.SIGUSR1, signal.SIGTERM]), [])
        pipe = os.readlink(f"/proc/self/fd/{outer.reading}")  # noqa: PTH115
    signal.raise_signal(signal.SIGTERM)
    assert (uncaught_signals, signal.set_wakeup_fd(-1)) == ([signal.SIGTERM], -1)
    assert pipe not in open_files()


def test_flood_of_signals_is_dropped_without_a_warning() -> None:
    """A warning would end up in cron's mail."""
    with SignalPipe({signal.SIGUSR1}) as signals:
        capacity = fcntl.fcntl(signals.reading, fcntl.F_SETPIPE_SZ, 1)
        for _ in range(capacity + 1):
            signal.raise_signal(signal.SIGUSR1)
        assert len(os.read(signals.reading, 2 * capacity)) == capacity


@pytest.mark.usefixtures("clock")
@pytest.mark.parametrize(
    ("until_ns", "timeout_ms"),
    [(0, 0), (at_ns(0), 0), (at_ns(0) + 1, 1), (at_ns(2), 2000), (NEVER_NS, MAX_POLL_MS)],
)
def test_poll_timeout_is_rounded_up_and_fits_the_system_call(until_ns: int, timeout_ms: int) -> None:
    """A timeout that is rounded down would cause a busy loop."""
    assert remaining_ms(until_ns) == timeout_ms
