"""The common do-it-yourself approach: a SET NX PX lock on one Redis server, renewed every third of its TTL.

    python -m tests.benchmarks.set_nx redis://127.0.0.1:6379/0 NAME 2

This is redis-py's lock, polled at its default rate of ten times a second.
"""

import signal
import sys
import time

from redis import Redis
from redis.lock import Lock


def main() -> int:
    """Acquire the lock, print a line, and renew it until SIGTERM or SIGINT releases it."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    url, name, lease_s = sys.argv[1], sys.argv[2], float(sys.argv[3])
    lock = Lock(Redis.from_url(url), name, timeout=lease_s, sleep=0.1)
    lock.acquire()
    print("leads", flush=True)
    try:
        while True:
            time.sleep(lease_s / 3)
            lock.extend(lease_s, replace_ttl=True)
    except KeyboardInterrupt:
        lock.release()
    return 0


if __name__ == "__main__":
    sys.exit(main())
