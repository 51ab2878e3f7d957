"""What does the first process of a container owe the others? To see to those whose parents have ended.

They become its children, and stay in the table of processes until it asks how they ended. An agent waits for
its own children alone, so where it would be the first, it gets a parent that does nothing else.
Source: pid_namespaces(7).
"""

import os
import signal

PASSED_ON = frozenset(
    {
        signal.SIGTERM,
        signal.SIGINT,
        signal.SIGHUP,
        signal.SIGQUIT,
        signal.SIGABRT,
        signal.SIGUSR1,
        signal.SIGUSR2,
    }
)
WAITED_FOR = PASSED_ON | {signal.SIGCHLD}


def go_on_as_child() -> None:
    """Return in a child of this process, which passes signals on to it from now on, and ends as it ends."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, WAITED_FOR)
    child = os.fork()
    if child == 0:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
        return
    code = None
    while code is None:
        told = signal.sigwaitinfo(WAITED_FOR)
        if told.si_signo == signal.SIGCHLD:
            code = _bury(child)
        elif told.si_code <= 0:  # of a process: what a terminal sends, the child gets as well
            os.kill(child, told.si_signo)
    os._exit(code)


def _bury(child: int) -> int | None:
    """Ask all that have ended how they did; the exit code, as a shell has it, if the child is one of them."""
    while True:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid == 0:
            return None
        if pid == child:
            code = os.waitstatus_to_exitcode(status)
            return code if code >= 0 else 128 - code
