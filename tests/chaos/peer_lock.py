"""A Redlock held for as long as possible, following pottery's documentation.

Where the documentation leaves a choice, this module takes the one that causes fewer overlaps:

- Leadership is computed per request from the earlier of two deadlines: the lease counted from *before* the
  call that acquired or extended the lock, less pottery's clock drift margin; and the remaining time from
  `locked()`. A paused process therefore never reports leadership past the lease.
- `locked()` is called every tenth of the lease, and the lock is extended every third, without limit.
- A failed extension or a false `locked()` ends leadership at once, even if only the network failed. The keys
  are then left to expire, since a client may rely on a reported lease until then.
- Each acquisition attempt uses a new `Redlock`, as pottery advises, and pottery's own retry delay.
- The server timeout is the same as for `leader`: a tenth of the lease, without retries.
"""

import json
import sys
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random

from pottery import Redlock
from pottery.exceptions import ExtendUnlockedLock, ReleaseUnlockedLock
from redis import Redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from leader.base.clock import now_ns

KEY = "leader"
NS_PER_S, MILLISECOND_NS, MS_PER_S = 1_000_000_000, 1_000_000, 1000
DRIFT_SHARE, DRIFT_NS = 0.01, 2 * MILLISECOND_NS
"""The drift margin that pottery subtracts from the lease on acquisition."""
EXTENSIONS_PER_LEASE, CHECKS_PER_LEASE, TIMEOUTS_PER_LEASE = 3, 10, 10
RETRY_S = 0.2
"""Max delay between acquisition attempts, as in pottery."""


@dataclass(frozen=True, slots=True)
class LockLease:
    """One leadership: its start time, which also identifies it, and its expiry time."""

    since: int
    until: int


class RedlockContender:
    """Contend for the lock in one thread; other threads may query the lease or request a release."""

    def __init__(self, urls: Iterable[str], lease_ms: int, releases: Path) -> None:
        self._lease_s = lease_ms / MS_PER_S
        self._lease_ns = lease_ms * MILLISECOND_NS
        self._masters = {client(url, self._lease_s / TIMEOUTS_PER_LEASE) for url in urls}
        self._releases = releases
        self._held: LockLease | None = None
        self._lets_go = threading.Event()
        self._ends = threading.Event()
        self._random = Random()

    def leadership(self) -> tuple[int, int]:
        """Return the leadership's ID and remaining milliseconds, or zeros if the lock is not held."""
        held = self._held
        remaining_ms = (held.until - now_ns()) // MILLISECOND_NS if held else 0
        return (held.since, remaining_ms) if held and remaining_ms > 0 else (0, 0)

    def let_go(self) -> None:
        """Release the lock if it is held, and back off for one extension interval."""
        self._lets_go.set()

    def end(self) -> None:
        """Release the lock if it is held, and stop contending."""
        self._ends.set()
        self._lets_go.set()

    def contend(self) -> None:
        """Acquire and hold the lock repeatedly until `end` is called."""
        while self._may_go_on():
            asked = now_ns()
            lock = Redlock(
                key=KEY,
                masters=self._masters,
                auto_release_time=self._lease_s,
                num_extensions=sys.maxsize,
            )
            if lock.acquire(blocking=False):
                self._hold(lock, asked)
            self._ends.wait(self._random.uniform(0, RETRY_S))

    def _may_go_on(self) -> bool:
        """Clear any release request for the previous lock and return whether to keep contending."""
        self._lets_go.clear()
        return not self._ends.is_set()

    def _sure_from(self, asked: int) -> int:
        """Return the expiry time of a lock acquired or extended by a call made at `asked`."""
        return asked + self._lease_ns - int(self._lease_ns * DRIFT_SHARE) - DRIFT_NS

    def _hold(self, lock: Redlock, asked: int) -> None:
        since = time.monotonic_ns()  # noqa: TID251 - the one clock that is the same on all nodes of the lab
        self._held = LockLease(since, self._sure_from(asked))
        log(f"leads with {since}")
        try:
            why = self._keep(lock, since, asked)
        except ExtendUnlockedLock:
            why = "it could not be extended"
        self._held = None
        log(f"leads no more: {why}")
        if self._lets_go.is_set():
            self._release(lock, since)

    def _keep(self, lock: Redlock, since: int, extended: int) -> str:
        """Extend the lock while it is valid; return the reason for stopping.

        Raises:
            ExtendUnlockedLock: pottery could not extend the lock.
        """
        until = self._sure_from(extended)
        while not self._lets_go.wait(self._lease_s / CHECKS_PER_LEASE):
            asked = now_ns()
            if asked - extended >= self._lease_ns // EXTENSIONS_PER_LEASE:
                lock.extend()
                extended, sure = asked, self._sure_from(asked)
            else:
                sure = until
            left_s = lock.locked()
            if now_ns() >= until:
                return "it has expired"
            if not left_s:
                return "it is not locked"
            until = min(sure, now_ns() + int(left_s * NS_PER_S))
            self._held = LockLease(since, until)
        return "it is to let go"

    def _release(self, lock: Redlock, since: int) -> None:
        """Record the release, so that the next leader does not count as an overlap, and release the lock."""
        with self._releases.open("a") as file:
            file.write(json.dumps({"term": since, "at": now_ns()}) + "\n")
        with suppress(ReleaseUnlockedLock):
            lock.release()
        self._ends.wait(self._lease_s / EXTENSIONS_PER_LEASE)


def client(url: str, timeout_s: float) -> Redis:
    """Create a Redis client with a timeout and no retries, since the lock does the retrying."""
    return Redis.from_url(
        url,
        socket_timeout=timeout_s,
        socket_connect_timeout=timeout_s,
        retry=Retry(NoBackoff(), 0),
        protocol=2,
        driver_info=None,
    )


def log(what: str) -> None:
    """Write a line to the log."""
    print(f"{time.strftime('%H:%M:%S')} {what}", flush=True)  # noqa: T201 - the log of this program
