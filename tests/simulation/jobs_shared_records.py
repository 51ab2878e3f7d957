"""A simulated host for the agent's real `SharedRecordStore` and `JobHistoryStore`.

Their code runs unchanged. This module replaces what they get from outside: clocks, the event loop, the file
in the state directory and the Redis clients.
"""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import SimpleNamespace, coroutine
from typing import Any

from leader.base import clock
from leader.job_history import maintenance as job_history_maintenance
from leader.job_history import records as job_records
from leader.job_history import store as job_history
from leader.records import store as record_store
from leader.records import table as record_table
from leader.records.file import WRITE_DELAY_S
from leader.records.model import SharedRecord, SharedRecordRequest
from leader.redis_client.problems import RedisNoReplyError
from tests.simulation.agent import REQUEST_TIMEOUT_NS, Agent
from tests.simulation.instance import Request, ScriptResult
from tests.simulation.network import InFlightRequest, Network

MODULES_WITH_CLOCK = (job_history, job_history_maintenance, job_records, record_store, record_table)

Resume = Callable[[Any], None]
"""Continues a suspended coroutine with the result that it waits for."""


@coroutine
def suspend(register: Callable[[Resume], None]) -> Any:
    """Suspend a coroutine of `SimulatedHost.spawn`, and pass `register` the function that continues it."""
    return (yield register)


class SimulatedHost:
    """One agent's clocks and event loop. It stands in for the modules `leader.base.clock` and `asyncio`."""

    Event = asyncio.Event

    def __init__(
        self, agent: Agent, network: Network, when_awake: Callable[[Callable[[], None]], None]
    ) -> None:
        self.agent, self.network, self.time = agent, network, network.time
        self._when_awake = when_awake

    def __getattr__(self, name: str) -> int:
        """Return a constant of `leader.base.clock`. Its functions read real clocks, so are withheld."""
        if not name.isupper():
            raise AttributeError(name)
        return getattr(clock, name)

    def now_ns(self) -> int:
        """Return the time on the host's boot clock."""
        return self.agent.now

    def wall_ms(self) -> int:
        """Return the time on the host's wall clock."""
        return self.agent.setup.cron_clock.read_ms(self.time.now)

    async def sleep(self, seconds: float) -> None:
        """Suspend a coroutine for a simulated duration."""
        await suspend(lambda resume: self.time.after(int(seconds * clock.SECOND_NS), resume, None))

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Make the agent's modules use this host. Every call into them needs this context."""
        previous_clock = record_store.clock
        previous_io = record_store.asyncio, record_store.call_records, record_store.read_record_stamps
        for module in MODULES_WITH_CLOCK:
            module.clock = self
        record_store.asyncio = self
        record_store.call_records = SimulatedRecordClient.call_records
        record_store.read_record_stamps = SimulatedRecordClient.read_record_stamps
        try:
            yield
        finally:
            for module in MODULES_WITH_CLOCK:
                module.clock = previous_clock
            record_store.asyncio, record_store.call_records, record_store.read_record_stamps = previous_io

    def call(self, action: Callable[[], object]) -> None:
        """Run an action on this host: now, after a frozen agent thaws, or never if the agent is dead."""

        def run() -> None:
            with self.installed():
                action()

        self._when_awake(run)

    def call_later(self, delay_s: float, action: Callable[[], object]) -> None:
        """Run an action on this host after a delay."""
        self.time.after(int(delay_s * clock.SECOND_NS), self.call, action)

    def spawn(self, task: Coroutine[Any, Any, None]) -> None:
        """Run an endless coroutine for as long as the agent lives."""

        def resume(result: object) -> None:
            self.call(lambda: task.send(result)(resume))

        resume(None)


class SimulatedEvent:
    """An `asyncio.Event` for a single waiter, which clears it before waiting."""

    def __init__(self, host: SimulatedHost) -> None:
        self._host = host
        self._waiters: list[Resume] = []

    def set(self) -> None:
        """Wake the waiter, after the caller has returned."""
        if self._waiters:
            self._host.time.after(0, self._waiters.pop(), None)

    def clear(self) -> None:
        """Do nothing, because `set` leaves no state."""

    async def wait(self) -> None:
        """Wait for the next call of `set`."""
        await suspend(self._waiters.append)


class SimulatedTimer:
    """A `CoalescingTimer` in simulated time."""

    def __init__(self, host: SimulatedHost, callback: Callable[[], None]) -> None:
        self._host, self._callback = host, callback
        self._is_scheduled = False

    def schedule(self, delay_s: float) -> None:
        """Schedule the callback, unless it is already scheduled."""
        if not self._is_scheduled:
            self._is_scheduled = True
            self._host.call_later(delay_s, self._fire)

    def _fire(self) -> None:
        self._is_scheduled = False
        self._callback()


class SimulatedRecordFile:
    """The file of shared records. As with the real one, a crash loses the changes of the last moments."""

    def __init__(self, host: SimulatedHost, on_record: Callable[[SharedRecord], None]) -> None:
        self._disk, self._on_record = host.agent.disk, on_record
        self._pending: dict[str, SharedRecord] = {}
        self._timer = SimulatedTimer(host, self.save)

    def load(self) -> list[SharedRecord]:
        """Return the saved records."""
        for record in self._disk.shared.values():
            self._on_record(record)
        return list(self._disk.shared.values())

    def add(self, record: SharedRecord) -> None:
        """Queue a record for saving."""
        self._on_record(record)
        self._pending[record.path] = record
        self._timer.schedule(WRITE_DELAY_S)

    def save(self) -> None:
        """Save the queued records."""
        self._disk.shared.update(self._pending)
        self._pending.clear()


@dataclass(slots=True)
class InFlightRecordsRequest(InFlightRequest):
    """A request about shared records. `resume` gets the result, or None after a timeout."""

    resume: Resume = lambda _: None


class SimulatedRecordClient:
    """The requests of `leader/records/redis_calls.py`, over the simulated network."""

    def __init__(self, host: SimulatedHost, name: str, on_record: Callable[[SharedRecord], None]) -> None:
        self.name = name
        self._host, self._on_record = host, on_record

    async def read_record_stamps(self, timeout_ns: int) -> dict[str, str]:
        """Return the stamps of the server's records, by path."""
        return {path: stamp for path, stamp, _ in await self.call_records((), timeout_ns)}

    async def call_records(
        self, requests: Sequence[SharedRecordRequest], _timeout_ns: int
    ) -> tuple[SharedRecord, ...]:
        """Send requests and return the replies.

        Raises:
            RedisNoReplyError: the request timed out or was refused.
        """
        result: ScriptResult | None = await suspend(partial(self._send, tuple(requests)))
        if result is None or result.shared is None:
            self._host.time.count("shared records: request failed")
            raise RedisNoReplyError(SimpleNamespace(message="no reply"))
        for record in result.shared:
            if record.text:
                self._host.time.count("shared records: read by a sync")
                self._on_record(record)
        return result.shared

    def _send(self, requests: tuple[SharedRecordRequest, ...], resume: Resume) -> None:
        agent, network = self._host.agent, self._host.network
        request = Request(agent.setup.configuration, agent.setup.node, (), shared=requests)
        expires_at = network.time.now + REQUEST_TIMEOUT_NS * 1000 // agent.clock.rate
        network.request(
            InFlightRecordsRequest(agent, self.name, request, (), expires_at, network.epoch, resume=resume)
        )


class SimulatedRecordStore(record_store.SharedRecordStore):
    """The real store on a simulated host. `on_record` sees every record that reaches it."""

    def __init__(
        self,
        host: SimulatedHost,
        responding: Callable[[], Collection[str]],
        on_record: Callable[[SharedRecord], None],
    ) -> None:
        self._host = host
        self.file = SimulatedRecordFile(host, on_record)
        agent = host.agent
        clients = [SimulatedRecordClient(host, name, on_record) for name in agent.names]
        real_file = record_store.ReplicatedRecordDiskCopy
        record_store.ReplicatedRecordDiskCopy = lambda *_: self.file
        try:
            super().__init__(Path(), clients, agent.voters, agent.lease_ns, responding)
        finally:
            record_store.ReplicatedRecordDiskCopy = real_file

    def load(self) -> None:
        """Load the whole file at once, so that no result depends on real CPU time."""
        for _ in self._load_steps:
            pass

    def start(self) -> None:
        """Start replicating, as `run` does."""
        for replica in self._replicas.values():
            replica.wakeup = SimulatedEvent(self._host)
            self._host.spawn(self._replicate(replica))


class SimulatedHistoryStore(job_history.JobHistoryStore):
    """The real job history on a simulated host."""

    def __init__(self, host: SimulatedHost, records: SimulatedRecordStore) -> None:
        super().__init__(records)
        self._timer = SimulatedTimer(host, self.write_due)
