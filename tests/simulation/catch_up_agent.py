"""A simulated agent that also runs the real `CatchUpService` and its file of starts."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from leader.base.steps import run_at_once
from leader.jobs.catch_up import service, start_file
from leader.jobs.catch_up.evidence import DataEpoch
from leader.jobs.catch_up.owed_line_recorder import OwedLineRecorder
from leader.jobs.catch_up.start_reports import START_REPORT_SCHEMA
from leader.jobs.claims.runs import JobRunsRedisRequest, ReadRuns
from leader.jobs.claims.tick_claim import JobClaimDecision, JobClaimRequest
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.job_status import MissedRunStatus
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.model.runs import JobKey
from leader.redis_client.failures import RedisNoReplyError
from tests.simulation.event_loop import Replacement
from tests.simulation.instance import ScriptResult
from tests.simulation.jobs_agent import NoHistory
from tests.simulation.jobs_history_agent import JobHistoryAgent
from tests.simulation.jobs_observations import ClaimResponse
from tests.simulation.jobs_once import JOB
from tests.simulation.network import InFlightRequest
from tests.simulation.redis_client import SimulatedRedisClient
from tests.simulation.server import Server
from tests.simulation.state_directory import SimulatedPath

KEY: JobKey = JOB, "default"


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

    line: GuardedCrontabLine
    epochs: ModelDataEpochs
    claim_delay_s = 0.0
    """The pause between the check of a late call and its claim."""
    has_history = True
    """Without it, a late call passes all checks, so that the claim's own rule is tested alone."""

    # Wiring.

    def _replacements(self) -> Iterator[Replacement]:
        yield from super()._replacements()
        yield service, "read_data_epoch", self._read_data_epoch
        yield start_file, "read_limited", SimulatedPath.read_limited
        yield start_file, "replace", SimulatedPath.replace
        yield start_file, "run_in_thread", self._directory.run_in_thread

    def _make_components(self) -> None:
        self.cron_status = NodeCronStatus()
        self.inventory = CrontabInventory((self.line,))
        """The result of this node's last scan. Call `on_scan` after a change."""
        self.saved_starts = start_file.StartRecordFile(self._directory, self._config.cluster)
        self.saved_starts.save_start = partial(self._save_start, self.saved_starts.save_start)
        super()._make_components()
        self.owed_lines = OwedLineRecorder(
            self.setup.elections,
            records=self.records,
            cluster=self.cluster,
            registry=self.registry,
            last_scan=lambda: None if self.cron_status.is_stale else self.inventory,
        )
        self._event_bus.subscribe(self.owed_lines.on_event)
        self.catch_up = service.CatchUpService(
            self._config,
            Path(),
            instances=list(self._clients.values()),
            owed_lines=self.owed_lines,
            starts=self.saved_starts,
            reports=self.records.table(START_REPORT_SCHEMA),
            records=self.records,
            history=self.history,
            jobs=self.jobs,
            cluster=self.cluster,
            registry=self.registry,
        )
        self.catch_up._signal_file = self._directory / "catch-up"

    def _background_work(self) -> Iterator[Coroutine[Any, Any, None]]:
        yield from super()._background_work()
        yield self.owed_lines.run(self._heartbeats)
        yield self.catch_up.run(self._heartbeats)

    def on_scan(self) -> None:
        """Notify the components that `inventory` or `cron_status` has changed."""
        self.act(self.history.crontabs.on_inventory_change)
        self.act(self.owed_lines.update)

    def inventories(self) -> Mapping[str, NodeCronSnapshot]:
        """Return the crontab lines that this agent knows, by node: only its own."""
        return {self.setup.node: NodeCronSnapshot(self.setup.node, self.cron_status, self.inventory)}

    async def _save_start(self, save: Callable[..., Awaitable[bool]], *arguments: object) -> bool:
        self.allow_fault("the start is saved")
        return await save(*arguments)

    async def _read_data_epoch(
        self, client: SimulatedRedisClient, _generation: int, stepped_ms: int | None, timeout_ns: int
    ) -> DataEpoch | None:
        call, results = JobRunsRedisRequest(self._time.unique("epoch-call"), ReadRuns()), []
        wall_ms = self.setup.cron_clock.read_ms(self._time.now)
        self.epochs.callers[call.job] = self.setup.node, wall_ms, stepped_ms or 0, results
        try:
            await client.call_jobs((call,), timeout_ns=timeout_ns)
        except RedisNoReplyError:
            return None
        return results[0] if results else None

    # Requests from the launcher.

    def missed_runs(self) -> list[MissedRunStatus]:
        """Return the list that a launcher would get."""
        with self.loop.installed():
            return run_at_once(self.catch_up.missed_runs())

    async def _claim(self, request: JobClaimRequest, answer: Callable[[ClaimResponse], None]) -> None:
        if request.is_late:
            term = await self._check_late_run(request)
            if isinstance(term, str):
                self._time.count("late call: in doubt" if "lost data" in term else "late call: refused")
                answer(ClaimResponse(JobClaimDecision.TAKEN, None, {}, frozenset()))
                return
            await asyncio.sleep(self.claim_delay_s)
            request = replace(request, checked_term=term)
        await super()._claim(request, answer)

    async def _check_late_run(self, request: JobClaimRequest) -> int | str:
        if self.has_history:
            return await self.catch_up.check_late_run(request)
        self.jobs._history = NoHistory()
        return self.cluster.holder(request.election).term
