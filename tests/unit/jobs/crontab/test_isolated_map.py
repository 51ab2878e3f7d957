"""The child process of `map_isolated` and its limits. `test_isolation.py` lets real crontabs exceed them."""

import os
import resource
import signal

import psutil
import pytest

from leader.jobs.crontab import scanner
from leader.jobs.crontab.isolation import MAX_EXTRA_MEMORY_BYTES, IsolatedFailure, map_isolated
from leader.model.inventory import SCAN_TIMEOUT_S

ERROR, TIMEOUT = IsolatedFailure.ERROR, IsolatedFailure.TIMEOUT


def test_each_item_fails_alone():
    """A new child continues after the one that its timer has killed, whatever handler this process has."""
    items = [lambda: 1, lambda: 1 // 0, lambda: signal.raise_signal(signal.SIGPROF), lambda: 4]
    previous = signal.signal(signal.SIGPROF, lambda *_: None)
    try:
        results = map_isolated(lambda item: item(), items, max_cpu_s=60, timeout_s=600)
        assert list(results) == [1, ERROR, TIMEOUT, 4]
    finally:
        signal.signal(signal.SIGPROF, previous)


def test_item_gets_its_cpu_limit_and_a_share_of_the_remaining_time():
    """The share is two thirds."""
    timers = [signal.ITIMER_PROF, signal.ITIMER_REAL]
    results = map_isolated(lambda timer: signal.getitimer(timer)[0], timers, max_cpu_s=60, timeout_s=6000)
    assert list(results) == pytest.approx([60, 4000], rel=0.05)


@pytest.mark.parametrize("has_limit", [False, True])
def test_child_gets_a_memory_limit_unless_it_has_one(monkeypatch, has_limit):
    """An administrator's limit stays. The child only records the new one here."""
    limits = []
    monkeypatch.setattr(
        resource, "getrlimit", lambda _: (2**40 if has_limit else resource.RLIM_INFINITY,) * 2
    )
    monkeypatch.setattr(resource, "setrlimit", lambda _, limit: limits.append(limit[0]))
    (found,) = map_isolated(lambda _: limits, [0], max_cpu_s=60, timeout_s=600)
    expected = psutil.Process().memory_info().data + MAX_EXTRA_MEMORY_BYTES
    assert found == ([] if has_limit else [pytest.approx(expected, abs=MAX_EXTRA_MEMORY_BYTES / 2)])


def test_items_after_the_deadline_fail_without_a_process(monkeypatch):
    """However many there are, the scan ends before the agent gives up on it."""
    monkeypatch.setattr(os, "fork", pytest.fail)
    assert list(map_isolated(str, "ab", max_cpu_s=1, timeout_s=0)) == [TIMEOUT] * 2
    assert scanner.TIMEOUT_S + scanner.UNPRIVILEGED_TIMEOUT_S < SCAN_TIMEOUT_S


def test_abandoned_iteration_leaves_no_process():
    """The doctor may be interrupted while the second item hangs."""
    results = map_isolated(lambda item: item(), [os.getpid, signal.pause], max_cpu_s=60, timeout_s=150)
    pid = next(results)
    results.close()
    assert not psutil.pid_exists(pid)
