"""How the init process, the scheduler and the agent of `leader cron` recognize each other's signals.

Some platforms send SIGTERM to every process of a container at once. Python's handlers do not learn who sent
a signal, so these processes use real-time signals among themselves, which no platform sends.
"""

import os
import signal
from functools import cache

SCHEDULER_PID_VARIABLE = "LEADER_CRON_PID"

STOP_SIGNALS = frozenset({signal.SIGTERM, signal.SIGINT, signal.SIGQUIT})
RELOAD_SIGNALS = frozenset({signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2})
"""What people send for a reload. Only SIGHUP causes one, but the others must not end a replica."""
AGENT_STOP_SIGNAL = signal.SIGRTMIN
"""The only signal that stops a replica's agent, which must outlast the jobs to record their results."""
FORWARDED_AS: dict[int, int] = {number: signal.SIGRTMIN + number for number in STOP_SIGNALS}
"""For each stop signal, what the init process sends to the scheduler."""

AGENT_SIGNALS = STOP_SIGNALS | RELOAD_SIGNALS
SCHEDULER_SIGNALS = frozenset({*STOP_SIGNALS, *RELOAD_SIGNALS, *FORWARDED_AS.values()})
"""Each process starts with these signals blocked, until it has installed its handlers."""


@cache
def is_replica_agent() -> bool:
    """Return whether this process is the agent that `leader cron` has started.

    The first answer stays, although the parent changes if the scheduler dies.
    """
    return os.environ.get(SCHEDULER_PID_VARIABLE) == str(os.getppid())
