"""Reap orphaned processes when the agent or `leader cron` is PID 1 of a container.

Orphans become children of PID 1 and remain zombies until it waits for them. Both wait only for their own
children, so they fork and leave a minimal init process as the parent. Source: pid_namespaces(7).
"""

import os
import signal

from leader.errors import shell_exit_code

FORWARDED_SIGNALS = frozenset(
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
AWAITED_SIGNALS = FORWARDED_SIGNALS | {signal.SIGCHLD}


def fork_under_init(forwarded_as: dict[int, int]) -> None:
    """Fork so that the parent acts as a container's init process (PID 1); return only in the child.

    The parent forwards signals and exits with the child's status. `forwarded_as` replaces some of them.
    """
    before = signal.pthread_sigmask(signal.SIG_BLOCK, AWAITED_SIGNALS)
    child = os.fork()
    if child == 0:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
        return
    code = None
    while code is None:
        signal_info = signal.sigwaitinfo(AWAITED_SIGNALS)
        if signal_info.si_signo == signal.SIGCHLD:
            code = _reap(child)
        elif signal_info.si_code <= 0:  # sent by a process; terminal signals reach the child directly
            os.kill(child, forwarded_as.get(signal_info.si_signo, signal_info.si_signo))
    os._exit(code)


def _reap(child: int) -> int | None:
    """Reap all exited processes; return the shell-style exit code of `child` if it is among them."""
    while True:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid == 0:
            return None
        if pid == child:
            return shell_exit_code(os.waitstatus_to_exitcode(status))
