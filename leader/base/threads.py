"""Threads with all signals blocked, so that only the main thread receives them.

While an agent re-executes itself, signals stay pending for the new program. One delivered to another thread
would be lost.
"""

import _signal as signal  # type: ignore[import-not-found] # `signal` slowly turns each number into an enum
import errno
import threading


def start_with_signals_blocked(thread: threading.Thread) -> None:
    """Start a thread with all signals blocked from the outset.

    Raises:
        OSError: the system cannot create another thread.
    """
    before = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    try:
        thread.start()
    except RuntimeError as error:
        raise BlockingIOError(errno.EAGAIN, "no thread can be started") from error
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
