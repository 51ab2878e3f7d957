"""Step-by-step comparison of `jobs.lua` on a real server with its simulation model.

Requests go through the product's client, wire code and Pub/Sub listener. The test controls three inputs, so
that ages can be compared to the millisecond and a seed always gives the same result: the server's clock, the
client's estimate of that clock, and the limit on jobs.
"""

import asyncio
import contextlib
import json
from collections import Counter
from collections.abc import AsyncIterator, Iterable
from pathlib import Path

import pytest

from leader.agent.subscription import subscribe_to_cluster
from leader.election.heartbeat import HeartbeatSender
from leader.election.rules.calls import LeaseRequest
from leader.jobs.claims import redis_calls
from leader.model.runs import RunRecord
from leader.redis_client.client import RedisServerClient
from leader.redis_client.connection import raise_on_error
from leader.redis_client.script import LuaScript
from tests.integration.instances_on_servers import CONFIGURATION, TIMEOUT_NS, lease_client
from tests.integration.jobs_outcomes import Outcome, classify
from tests.integration.jobs_sequences import JobsCall, JobsSequence, Step
from tests.integration.sequences import ServerFault
from tests.integration.server_and_model import ServerAndModel
from tests.simulation.instance import Request
from tests.simulation.jobs_instance import StoredRun
from tests.support.polling import WAIT_TIMEOUT_S
from tests.support.redis_servers import RedisServers

JOBS_LUA = Path(redis_calls.__file__).with_name("jobs.lua").read_text(encoding="utf-8")

CLOCK_KEY = "test:clock"
TEST_CLOCK_LUA = f"local function wall_clock_ms() return tonumber(run('GET', '{CLOCK_KEY}')) end\n"
"""Shadows the helper in `common.lua`, so that the text of `jobs.lua` runs unchanged."""
END_OF_STEP = "end of step"


class ModelMismatchError(AssertionError):
    """The server and the model disagree."""


class JobsComparison:
    """A client that sends each step to a server and to its model, and counts the outcomes."""

    def __init__(self, server: RedisServers, client: RedisServerClient) -> None:
        self.pair = ServerAndModel(server)
        self.outcomes: Counter[Outcome] = Counter()
        self.client = client
        self._heartbeats = HeartbeatSender(client, CONFIGURATION)
        self._model = self.pair.model
        self._listener: asyncio.Task[None] | None = None
        self._notifications: list[RunRecord] = []
        self._markers: asyncio.Queue[str] = asyncio.Queue()
        self._process = ""
        """The server's process ID as `beat.lua` reports it."""

    async def run(self, seed: int, steps: int) -> None:
        """Compare one random sequence, starting with an empty server.

        Raises:
            ModelMismatchError: a reply, the stored runs or the notifications differ after a step.
        """
        await self._inject(ServerFault.RESTART_EMPTY)
        sequence = JobsSequence(seed, self._model)
        for number in range(steps):
            step = sequence.next()
            try:
                await self._execute(step)
            except ModelMismatchError as error:
                error.add_note(f"seed {seed}, step {number}: {step}")
                raise

    async def stop_listener(self) -> None:
        """Close the Pub/Sub connection."""
        if self._listener is not None:
            self._listener.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._listener

    async def _execute(self, step: Step) -> None:
        match step:
            case ServerFault():
                await self._inject(step)
            case LeaseRequest():
                await self._heartbeats.send([step], registration="", timeout_ns=TIMEOUT_NS)
                self._model.execute(Request(CONFIGURATION, "n1", (step,)), wall_ms=0)
            case JobsCall():
                await self._compare_call(step)

    async def _inject(self, fault: ServerFault) -> None:
        # Reconnect explicitly: the client does not retry on a dead connection, and the listener backs off.
        await self.stop_listener()
        await self.client.close()
        self.pair.inject(fault)
        self._process = (await self._heartbeats.send([], registration="", timeout_ns=TIMEOUT_NS)).process
        self._listener = asyncio.create_task(
            subscribe_to_cluster(
                self.client,
                on_lease_record=lambda _lease_record: None,
                on_run=self._notifications.append,
                on_shared_record=self._markers.put_nowait,
            )
        )
        await self._wait_for_marker("")  # the listener's signal that it has subscribed

    async def _compare_call(self, call: JobsCall) -> None:
        before = self._model.snapshot()
        self._model.ledger.limit = call.limit
        request = Request(CONFIGURATION, "n1", (), ticks=call.requests, as_of_ms=call.sent_ms)
        # `execute` would take an empty batch for a heartbeat.
        expected = self._model._execute_ticks(request, call.now_ms)

        self._notifications.clear()
        await self._send(("SET", CLOCK_KEY, str(call.now_ms)))
        self.client.wall_ms = lambda: call.sent_ms
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(redis_calls, "CLAIM_TABLE_LIMIT", call.limit)
            reply = await redis_calls.call_jobs(self.client, call.requests, timeout_ns=TIMEOUT_NS)
        # A server delivers messages in order, so the marker arrives after every notification of this step.
        keyspace = self.client.keyspace
        fields, _ = await self._send(
            ("HGETALL", keyspace.jobs_key), ("PUBLISH", keyspace.shared_record_channel, END_OF_STEP)
        )
        await self._wait_for_marker(END_OF_STEP)

        stored = dict(zip(fields[::2], map(json.loads, fields[1::2]), strict=True))
        expected_stored = {job: _as_stored(runs) for job, runs in self._model.ledger.jobs.items()}
        _require_equal("process ID", reply.process, self._process)
        _require_equal("replies", reply.results, expected.ticks.results)
        _require_equal("stored runs", stored, expected_stored)
        _require_equal("notifications", tuple(self._notifications), expected.runs)
        if len(call.requests) == 1:  # the states between the requests of a batch are not visible
            self.outcomes.update(classify(call.requests[0], before, expected, self._model))

    async def _send(self, *commands: tuple[str, ...]) -> list:
        replies = await self.client.exchange(
            lambda connection: connection.execute_pipeline(*commands), TIMEOUT_NS
        )
        return raise_on_error(replies)

    async def _wait_for_marker(self, marker: str) -> None:
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            assert await self._markers.get() == marker


@contextlib.asynccontextmanager
async def jobs_comparison(server: RedisServers, source: str = JOBS_LUA) -> AsyncIterator[JobsComparison]:
    """Yield a comparison in which the client sends `source` as its jobs script."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(redis_calls, "JOBS_SCRIPT", LuaScript(TEST_CLOCK_LUA + source))
        async with lease_client(server.urls[0]) as client:
            comparison = JobsComparison(server, client.instance)
            try:
                yield comparison
            finally:
                await comparison.stop_listener()


def _require_equal(subject: str, actual: object, expected: object) -> None:
    if actual != expected:
        raise ModelMismatchError(f"mismatch in {subject}\nserver:   {actual}\nexpected: {expected}")


def _as_stored(runs: Iterable[StoredRun]) -> list[list[str]]:
    """Return the model's runs in the stored format, which released agents also read and write."""
    rows = []
    for kept in runs:
        run = kept.run
        numbers = (run.term, run.tick_ms, kept.at_ms, run.duration_ms, run.code)
        rows.append([run.nonce, run.state.value, run.node, run.election, *map(str, numbers)])
    return rows
