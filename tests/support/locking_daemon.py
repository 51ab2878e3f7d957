"""A daemon whose copies share a flock, and which notes each event: `locking_daemon.py DIRECTORY NAME`.

After SIGTERM it keeps the lock until the file `may-stop` exists. It fails while `NAME.broken` exists.
"""

import fcntl
import os
import signal
import sys
from pathlib import Path

SIGNALS = {signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2}
POLL_S = 0.05


def main(directory: Path, name: str) -> int:
    """Run until SIGTERM or a failure, and return the exit code."""

    def note(event: str) -> None:
        with (directory / "events").open("a") as file:
            file.write(f"{name} {event} {os.getpid()}\n")

    signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
    try:
        fcntl.flock(os.open(directory, os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        note("overlaps")
    note("starts")
    is_stopping = False
    while not (is_stopping and (directory / "may-stop").exists()):
        if (directory / f"{name}.broken").exists():
            return 3
        if received := signal.sigtimedwait(SIGNALS, POLL_S):
            note(signal.Signals(received.si_signo).name)
            is_stopping |= received.si_signo == signal.SIGTERM
    note("finishes")
    return 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), sys.argv[2]))
