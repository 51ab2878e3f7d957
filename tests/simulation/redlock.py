"""A simulated Redlock client that follows the official description, for comparison with this project.

Where the description leaves a choice, it is made in Redlock's favour: commands go to all instances at once;
the first majority decides a round; leadership is computed from the validity time on every query; elapsed
time is measured on a monotonic clock; an extension that misses a majority because of timeouts is retried
while the lock is valid; one that a majority refuses ends the leadership at once.
Source: Redis documentation, "Distributed Locks with Redis": "The Redlock Algorithm", "Retry on Failure",
"Making the algorithm more reliable: Extending the lock".
"""

from collections.abc import Callable
from dataclasses import dataclass

from leader.election.rules.calls import PublishedLeaseRecord
from leader.election.rules.events import NS_PER_MS, Instant
from leader.model.runs import RunRecord
from tests.simulation.clock import BootClock
from tests.simulation.instance import ScriptResult
from tests.simulation.network import InFlightRequest, Network
from tests.simulation.redlock_instance import NO_CONFIGURATION, Command, CommandResult, LockOperation
from tests.simulation.redlock_summary import LeadershipTotals
from tests.simulation.timeline import LEASE_NS

TTL_NS = LEASE_NS
HEARTBEAT_NS = TTL_NS // 3
DRIFT_NS = TTL_NS // 100 + 2 * NS_PER_MS
"""Margin subtracted from the validity time: 1% of the TTL, plus 2 ms for Redis's expiry precision."""
TIMEOUT_NS = 50 * NS_PER_MS
"""Timeout per instance: the upper end of the range that the description suggests for a TTL of 10 s."""
RETRY_NS = 200 * NS_PER_MS
"""Minimum retry delay. Random jitter adds up to as much again, as in most libraries."""
EXTENSION_TRIES = 3
"""Maximum number of extension attempts per heartbeat."""


@dataclass(slots=True)
class LockAttempt:
    """One attempt to acquire or extend the lock on all instances."""

    asked: LockOperation
    value: str
    began: Instant
    unheard: set[str]
    serial: int
    tries_left: int = 0
    granted: int = 0
    refused: int = 0


class RedlockClient:
    """A process that always contends for the lock, and leads while its lock is valid."""

    def __init__(
        self,
        place: str,
        names: tuple[str, ...],
        clock: BootClock,
        network: Network,
        account: LeadershipTotals,
    ) -> None:
        self.place = place
        self.names = names
        self.clock = clock
        self.frozen = False
        self._dead = False
        self._network = network
        self._time = network.time
        self._account = account
        self._round: LockAttempt | None = None
        self._rounds = 0
        self._value = ""
        self._valid_until: Instant = 0
        self._missed: list[Callable[[], None]] = []

    @property
    def now(self) -> Instant:
        """Return the time on the host's monotonic clock."""
        return self.clock.read(self._time.now)

    @property
    def leads(self) -> bool:
        """Return whether the lock is currently valid."""
        return bool(self._value) and self.now < self._valid_until

    # Lifecycle.

    def start(self) -> None:
        """Try to get the lock."""
        self._lock()

    def die(self) -> None:
        """Exit immediately, leaving the lock to expire."""
        self._dead = True
        self._value = ""
        self._report()

    def freeze(self) -> None:
        """Suspend, as on SIGSTOP, and queue incoming events."""
        self.frozen = True

    def thaw(self) -> None:
        """Resume and handle the queued events."""
        self.frozen = False
        missed, self._missed = self._missed, []
        for arrival in missed:
            self._whenever_awake(arrival)

    def _whenever_awake(self, action: Callable[[], None]) -> None:
        if self.frozen:
            self._missed.append(action)
        elif not self._dead:
            action()

    def _when(self, instant: Instant, action: Callable[[], None]) -> None:
        self._time.at(self.clock.when(instant), self._whenever_awake, action)

    def _report(self) -> None:
        until = self.clock.when(self._valid_until) if self._value else self._time.now
        self._account.note(self.place, until)

    # Lock acquisition.

    def _lock(self) -> None:
        """Set the key on all instances to a value unique to this attempt."""
        self._begin(LockOperation.LOCK, self._time.unique(f"{self.place} "))

    def _begin(self, asked: LockOperation, value: str, tries_left: int = 0) -> None:
        self._rounds += 1
        self._round = LockAttempt(asked, value, self.now, set(self.names), self._rounds, tries_left)
        self._send(asked, value)

    def _locked(self, round_: LockAttempt) -> None:
        """Hold the lock that a majority granted for the rest of the TTL, if any is left."""
        valid_until = round_.began + TTL_NS - DRIFT_NS
        if self.now >= valid_until:
            self._fail_to_lock(round_)
            return
        self._value, self._valid_until = round_.value, valid_until
        self._report()
        self._stay(round_)

    def _fail_to_lock(self, round_: LockAttempt) -> None:
        """Unlock all instances, even those that did not confirm the lock, and retry later."""
        self._send(LockOperation.UNLOCK, round_.value)
        self._retry(self._lock)

    def _retry(self, action: Callable[[], None]) -> None:
        self._when(self.now + int(RETRY_NS * self._time.random.uniform(1, 2)), action)

    # Lock extension.

    def _stay(self, round_: LockAttempt) -> None:
        """Schedule the lock's expiry, and its extension at the next heartbeat."""
        value, valid_until = self._value, self._valid_until

        def expire() -> None:
            if self._value == value and self._valid_until == valid_until:
                self._lose()

        self._when(valid_until, expire)
        self._when(round_.began + HEARTBEAT_NS, lambda: self._extend(value, EXTENSION_TRIES))

    def _extend(self, value: str, tries: int) -> None:
        if self._value != value:
            return
        if not self.leads:
            self._lose()
            return
        self._begin(LockOperation.EXTEND, value, tries - 1)

    def _extended(self, round_: LockAttempt) -> None:
        """Apply an extension that a majority granted, provided the lock is still valid."""
        if not self.leads:
            self._lose()
            return
        self._valid_until = round_.began + TTL_NS - DRIFT_NS
        self._report()
        self._stay(round_)

    def _fail_to_extend(self, round_: LockAttempt) -> None:
        """Retry soon or at the next heartbeat; give up if the lock expired or a majority refused."""
        if not self.leads or 2 * round_.refused > len(self.names):
            self._lose()
        elif round_.tries_left:
            self._retry(lambda: self._extend(round_.value, round_.tries_left))
        else:
            self._when(round_.began + HEARTBEAT_NS, lambda: self._extend(round_.value, EXTENSION_TRIES))

    def _lose(self) -> None:
        """Stop leading, unlock all instances, and contend again."""
        value, self._value, self._round = self._value, "", None
        self._report()
        self._send(LockOperation.UNLOCK, value)
        self._retry(self._lock)

    # Messages.

    def _send(self, asked: LockOperation, value: str) -> None:
        """Send a command to all instances at once."""
        command = Command(NO_CONFIGURATION, self.place, (), asked=asked, value=value, serial=self._rounds)
        expires_at = self.clock.when(self.now + TIMEOUT_NS)
        for name in self.names:
            self._network.request(InFlightRequest(self, name, command, (), expires_at, self._network.epoch))

    def receive(self, sent: InFlightRequest, executed: ScriptResult) -> None:
        """Handle a reply, unless the request has timed out."""
        assert isinstance(executed, CommandResult)
        if not sent.answered:
            sent.answered = True
            self._whenever_awake(lambda: self._hear(sent, granted=executed.done, refused=not executed.done))

    def give_up(self, sent: InFlightRequest) -> None:
        """Stop waiting for a reply."""
        if not sent.answered:
            sent.answered = True
            self._whenever_awake(lambda: self._hear(sent, granted=False, refused=False))

    def notice(self, name: str, notices: tuple[PublishedLeaseRecord, ...] | tuple[RunRecord, ...]) -> None:
        """Fail, because Redlock publishes no notifications."""
        raise AssertionError((name, notices))

    def _hear(self, sent: InFlightRequest, *, granted: bool, refused: bool) -> None:
        command, round_ = sent.request, self._round
        assert isinstance(command, Command)
        if round_ is None or command.asked is LockOperation.UNLOCK or command.serial != round_.serial:
            return
        round_.unheard.discard(sent.name)
        round_.granted += granted
        round_.refused += refused
        self._decide(round_)

    def _decide(self, round_: LockAttempt) -> None:
        """End the round once a majority has granted it or no request is pending."""
        won = 2 * round_.granted > len(self.names)
        if not won and round_.unheard:
            return
        self._round = None
        if round_.asked is LockOperation.LOCK:
            (self._locked if won else self._fail_to_lock)(round_)
        else:
            (self._extended if won else self._fail_to_extend)(round_)
