"""Requests between agents: the choice of a server, timeouts, pauses and limits."""

import asyncio
from base64 import b64encode
from random import Random

import pytest

from leader.base import clock
from leader.jobs.run_log import peers
from leader.jobs.run_log.database import LogUnavailableError
from leader.jobs.run_log.peers import (
    MAX_JSON_BYTES,
    MAX_MESSAGE_CHARS,
    MAX_QUEUED_REQUESTS,
    PeerChannel,
    compress,
    decode_message,
)
from tests.support.run_log import FakePubSubServer

pytestmark = pytest.mark.usefixtures("virtual_clock")


def encode(message) -> str:
    """Return the text of a message."""
    return b64encode(compress(message)).decode()


class Network:
    """Nodes a, b and c on two servers. A request says how long its reply takes, or which error it raises."""

    def __init__(self):
        self.servers = [FakePubSubServer("first"), FakePubSubServer("second")]
        self.channels = {name: PeerChannel(name, lambda: self.servers) for name in "abc"}
        self.served_ms, self._started_ms = [], clock.wall_ms()
        for server in self.servers:
            server.channels.update(self.channels)

    @property
    def elapsed_ms(self):
        return clock.wall_ms() - self._started_ms

    async def respond(self, request):
        self.served_ms.append(self.elapsed_ms)
        await asyncio.sleep(request.get("takes_s", 0))
        if error := request.get("raises"):
            raise {"invalid": ValueError, "unavailable": LogUnavailableError}[error]("the disk\nis full")
        return {"echo": request}

    async def ask(self, node="b", **request):
        """Return the reply to a request of node a, or the message of its error."""
        try:
            return await self.channels["a"].request(node, request)
        except LogUnavailableError as error:
            return str(error)

    def send_to_b(self, **fields):
        message = {"id": "id", "from": "a", "request": {}} | fields
        self.channels["b"].on_message(self.servers[0], encode(message))


@pytest.fixture
async def network(start):
    """Provide a network in which b and c serve requests."""
    network = Network()
    for name in "bc":
        start(network.channels[name].serve(network.respond))
    return network


@pytest.mark.parametrize(
    ("error", "message"),
    [
        ("invalid", "on b, the agent does not understand the request"),
        ("unavailable", "on b, the disk?is full"),
    ],
)
async def test_error_of_a_peer_reaches_the_caller_as_printable_text(network, error, message):
    """The peer keeps serving."""
    assert [await network.ask(raises=error), await network.ask()] == [message, {"echo": {}}]


async def test_request_without_a_listener_or_a_server_fails_at_once(network):
    """The message says which is missing."""
    assert await network.ask("gone") == "gone is down or does not respond"
    network.servers.clear()
    assert (await network.ask(), network.elapsed_ms) == (
        "b cannot be asked, because no Redis server responds",
        0,
    )


async def test_server_that_loses_a_request_is_avoided_afterwards(network):
    """Only the first request waits for the timeout. Neither leaves a future behind."""
    network.servers[0].alter = lambda _text: None
    assert [await network.ask(), await network.ask()] == [{"echo": {}}] * 2
    assert (network.served_ms, network.channels["a"]._awaited_replies) == ([2500, 2500], {})


@pytest.mark.parametrize(("takes_s", "next_ms"), [(0.1, 200), (2, 3000)])
@pytest.mark.parametrize("side", ["client", "server"])
async def test_each_side_pauses_for_as_long_as_a_reply_took_but_at_most_a_second(
    network, side, takes_s, next_ms
):
    """That leaves half of a slow link to the heartbeats."""
    await network.ask(takes_s=takes_s)
    await (network.ask("c") if side == "client" else network.channels["c"].request("b", {}))
    assert network.served_ms == [0, next_ms]


async def test_silent_node_keeps_the_turn_briefly_and_only_once(network):
    """After its next reply, it takes turns again."""
    subscriptions, turn_ms = network.servers[0].channels, int(peers.MAX_TURN_S * 1000)
    del network.servers[1]
    subscriptions["b"] = PeerChannel("b", list)
    for _ in range(2):
        await asyncio.gather(network.ask(), network.ask("c"))
    assert network.served_ms == [turn_ms, 2500]
    subscriptions["b"] = network.channels["b"]
    await network.ask()
    await asyncio.gather(network.ask(takes_s=0.1), network.ask("c"))
    assert network.served_ms[2:] == [5000, 5000, 5200]


@pytest.mark.parametrize(("takes_s", "served_ms"), [(1.5, [0, 2500]), (1.501, [0])])
async def test_request_is_dropped_once_its_sender_has_given_up(network, takes_s, served_ms):
    """It has waited for a slow reply, and for the pause after that."""
    network.send_to_b(request={"takes_s": takes_s})
    network.send_to_b()
    await asyncio.sleep(10)
    assert network.served_ms == served_ms


@pytest.mark.parametrize(
    ("fields", "served"),
    [({}, MAX_QUEUED_REQUESTS), ({"id": "a b"}, 0), ({"from": "a b"}, 0), ({"request": 1}, 0)],
)
async def test_invalid_and_surplus_requests_are_ignored(network, fields, served):
    """The sender's name becomes part of a channel's name."""
    for _ in range(MAX_QUEUED_REQUESTS + 1):
        network.send_to_b(**fields)
    await asyncio.sleep(1)
    assert len(network.served_ms) == served


async def test_repeated_or_late_reply_is_ignored(network):
    """The first one counts."""
    reply = asyncio.create_task(network.ask(takes_s=1))
    await asyncio.sleep(0.1)
    request_id = decode_message(network.servers[0].messages[0])["id"]
    for number in (1, 2):
        network.channels["a"].on_message(
            network.servers[0], encode({"id": request_id, "reply": {"n": number}})
        )
    await asyncio.sleep(2)
    assert await reply == {"n": 1}


@pytest.mark.parametrize(
    "text",
    ["no base64", encode("x" * MAX_JSON_BYTES), encode(Random(1).randbytes(MAX_MESSAGE_CHARS).hex())],
    ids=["encoding", "large content", "long text"],
)
async def test_invalid_or_oversized_message_is_not_decoded(text):
    """Anyone who can publish can send one."""
    assert decode_message(text) is None
