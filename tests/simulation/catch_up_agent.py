"""A simulated agent that runs the real `CatchUpService`, and saves its starts as the coordinator does."""

from collections.abc import Callable, Collection, Coroutine, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from leader.catch_up import service
from leader.catch_up.evidence import DataEpoch, StartRecord
from leader.catch_up.start_reports import START_REPORT_SCHEMA
from leader.claims.runs import JobKey, JobRunsRedisRequest, ReadRuns
from leader.claims.tick_claim import (
    JobClaimClusterState,
    JobClaimDecision,
    JobClaimRequest,
    PerServerRunOperation,
)
from leader.election.rules.calls import LeaseHolder
from leader.inventory.model import CrontabInventory, GuardedCrontabLine, NodeCronSnapshot, NodeCronStatus
from leader.job_history.status import MissedRunStatus
from tests.simulation.instance import ScriptResult
from tests.simulation.jobs_agent import JobAgent
from tests.simulation.jobs_calls import ClaimResponse, InFlightJobsRequest, PendingClaim
from tests.simulation.jobs_history_agent import POLL_S, JobHistoryAgent
from tests.simulation.jobs_once import JOB
from tests.simulation.jobs_shared_records import Resume, SimulatedHost, suspend
from tests.simulation.network import InFlightRequest
from tests.simulation.server import Server

KEY: JobKey = JOB, "default"
SAVE_LATENCY_S = 0.03


class CatchUpHost(SimulatedHost):
    """A host on which the catch-up service also runs."""

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Make the service use this host too."""
        previous = service.clock, service.asyncio, service.read_data_epoch
        service.clock = service.asyncio = self
        service.read_data_epoch = self.agent.read_data_epoch
        try:
            with super().installed():
                yield
        finally:
            service.clock, service.asyncio, service.read_data_epoch = previous

    async def gather(self, *tasks: Coroutine[Any, Any, Any]) -> list[Any]:
        """Run the coroutines one after another, which leaves the most room for faults between them."""
        try:
            return [await task for task in tasks]
        finally:
            for task in tasks:
                task.close()  # the agent may have died before the last ones began

    def spawn(self, task: Coroutine[Any, Any, None]) -> None:
        """Run a coroutine until it returns or the agent dies."""

        def step(result: object) -> None:
            with suppress(StopIteration):
                task.send(result)(resume)

        def resume(result: object) -> None:
            self.call(partial(step, result))

        resume(None)


@dataclass(slots=True)
class ModelDataEpochs:
    """A model of `data_epoch.lua` on all servers. Its call travels as a read of a job of its own."""

    stored: dict[str, tuple[object, str, DataEpoch]] = field(default_factory=dict)
    callers: dict[str, tuple[str, int, int, list[DataEpoch]]] = field(default_factory=dict)
    """By call: its node, wall clock and last clock step, and the list that gets its result."""

    def on_ticks(self, server: Server, sent: InFlightRequest, _result: ScriptResult) -> None:
        """Execute the script if the request stands for it."""
        if (caller := self.callers.pop(sent.request.ticks[0].job, None)) is None:
            return
        node, wall_ms, stepped_ms, results = caller
        data = server.model.process.partition(":")[0], server.runs_lost
        known_data, creator, epoch = self.stored.get(server.name, (None, "", None))
        if known_data != data:
            creator, epoch = node, DataEpoch(server.time.unique("epoch"), max(wall_ms, server.wall_ms))
        elif creator == node:
            epoch = epoch._replace(since_ms=max(epoch.since_ms, stepped_ms))
        self.stored[server.name] = data, creator, epoch
        results.append(epoch)


class CatchUpAgent(JobHistoryAgent):
    """One incarnation of a node's agent. The simulation derives a class with its `line` and `epochs`."""

    host_type = CatchUpHost
    line: GuardedCrontabLine
    epochs: ModelDataEpochs

    def _open_tables(self) -> None:
        self.record: StartRecord = self.disk.start_record or StartRecord()
        self.cron_status = NodeCronStatus()
        self.claim_delay_s = 0.0
        """The pause between the check of a late call and its claim."""
        self.has_history = True
        """Without it, a late call passes all checks, so that the claim's own rule is tested alone."""
        self._inventory = CrontabInventory((self.line,))
        self._is_saved: dict[str, bool] = {}
        self.history.may_be_due = lambda _key, *period: any(self.line.due_times(*period))
        self._service = self._make_service()

    def _make_service(self) -> service.CatchUpService:
        lease_ms = self.setup.configuration.held_lease_ms
        quorum = SimpleNamespace(voters=lambda: self.voters, held_lease_ms=lease_ms, generation=1)
        entry = SimpleNamespace(priorities={KEY[1]: 1})
        self._records.wait_replicated = self._wait_replicated
        real = service.CatchUpService(
            SimpleNamespace(node=SimpleNamespace(name=self.setup.node), quorum=quorum),
            Path(),
            instances=[SimpleNamespace(name=name) for name in self.names],
            starts=self,
            reports=self._records.table(START_REPORT_SCHEMA),
            records=self._records,
            history=self.history,
            jobs=SimpleNamespace(is_claiming=lambda _key: bool(self.opened), runs=self),
            cluster=SimpleNamespace(
                holder=self._holder,
                leads=self._leads,
                responding=lambda: self._cluster_state().responsive,
                alive=lambda: self._cluster_state().alive,
            ),
            registry=SimpleNamespace(nodes=lambda: dict.fromkeys(self._alive, (0, entry))),
            inventories=lambda: {
                self.setup.node: NodeCronSnapshot(self.setup.node, self.cron_status, self._inventory)
            },
        )
        real.close = real._signal_launcher = lambda *_: None  # the simulated launcher needs no file
        return real

    def start(self) -> None:
        """Start the agent and the service."""
        super().start()
        self._host.spawn(self._service.run(self))

    def _cluster_state(self) -> JobClaimClusterState:
        return self._full_environment(KEY[1], may_claim=True)

    def _holder(self, _election: str) -> LeaseHolder | None:
        return self._cluster_state().holder

    # The service's I/O.

    async def poll(self, interval_ns: int, check: Callable[[], bool]) -> None:
        """Stand in for `RedisHeartbeatSchedule.poll`."""
        await self._host.sleep(interval_ns / 1e9)
        assert check()

    async def save(self) -> bool:
        """Stand in for `StartRecordFile.save`."""
        await self._host.sleep(SAVE_LATENCY_S)
        self.disk.start_record = self.record
        return True

    async def refresh(self, job: str) -> Collection[str]:
        """Stand in for `JobRunTracker.refresh`."""
        return [name for name in self.names if await self._read(name, JobRunsRedisRequest(job, ReadRuns()))]

    async def read_data_epoch(
        self, instance: SimpleNamespace, _generation: int, stepped_ms: int | None, _timeout_ns: int
    ) -> DataEpoch | None:
        """Stand in for the call of `data_epoch.lua`."""
        call, results = JobRunsRedisRequest(self._time.unique("epoch-call"), ReadRuns()), []
        self.epochs.callers[call.job] = self.setup.node, self._host.wall_ms(), stepped_ms or 0, results
        return results[0] if await self._read(instance.name, call) and results else None

    async def _read(self, name: str, call: JobRunsRedisRequest) -> bool:
        def send(resume: Resume) -> None:
            def on_timeout(_sent: InFlightJobsRequest) -> None:
                resume(False)

            self._send_tick(name, call, lambda *_: resume(True), on_timeout)

        return await suspend(send)

    async def _wait_replicated(self, timeout_s: float) -> bool:
        replicated = self._records.replicated()
        while not replicated.is_set() and timeout_s > 0:
            await self._host.sleep(POLL_S)
            timeout_s -= POLL_S
        return replicated.is_set()

    # Calls.

    def missed_runs(self) -> list[MissedRunStatus]:
        """Return the list that a launcher would get."""
        with self._host.installed():
            return self._service.missed_runs()

    def act(self, action: Callable[[], object]) -> None:
        """Run an action that uses the agent's history."""
        self._host.call(action)

    def _open(self, wish: JobClaimRequest, answer: Callable[[ClaimResponse], None]) -> None:
        open_claim = super()._open

        async def check_and_claim() -> None:
            holder = self._holder(wish.election)
            term = await self._service.check_late_run(wish) if self.has_history else holder.term
            if isinstance(term, str):
                self._time.count("late call: in doubt" if "lost data" in term else "late call: refused")
                answer(ClaimResponse(JobClaimDecision.TAKEN, None, {}, {}, frozenset()))
                return
            await self._host.sleep(self.claim_delay_s)
            open_claim(replace(wish, checked_term=term), answer)

        if wish.is_late:
            self._host.spawn(check_and_claim())
        else:
            open_claim(wish, answer)

    def _advance(self, opened: PendingClaim, context: JobClaimClusterState) -> list[PerServerRunOperation]:
        if not self.has_history or opened.tick.decision is not None:
            return JobAgent._advance(self, opened, context)
        return super()._advance(opened, context)

    def _decide(self, nonce: str, opened: PendingClaim, decision: JobClaimDecision) -> None:
        async def save_start() -> None:
            self._is_saved[nonce] = await self.save()
            self._serve()

        if decision is JobClaimDecision.YOURS and nonce not in self._is_saved:
            self._is_saved[nonce] = False
            self.record = self.record.with_start(KEY, opened.tick.request.tick_ms)
            if self._lives("the start is saved"):
                self._host.spawn(save_start())
        elif self._is_saved.get(nonce, True):
            super()._decide(nonce, opened, decision)
