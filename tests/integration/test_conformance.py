"""The simulation's server model and real servers give the same replies to the same requests.

Real process ids are mapped to the model's before the comparison. Clocks are not compared.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import pytest

from leader.agent.subscription import subscribe_to_cluster
from leader.election.rules.calls import (
    HeartbeatReply,
    LeaseOperationResult,
    LeaseRecord,
    LeaseVerdict,
    PublishedLeaseRecord,
    RawNodeRegistryEntry,
)
from leader.redis_client.failures import RedisNoReplyError
from tests.integration.instances_on_servers import LeaseTestClient, admin, lease_client, servers
from tests.integration.sequences import CALLERS, HeartbeatCall, Sequence, ServerFault
from tests.integration.server_and_model import ServerAndModel
from tests.simulation.instance import Request
from tests.support.polling import eventually
from tests.support.redis_servers import RedisServers
from tests.support.servers import marked_programs

pytestmark = pytest.mark.stage("everyday")
PROGRAMS = marked_programs(redis=pytest.mark.stage("process"))

SEEDS = range(6)
STEPS = 400


@pytest.fixture(scope="module", params=PROGRAMS)
def server(request: pytest.FixtureRequest) -> Iterator[RedisServers]:
    """One server of each kind that can be restarted with its data."""
    with servers(request.param, save=True) as quorum:
        yield quorum


class HeartbeatResult(NamedTuple):
    """A heartbeat reply, and the registry if it was read."""

    reply: HeartbeatReply
    registry: list[RawNodeRegistryEntry] | None


@dataclass(kw_only=True)
class HeartbeatComparison(ServerAndModel):
    """A model and a real server that receive the same requests and faults."""

    clients: list[LeaseTestClient]
    verdicts: Counter[LeaseVerdict] = field(default_factory=Counter)
    _processes: dict[str, str] = field(default_factory=dict)

    async def inject_and_reconnect(self, fault: ServerFault) -> None:
        """Inject the fault, and reconnect the clients."""
        self.inject(fault)
        await self._reconnect()

    async def _reconnect(self) -> None:
        """Let each client detect its closed connection in a request whose reply is not compared."""
        for client in self.clients:
            with contextlib.suppress(RedisNoReplyError):
                await client.send()

    async def beat(self, beat: HeartbeatCall) -> tuple[HeartbeatResult, HeartbeatResult]:
        """Send a heartbeat to both, and return the normalized results: the server's, then the model's."""
        request, client = beat.request, self.clients[beat.caller]
        real = await client.send(*request.calls, registration=request.registration)
        shown = await client.registry() if request.wants_registry else None
        executed = self.model.execute(request, wall_ms=0)
        model = executed.reply
        self._processes.setdefault(real.process, model.process)
        self.verdicts.update(answer.verdict for answer in model.results)
        return (
            HeartbeatResult(self._normalize_reply(real, request), registry_without_ages(shown)),
            HeartbeatResult(replace(model, wall_ms=0), registry_without_ages(executed.registry)),
        )

    def _normalize_reply(self, reply: HeartbeatReply, request: Request) -> HeartbeatReply:
        assert len(reply.results) == len(request.calls)
        answers = tuple(
            LeaseOperationResult(answer.verdict, self.normalize_record(answer.record))
            for answer in reply.results
        )
        return replace(reply, process=self._processes[reply.process], results=answers, wall_ms=0)

    def normalize_record(self, record: LeaseRecord) -> LeaseRecord:
        """A real record with the model's name for its process."""
        return replace(record, process=self._processes[record.process])


def registry_without_ages(
    registry: Iterable[RawNodeRegistryEntry] | None,
) -> list[RawNodeRegistryEntry] | None:
    """Return the sorted registry with all ages zeroed, or None if it was not read."""
    if registry is None:
        return None
    return sorted((replace(entry, age_ms=0) for entry in registry), key=lambda entry: entry.node)


@pytest.fixture
async def comparison(server: RedisServers) -> AsyncIterator[HeartbeatComparison]:
    """A model and a server, with one client per caller."""
    async with contextlib.AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(
                lease_client(server.urls[0], node=node, configuration=configuration)
            )
            for node, configuration in CALLERS
        ]
        yield HeartbeatComparison(server, clients=clients)


async def test_model_and_server_give_the_same_replies(
    comparison: HeartbeatComparison, figures: Callable[[str], None]
) -> None:
    """Over thousands of calls of every kind, granted and refused, with restarts and flushes between them."""
    for seed in SEEDS:
        await comparison.inject_and_reconnect(ServerFault.RESTART_EMPTY)
        sequence = Sequence(seed, comparison.model)
        for step in range(STEPS):
            action = sequence.next()
            if isinstance(action, ServerFault):
                await comparison.inject_and_reconnect(action)
                continue
            real, model = await comparison.beat(action)
            assert real == model, f"seed {seed}, step {step}: {action}"
    counts = {verdict.value: comparison.verdicts[verdict] for verdict in LeaseVerdict}
    faults = {fault.name.lower(): comparison.faults[fault] for fault in ServerFault}
    figures(f"{comparison.clients[0].instance.server}: {counts}, {faults}")
    assert all(comparison.verdicts[verdict] for verdict in LeaseVerdict), comparison.verdicts
    assert all(comparison.faults[fault] for fault in ServerFault), comparison.faults


async def test_model_and_server_publish_the_same_notifications(comparison: HeartbeatComparison) -> None:
    """Exactly the granted requests are published, each with the resulting record."""
    received: list[PublishedLeaseRecord] = []
    listening = asyncio.create_task(subscribe_to_cluster(comparison.clients[0].instance, received.append))
    try:
        await comparison.inject_and_reconnect(ServerFault.RESTART_EMPTY)
        sequence = Sequence(99, comparison.model)
        expected: list[PublishedLeaseRecord] = []
        await eventually(lambda: admin(comparison.server, "PUBSUB", "CHANNELS") != [])
        for _ in range(STEPS):
            action = sequence.next()
            if isinstance(action, ServerFault):
                continue
            published = [
                PublishedLeaseRecord(call.election, answer.record)
                for call, answer in zip(
                    action.request.calls, (await comparison.beat(action))[0].reply.results, strict=True
                )
                if answer.verdict is LeaseVerdict.GRANTED
            ]
            expected += published
        await eventually(lambda: len(received) >= len(expected))
    finally:
        listening.cancel()
    assert len(expected) > STEPS // 4
    assert [
        PublishedLeaseRecord(notice.election, comparison.normalize_record(notice.record))
        for notice in received
    ] == expected
