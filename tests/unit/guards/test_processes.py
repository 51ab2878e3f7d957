"""The state in which a command starts, and how its processes and its terminal are found."""

import os
import signal
import subprocess
import sys

import pytest

from leader.guards import processes
from tests.e2e.terminal import on_terminal
from tests.support.polling import WAIT_TIMEOUT_S
from tests.unit.guards.virtual_kernel import GUARD_GROUP, SHELL_GROUP

IMPORTS = """
import os, signal, sys
from leader.guards.processes import *

def start(*argv, terminal=None):
    return spawn(JobCommand("leader run", argv, {}, terminal), ignored_signals())

def exit_code(pid):
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
"""


def output_of(program: str) -> str:
    """Run a Python program in a session of its own, and return its stdout and stderr."""
    command = [sys.executable, "-c", IMPORTS + program]
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.run(
        command, text=True, check=True, timeout=WAIT_TIMEOUT_S, start_new_session=True, **streams
    ).stdout


# Starting a real command.

SHOWS_SIGNALS = """
signal.pthread_sigmask(signal.SIG_SETMASK, {signal.SIGUSR2})
for number in HANDLED_SIGNALS:
    signal.signal(number, signal.SIG_IGN if number == signal.SIGHUP else signal.SIG_DFL)
ignored = ignored_signals()
signal.signal(signal.SIGTERM, signal.SIG_IGN)  # as the supervisor does
exit_code(spawn(JobCommand("leader run", ("cat", "/proc/self/status"), {}, None), ignored))
print("Own:", *map(int, signal.pthread_sigmask(signal.SIG_BLOCK, ())))
"""


def test_command_starts_with_the_signal_mask_and_ignored_signals_of_the_caller() -> None:
    """It inherits neither the SIGPIPE that Python ignores, nor the SIGTERM that the supervisor does."""
    fields = dict(line.split(":", 1) for line in output_of(SHOWS_SIGNALS).splitlines())

    def signals(name: str) -> list[int]:
        return [n for n in (*processes.HANDLED_SIGNALS, signal.SIGPIPE) if int(fields[name], 16) >> n - 1 & 1]

    assert (signals("SigIgn"), signals("SigBlk")) == ([signal.SIGHUP], [signal.SIGUSR2])
    assert int(fields["Own"]) == signal.SIGUSR2


def test_missing_command_exits_127_with_one_line() -> None:
    """The child must not return into the supervisor's code."""
    assert output_of("print(exit_code(start('/no/such')))") == (
        "leader run: '/no/such' cannot be run: No such file or directory\n127\n"
    )


CHILD_IS_SLOW = """
reading, writing = os.pipe()
os.register_at_fork(after_in_child=lambda: os.read(reading, 1))
pid = start("true")
print(os.getpgid(pid) == pid)
os.write(writing, b"x")
"""
PARENT_IS_SLOW = """
os.register_at_fork(after_in_parent=os.wait)
start(sys.executable, "-Sc", "import os; print(os.getpgrp() == os.getpid())")
"""


@pytest.mark.parametrize("program", [CHILD_IS_SLOW, PARENT_IS_SLOW], ids=["slow child", "slow parent"])
def test_command_has_its_own_group_whichever_process_runs_first(program: str) -> None:
    """The supervisor may signal the group at once, and the command may fork at once."""
    assert output_of(program) == "True\n"


PARENT_DIES_BEFORE_EXEC = """
def wait_for_adoption():
    while os.getppid() == supervisor:
        os.sched_yield()

adopt_orphans()
if os.fork() == 0:
    supervisor = os.getpid()
    os.register_at_fork(after_in_child=wait_for_adoption)
    start("echo", "started")
    os._exit(0)
print(sorted([exit_code(-1), exit_code(-1)]))
"""
PARENT_DIES_AFTER_EXEC = """
adopt_orphans()
command_input, input_end = os.pipe()
if (supervisor := os.fork()) == 0:
    has_executed, closed_by_exec = os.pipe()
    os.dup2(command_input, 0)
    start("cat")
    os.close(closed_by_exec)
    os.read(has_executed, 1)
    os._exit(0)
exit_code(supervisor)
os.close(input_end)
print(exit_code(-1))
"""


def test_command_does_not_start_if_its_parent_has_just_died() -> None:
    """Linux would no longer kill it for that."""
    assert output_of(PARENT_DIES_BEFORE_EXEC) == "[0, 1]\n"


def test_command_is_killed_when_its_parent_dies() -> None:
    """That is the last resort if both of the guard's processes are killed."""
    assert output_of(PARENT_DIES_AFTER_EXEC) == "-9\n"


ON_TERMINAL = """
show = "import os; print('in foreground:', os.tcgetpgrp(0) == os.getpid())"
exit_code(start(sys.executable, "-Sc", show, terminal=open_terminal()))
"""


def test_command_starts_in_the_foreground_of_the_terminal() -> None:
    """Otherwise its first read would suspend it."""
    with on_terminal([sys.executable, "-c", IMPORTS + ON_TERMINAL], os.environ) as terminal:
        assert (terminal.ends(), terminal.output.strip()) == (0, "in foreground: True")


ODD_NAME = """
with open("/proc/self/comm", "wb") as file:
    file.write(b"a) S 1 \\x1b\\xe9")
if (child := os.fork()) == 0:
    os._exit(0)
print(describe(child).replace(str(child), "N"), children() == {child}, descendants(os.getpid()) == [child])
exit_code(child)
print(describe(child).replace(str(child), "N"), parent_of(child), children())
"""


def test_process_with_an_odd_name_is_found_and_described_in_printable_ascii() -> None:
    """The name can imitate the fields after it in /proc, and goes into an alert."""
    assert output_of(ODD_NAME) == "a) S 1 ?? (pid N) True True\n? (pid N) None set()\n"


# Signals and the terminal, with virtual processes.


@pytest.mark.parametrize(
    ("place", "is_signalled"),
    [({}, True), ({"session": 1}, True), ({"parent": 1}, True), ({"parent": 1, "session": 1}, False)],
    ids=["child", "child in a new session", "stranger in this session", "stranger in another session"],
)
def test_group_is_signalled_unless_another_session_has_reused_its_number(kernel, place, is_signalled) -> None:
    """The command may have exited hours ago, during a slow stop."""
    processes.signal_tree(signal.SIGUSR1, kernel.start("leader of the group", **place).pid)
    assert kernel.events == ["0 SIGUSR1 leader of the group"] * is_signalled


def test_kill_reaches_every_descendant_and_waits_for_their_exit(kernel) -> None:
    """Other processes are left alone."""
    main = kernel.start("main")
    kernel.start("detached", kernel.start("child", main), group=1)
    stranger = kernel.start("stranger", parent=1)
    assert processes.kill_all(main.pid)
    assert (kernel.events[:3], list(kernel.table)) == (
        ["0 SIGKILL main", "0 SIGKILL child", "0 SIGKILL detached"],
        [stranger.pid],
    )


@pytest.mark.parametrize(
    ("terminals", "group", "is_opened"),
    [
        ({0, 1}, GUARD_GROUP, True),
        ({0}, GUARD_GROUP, False),
        ({1}, GUARD_GROUP, False),
        ({0, 1}, SHELL_GROUP, False),
    ],
)
def test_terminal_is_opened_only_in_the_foreground_and_outside_a_pipeline(
    kernel, terminals, group, is_opened
):
    """In `leader run -- report | less`, the pager needs it."""
    kernel.has_terminal, kernel.foreground_group, kernel.isatty = True, group, terminals.__contains__
    terminal = processes.open_terminal()
    assert (terminal is not None, len(kernel.descriptors)) == (is_opened, is_opened)


def test_process_is_not_in_the_foreground_of_a_terminal_that_has_hung_up(kernel) -> None:
    """The system call fails then."""
    kernel.has_terminal = False
    assert not processes.is_in_foreground(0)


def test_sigttou_is_ignored_only_while_the_foreground_group_is_set(kernel) -> None:
    """It would suspend a guard that takes the terminal back."""
    before, during = signal.getsignal(signal.SIGTTOU), []
    kernel.tcsetpgrp = lambda *_: during.append(signal.getsignal(signal.SIGTTOU))
    processes.set_foreground_group(0, GUARD_GROUP)
    assert (during, signal.getsignal(signal.SIGTTOU)) == ([signal.SIG_IGN], before)
