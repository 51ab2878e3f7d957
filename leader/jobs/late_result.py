"""Delivery of a job's result to an agent that is down when the job ends."""

import os

from leader.api.run_reporting import retry_end_report
from leader.errors import suppress


def retry_in_process(path: str, request: bytes) -> None:
    """Fork a background process that retries sending a job's result (`request`) to the agent at `path`.

    That process closes all inherited files. Otherwise it would keep cron waiting for the job's output, and
    keep any `flock` lock held.
    """
    import signal  # noqa: PLC0415 - too slow to load for every job

    with suppress(OSError):
        if os.fork() == 0:
            try:
                os.setsid()
                signal.set_wakeup_fd(-1)
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
                signal.pthread_sigmask(signal.SIG_SETMASK, ())
                os.closerange(0, os.sysconf("SC_OPEN_MAX"))
                path = os.path.realpath(path)
                os.chdir("/")
                retry_end_report(path, request)
            finally:
                os._exit(0)
