"""Real-time priority for the observer of a hand-over, so it does not queue behind the observed processes.

It applies only to the observing thread while it observes, and children do not inherit it. `nice` is not
enough: with autogrouping (sched(7)) it only counts within a session, and each agent has its own session.
Per-thread priority is specific to Linux, and needs root or RLIMIT_RTPRIO.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager

REALTIME_POLICY = os.SCHED_FIFO | os.SCHED_RESET_ON_FORK


@contextmanager
def realtime_priority() -> Iterator[bool]:
    """Run this thread at real-time priority during the block; yield False if that is not permitted."""
    policy, parameters = os.sched_getscheduler(0), os.sched_getparam(0)
    try:
        os.sched_setscheduler(0, REALTIME_POLICY, os.sched_param(os.sched_get_priority_min(os.SCHED_FIFO)))
    except PermissionError:
        yield False
        return
    try:
        yield True
    finally:
        os.sched_setscheduler(0, policy, parameters)


def describe_priority() -> str:
    """Describe the observer's priority for a result row."""
    with realtime_priority() as may:
        return "observed at real-time priority" if may else "observed at the same priority"
