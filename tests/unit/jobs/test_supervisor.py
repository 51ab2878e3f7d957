"""How the process that watches a command hears of its end, and what it says of one that had to be killed."""

import os
import subprocess
import sys

import psutil
import pytest

from tests.e2e.terminal import on_terminal
from tests.support.polling import WAIT_TIMEOUT_S, until

STUBBORN = """
import signal
from leader.base.clock import now_ns
from leader.jobs.supervisor import ForegroundJobRunner
from leader.base.clock import MILLISECOND_NS
from leader.api.lease_policy import NEVER_NS, JobStopPolicy

margin_ns = 30_000 * MILLISECOND_NS
judge = JobStopPolicy(now_ns(), NEVER_NS, grace_ns=margin_ns + 100 * MILLISECOND_NS, margin_ns=margin_ns)
judge.ends_by_ns = now_ns() + 100 * MILLISECOND_NS
ended = ForegroundJobRunner("leader once", frozenset({signal.SIGTERM}), judge).run(["sleep", "1000"], {})
print(ended.status, ended.stop_reason)
"""

DEAF = """
import signal
from leader.base.clock import now_ns
from leader.jobs.supervisor import ForegroundJobRunner
from leader.api.lease_policy import NEVER_NS, JobStopPolicy

signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
judge = JobStopPolicy(now_ns(), NEVER_NS)
print(ForegroundJobRunner("leader once", frozenset(), judge).run(["sh", "-c", "exit 3"], {}).exit_code)
"""


def said(program: str) -> str:
    """What a Python program prints."""
    command = [sys.executable, "-c", program]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=WAIT_TIMEOUT_S).stdout


def test_a_command_that_ignores_sigterm_is_killed_because_it_ran_for_too_long() -> None:
    """Its watcher has time to say so, and is not taken for one that hangs."""
    assert said(STUBBORN) == "9 it ran for longer than it may\n"


def test_the_end_of_a_command_is_heard_of_also_where_all_signals_are_blocked() -> None:
    """As in what a program starts on a thread to which no signal is to go."""
    assert said(DEAF) == "3\n"


INTERACTIVE = """
import os
from leader.base.clock import now_ns
from leader.jobs.supervisor import ForegroundJobRunner
from leader.api.lease_policy import NEVER_NS, JobStopPolicy

job = "echo started; read x <gate; echo resumed; read x <gate2; read x; echo got-$x"
before = len(os.listdir("/proc/self/fd"))
ForegroundJobRunner("leader once", frozenset(), JobStopPolicy(now_ns(), NEVER_NS)).run(["sh", "-c", job], {})
print("leaked", len(os.listdir("/proc/self/fd")) - before)
"""


@pytest.mark.needs("bash")
@pytest.mark.parametrize("suspends_again", [False, True])
def test_the_terminal_follows_the_shells_job_control(tmp_path, suspends_again):
    """After Ctrl-Z and `bg` the shell keeps the terminal; after `fg` the job can read from it again."""
    (tmp_path / "job.py").write_text(INTERACTIVE)
    for name in ("gate", "gate2"):
        os.mkfifo(tmp_path / name)
    with on_terminal(["/bin/bash", "--norc"], {"PATH": os.defpath, "HISTFILE": ""}) as terminal:
        shell = terminal.process.pid
        terminal.press(f"cd {tmp_path}; {sys.executable} job.py\n".encode())
        terminal.shows("started")
        terminal.press(b"\x1a")
        terminal.shows("Stopped")
        terminal.press(b"bg; echo >gate\n")
        terminal.shows("resumed")
        assert terminal.foreground_group() == shell
        terminal.press(b"fg\n")
        until(lambda: terminal.foreground_group() != shell, "the shell gives the terminal away")
        if suspends_again:
            job = psutil.Process(shell).children(recursive=True)[-1]
            terminal.press(b"\x1a")
            until(lambda: terminal.read().count("Stopped") == 2, "the shell reports the second stop")
            assert (job.name(), job.status()) == ("sh", psutil.STATUS_STOPPED)
            terminal.press(b"fg\n")
        (tmp_path / "gate2").write_text("\n")
        terminal.press(b"input\n")
        terminal.shows("got-input")
        terminal.shows("leaked 0")
