"""The foreground process and its supervisor as real processes.

`test_foreground.py` and `test_supervisor_stops.py` check the decisions of each in virtual time.
"""

import os
import subprocess
import sys

import psutil
import pytest

from tests.e2e.terminal import on_terminal
from tests.support.polling import WAIT_TIMEOUT_S, until

IMPORTS = """
import os, signal
from leader.api.lease_policy import NEVER_NS, JobStopPolicy
from leader.base.clock import now_ns
from leader.base.durations import MILLISECOND_NS
from leader.guards.processes import JobCommand, adopt_orphans, has_children, spawn
from leader.guards.foreground import ForegroundJobRunner
from leader.guards.signal_pipe import SignalPipe
"""

IGNORES_SIGTERM = """
margin_ns = 30_000 * MILLISECOND_NS
judge = JobStopPolicy(now_ns(), NEVER_NS, grace_ns=margin_ns + 100 * MILLISECOND_NS, margin_ns=margin_ns)
judge.ends_by_ns = now_ns() + 100 * MILLISECOND_NS
ended = ForegroundJobRunner("leader once", frozenset({signal.SIGTERM}), judge).run(["sleep", "1000"], {})
print(ended.status, ended.stop_reason)
"""

BLOCKS_ALL_SIGNALS = """
signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
judge = JobStopPolicy(now_ns(), NEVER_NS)
print(ForegroundJobRunner("leader once", frozenset(), judge).run(["sh", "-c", "exit 3"], {}).exit_code)
"""


def output_of(program: str) -> str:
    """Run a Python program and return its output."""
    command = [sys.executable, "-c", IMPORTS + program]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=WAIT_TIMEOUT_S).stdout


def test_command_ignoring_sigterm_is_killed_at_time_limit() -> None:
    """The supervisor has time to report the reason, and is not mistaken for hung."""
    assert output_of(IGNORES_SIGTERM) == "9 it ran for longer than it may\n"


def test_command_exit_is_detected_with_all_signals_blocked() -> None:
    """A process inherits that mask when it is started from a thread that blocks signals."""
    assert output_of(BLOCKS_ALL_SIGNALS) == "3\n"


KILLS_SUPERVISOR = """
runner = ForegroundJobRunner("leader once", frozenset(), JobStopPolicy(now_ns(), NEVER_NS))
# The signal is forwarded only after the supervisor has reported the start.
job = f"trap 'kill -KILL $PPID; sleep 100' USR1; kill -USR1 {os.getpid()}; sleep 100 & wait"
ended = runner.run(["sh", "-c", job], {})
print(ended.exit_code, ended.stop_reason, runner.has_survivors())
"""


def test_command_is_killed_when_its_supervisor_dies() -> None:
    """Nothing would stop it at the end of the lease."""
    assert output_of(KILLS_SUPERVISOR) == "137 its supervisor was killed False\n"


KILLS_FOREGROUND = """
adopt_orphans()
if os.fork() == 0:
    runner = ForegroundJobRunner("leader once", frozenset(), JobStopPolicy(now_ns(), NEVER_NS))
    runner.run(["sh", "-c", f"kill -KILL {os.getpid()}; exec sleep 100"], {})
print(sorted([os.wait()[1], os.wait()[1]]), has_children())
"""


def test_command_is_killed_when_the_foreground_process_dies() -> None:
    """The supervisor then exits with 0, and leaves no process behind."""
    assert output_of(KILLS_FOREGROUND) == "[0, 9] False\n"


SUPERVISOR_CANNOT_FORK = """
def fail():
    raise BlockingIOError(11, "no process is left")

os.register_at_fork(after_in_child=lambda: setattr(os, "fork", fail))
try:
    ForegroundJobRunner("leader once", frozenset(), JobStopPolicy(now_ns(), NEVER_NS)).run(["true"], {})
except OSError as error:
    print(error.errno)
print(os.waitstatus_to_exitcode(os.wait()[1]))
"""


def test_system_error_of_the_supervisor_is_raised_in_the_foreground_process() -> None:
    """The supervisor exits, and does not return into the caller's code."""
    assert output_of(SUPERVISOR_CANNOT_FORK) == "11\n1\n"


SIGNAL_BEFORE_START = """
runner = ForegroundJobRunner("leader once", frozenset(), JobStopPolicy(now_ns(), NEVER_NS))
with SignalPipe({signal.SIGTERM}) as signals:
    os.kill(os.getpid(), signal.SIGTERM)
    print(runner.run(["sleep", "1000"], {}, signals).exit_code, runner.termination_requested)
"""

SIGNAL_BEFORE_EXEC = """
signal.signal(signal.SIGTERM, signal.SIG_IGN)  # as the supervisor does
os.register_at_fork(after_in_child=lambda: os.kill(os.getpid(), signal.SIGTERM))
print(os.waitpid(spawn(JobCommand("leader once", ("true",), {}, None), frozenset()), 0)[1])
"""


def test_signal_before_start_of_command_is_forwarded_at_its_start() -> None:
    """Otherwise the command would run to its end."""
    assert output_of(SIGNAL_BEFORE_START) == "143 True\n"


def test_signal_between_fork_and_exec_ends_command() -> None:
    """A stop request or a time limit can come that early on a busy machine."""
    assert output_of(SIGNAL_BEFORE_EXEC) == "15\n"


SIGNAL_AT_RETURN_OF_POLL = """
class StalledRunner(ForegroundJobRunner):
    def _poll(self, *args):
        os.waitid(os.P_PID, self._supervisor, os.WEXITED | os.WNOWAIT)
        events = super()._poll(*args)
        signal.raise_signal(signal.SIGTERM)
        return events

runner = StalledRunner("leader once", frozenset(), JobStopPolicy(now_ns(), NEVER_NS))
result = runner.run(["sh", "-c", "kill $$"], {})
print(result.exit_code, result.got_sigterm, runner.termination_requested)
"""


def test_signal_delivered_after_poll_has_seen_the_commands_end_is_not_lost() -> None:
    """The kernel uses this order if a shutdown ends the command before the guard gets a core."""
    assert output_of(SIGNAL_AT_RETURN_OF_POLL) == "143 True True\n"


INTERACTIVE = """
job = "echo started; read x <gate; echo resumed; read x <gate2; read x; echo got-$x"
before = len(os.listdir("/proc/self/fd"))
ForegroundJobRunner("leader once", frozenset(), JobStopPolicy(now_ns(), NEVER_NS)).run(["sh", "-c", job], {})
print("leaked", len(os.listdir("/proc/self/fd")) - before)
"""


@pytest.mark.needs("bash")
@pytest.mark.parametrize("suspends_again", [False, True])
def test_terminal_ownership_follows_shell_job_control(tmp_path, suspends_again):
    """After Ctrl-Z and `bg` the shell keeps the terminal; after `fg` the job can read from it again."""
    (tmp_path / "job.py").write_text(IMPORTS + INTERACTIVE)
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


def test_process_of_another_session_with_the_commands_pid_gets_no_signal() -> None:
    """A pid can be reused during a slow stop."""
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, start_new_session=True) as other:
        output_of(
            f"from leader.guards.processes import signal_tree; signal_tree(signal.SIGKILL, {other.pid})"
        )
    assert other.returncode == 0
