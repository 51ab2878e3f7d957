"""The daemon that each node runs as a service. All copies share one lock, so each detects any other.

    python daemon.py DIRECTORY NODE BOOT_S

Like a queue consumer, it has a worker process and stops slowly. The worker inherits the lock and leaves the
process group, so a copy lasts until both processes are gone. BOOT_S is the offset of the node's boot clock.
"""

import fcntl
import json
import os
import signal
import sys
import time

EVENTS_FILE, LOCK_FILE, BROKEN_FILE = "daemons", "daemon.lock", "broken"
STOP_S = 3.0
"""Longer than a lease, so that `leader` must kill the daemon whenever its leadership ends."""
WORKER_STOP_S = 0.2


def record(event: str) -> None:
    """Append an event in a single write, with the time on the host's boot clock."""
    directory, node, boot_s = sys.argv[1:]
    now = time.clock_gettime_ns(time.CLOCK_BOOTTIME)  # noqa: TID251 - independent of the code under test
    at = now - int(boot_s) * 10**9
    line = {
        "event": event,
        "at": at,
        "node": node,
        "term": int(os.environ["LEADER_TERM"]),
        "pid": os.getpid(),
    }
    descriptor = os.open(f"{directory}/{EVENTS_FILE}", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(descriptor, f"{json.dumps(line)}\n".encode())
    os.close(descriptor)


def main() -> int:
    """Hold the lock until SIGTERM, and for a while after it."""
    directory, node, _ = sys.argv[1:]
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    lock = os.open(f"{directory}/{LOCK_FILE}", os.O_RDWR | os.O_CREAT)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        record("conflict")
        fcntl.flock(lock, fcntl.LOCK_EX)  # or a third copy could start unnoticed beside this one
    if os.access(f"{directory}/{node}/{BROKEN_FILE}", os.F_OK):
        record("failed")
        return 1
    if os.fork() == 0:
        os.setsid()
        signal.sigwait({signal.SIGTERM})
        time.sleep(WORKER_STOP_S)
        return 0
    record("started")
    signal.sigwait({signal.SIGTERM})
    record("stopping")
    time.sleep(STOP_S)
    record("stopped")
    return 0


if __name__ == "__main__":
    sys.exit(main())
