"""How the process that watches a command hears of its end, and what it says of one that had to be killed."""

import subprocess
import sys

from tests.support.polling import PATIENCE_S

STUBBORN = """
import signal
from leader.clock import now_ns
from leader.jobs.supervisor import ForegroundJobRunner
from leader.clock import MILLISECOND_NS
from leader.api.lease_policy import NEVER_NS, JobStopPolicy

margin_ns = 30_000 * MILLISECOND_NS
judge = JobStopPolicy(now_ns(), NEVER_NS, grace_ns=margin_ns + 100 * MILLISECOND_NS, margin_ns=margin_ns)
judge.ends_by_ns = now_ns() + 100 * MILLISECOND_NS
ended = ForegroundJobRunner("leader once", frozenset({signal.SIGTERM}), judge).run(["sleep", "1000"], {})
print(ended.status, ended.stop_reason)
"""

DEAF = """
import signal
from leader.clock import now_ns
from leader.jobs.supervisor import ForegroundJobRunner
from leader.api.lease_policy import NEVER_NS, JobStopPolicy

signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
judge = JobStopPolicy(now_ns(), NEVER_NS)
print(ForegroundJobRunner("leader once", frozenset(), judge).run(["sh", "-c", "exit 3"], {}).exit_code)
"""


def said(program: str) -> str:
    """What a Python program prints."""
    command = [sys.executable, "-c", program]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=PATIENCE_S).stdout


def test_a_command_that_ignores_sigterm_is_killed_because_it_ran_for_too_long() -> None:
    """Its watcher has time to say so, and is not taken for one that hangs."""
    assert said(STUBBORN) == "9 it ran for longer than it may\n"


def test_the_end_of_a_command_is_heard_of_also_where_all_signals_are_blocked() -> None:
    """As in what a program starts on a thread to which no signal is to go."""
    assert said(DEAF) == "3\n"
