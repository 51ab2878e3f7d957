"""The model instance of the simulation, and real servers: the same answers to the same sequences of calls.

Processes are compared after each has been given the model's name for it; clocks are not compared.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import pytest

from leader.agent.subscription import subscribe_to_cluster
from leader.demo.local_servers import LocalRedisServers
from leader.election.rules.calls import (
    HeartbeatReply,
    LeaseOperationResult,
    LeaseRecord,
    LeaseVerdict,
    PublishedLeaseRecord,
    RawNodeRegistryEntry,
)
from leader.redis_client.problems import RedisNoReplyError
from tests.integration.instances_on_servers import PROGRAMS, LeaseTestClient, admin, lease_client, servers
from tests.integration.sequences import CALLERS, HeartbeatCall, Sequence, ServerFault
from tests.integration.server_and_model import ServerAndModel
from tests.simulation.instance import Request
from tests.support.polling import eventually

SEEDS = range(6)
STEPS = 400


@pytest.fixture(scope="module", params=PROGRAMS)
def server(request: pytest.FixtureRequest) -> Iterator[LocalRedisServers]:
    """One server of each kind that can be restarted with its data."""
    with servers(request.param, save=True) as quorum:
        yield quorum


class Told(NamedTuple):
    """What was answered, and the registry if that was read."""

    reply: HeartbeatReply
    registry: list[RawNodeRegistryEntry] | None


@dataclass(kw_only=True)
class Twins(ServerAndModel):
    """A model and a real instance to which the same happens."""

    hands: list[LeaseTestClient]
    verdicts: Counter[LeaseVerdict] = field(default_factory=Counter)
    _processes: dict[str, str] = field(default_factory=dict)

    async def suffer(self, fault: ServerFault) -> None:
        """Inject the fault, and reconnect the clients."""
        self.inject(fault)
        await self._reconnect()

    async def _reconnect(self) -> None:
        """Let the callers notice that their connections are gone, where nothing hangs on it."""
        for hand in self.hands:
            with contextlib.suppress(RedisNoReplyError):
                await hand.send()

    async def beat(self, beat: HeartbeatCall) -> tuple[Told, Told]:
        """What both answer to the same call: the real one, in the model's words, and the model."""
        request, client = beat.request, self.hands[beat.caller]
        real = await client.send(*request.calls, registration=request.registration)
        shown = await client.registry() if request.wants_registry else None
        executed = self.model.execute(request, wall_ms=0)
        model = executed.reply
        self._processes.setdefault(real.process, model.process)
        self.verdicts.update(answer.verdict for answer in model.results)
        return (
            Told(self._in_models_words(real, request), timeless(shown)),
            Told(replace(model, wall_ms=0), timeless(executed.registry)),
        )

    def _in_models_words(self, reply: HeartbeatReply, request: Request) -> HeartbeatReply:
        assert len(reply.results) == len(request.calls)
        answers = tuple(
            LeaseOperationResult(answer.verdict, self.renamed(answer.record)) for answer in reply.results
        )
        return replace(reply, process=self._processes[reply.process], results=answers, wall_ms=0)

    def renamed(self, record: LeaseRecord) -> LeaseRecord:
        """A real record with the model's name for its process."""
        return replace(record, process=self._processes[record.process])


def timeless(registry: Iterable[RawNodeRegistryEntry] | None) -> list[RawNodeRegistryEntry] | None:
    """The registry without what clocks say, in order; None if it was not read."""
    if registry is None:
        return None
    return sorted((replace(entry, age_ms=0) for entry in registry), key=lambda entry: entry.node)


@pytest.fixture
async def twins(server: LocalRedisServers) -> AsyncIterator[Twins]:
    """Both, empty, with a hand for each caller."""
    async with contextlib.AsyncExitStack() as stack:
        hands = [
            await stack.enter_async_context(
                lease_client(server.urls[0], node=node, configuration=configuration)
            )
            for node, configuration in CALLERS
        ]
        yield Twins(server, hands=hands)


async def test_model_and_server_give_the_same_answers(twins: Twins, figures: Callable[[str], None]) -> None:
    """Over thousands of calls of every kind, granted and refused, with restarts and flushes between them."""
    for seed in SEEDS:
        await twins.suffer(ServerFault.RESTART_EMPTY)
        sequence = Sequence(seed, twins.model)
        for step in range(STEPS):
            action = sequence.next()
            if isinstance(action, ServerFault):
                await twins.suffer(action)
                continue
            real, model = await twins.beat(action)
            assert real == model, f"seed {seed}, step {step}: {action}"
    counts = {verdict.value: twins.verdicts[verdict] for verdict in LeaseVerdict}
    faults = {fault.name.lower(): twins.faults[fault] for fault in ServerFault}
    figures(f"{twins.hands[0].instance.server}: {counts}, {faults}")
    assert all(twins.verdicts[verdict] for verdict in LeaseVerdict), twins.verdicts
    assert all(twins.faults[fault] for fault in ServerFault), twins.faults


async def test_model_and_server_publish_the_same_notices(twins: Twins) -> None:
    """Every granted call is published, with the record as it then stands, and nothing else is."""
    heard: list[PublishedLeaseRecord] = []
    listening = asyncio.create_task(subscribe_to_cluster(twins.hands[0].instance, heard.append))
    try:
        await twins.suffer(ServerFault.RESTART_EMPTY)
        sequence = Sequence(99, twins.model)
        expected: list[PublishedLeaseRecord] = []
        await eventually(lambda: admin(twins.server, "PUBSUB", "CHANNELS") != [])
        for _ in range(STEPS):
            action = sequence.next()
            if isinstance(action, ServerFault):
                continue
            published = [
                PublishedLeaseRecord(call.election, answer.record)
                for call, answer in zip(
                    action.request.calls, (await twins.beat(action))[0].reply.results, strict=True
                )
                if answer.verdict is LeaseVerdict.GRANTED
            ]
            expected += published
        await eventually(lambda: len(heard) >= len(expected))
    finally:
        listening.cancel()
    assert len(expected) > STEPS // 4
    assert [
        PublishedLeaseRecord(notice.election, twins.renamed(notice.record)) for notice in heard
    ] == expected
