"""Erasing deleted output on a node, and reporting where it may remain."""

import asyncio
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import SECOND_MS
from leader.errors import Refused
from leader.jobs.run_log.database import LogBusyError, LogUnavailableError
from leader.jobs.run_log.deleter import CONFIRMATION_TIMEOUT_S, RETRY_DELAY_S, OutputDeleter
from leader.model.gap import DEFAULT_GAP_MS
from leader.model.output_deletions import OutputDeletion, OutputDeletionResult

pytestmark = pytest.mark.usefixtures("virtual_clock")
ROOT = SimpleNamespace(uid=0, pid=1)
ERASED = {"is_erased": True, "problem": ""}


class Node:
    """Node a's deleter, and all its collaborators in one object. `reply` is that of node b."""

    is_file_purged, problem = True, ""

    def __init__(self):
        self.loaded, self.deletions, self.calls = asyncio.Event(), {}, []
        self.erase_error, self.reply, self.clock_ahead_ms = None, ERASED, None
        self.unsynced, self.runners, self.seen, self.candidates = set(), [], {"b": 0}, {}
        self.deleter = OutputDeleter(
            "a",
            **dict.fromkeys(("shared", "records", "outputs", "channel", "cluster", "event_bus"), self),
            clock_ahead_ms=lambda: self.clock_ahead_ms,
        )

    async def sync_before_change(self):
        self.calls.append("sync")

    def delete(self, key):
        self.deletions[key] = OutputDeletion(clock.wall_ms())
        self.deleter.on_deletion(key)
        return self.deletions[key]

    def publish(self, event, _message, **_fields):
        self.calls.append(event)

    async def erase(self, _deletions):
        self.calls.append("erase")
        if self.erase_error:
            raise self.erase_error

    async def request(self, _node, _content):
        if isinstance(self.reply, Exception):
            raise self.reply
        return self.reply or await asyncio.Future()

    def known_runs(self, _key):
        return [SimpleNamespace(node=node) for node in self.runners]

    def state(self):
        return SimpleNamespace(last_seen_ms_ago=self.seen, known_candidates=self.candidates)

    def alive(self):
        return {"a", "b"}

    def responding(self):
        return {"up"}

    def unsynced_servers(self):
        return self.unsynced

    def status(self, at_ms):
        """Ask whether the deletion of `pay` at this time has been applied."""
        return self.deleter.respond({"key": "pay:*", "at_ms": at_ms})


@pytest.fixture
async def node(start):
    """Provide a node whose deleter is running."""
    node = Node()
    node.loaded.set()
    start(node.deleter.run())
    await asyncio.sleep(1)
    return node


async def test_deletions_are_applied_once_the_records_are_loaded(start):
    """A node confirms only the deletion that it has applied, and only after purging its records' file too."""
    node = Node()
    at_ms = node.delete("pay:*").at_ms
    start(node.deleter.run())
    await asyncio.sleep(1)
    assert node.status(at_ms) == {"is_erased": False, "problem": ""}
    node.loaded.set()
    await asyncio.sleep(60)
    assert (node.status(at_ms), node.status(at_ms + 1)["is_erased"], node.calls) == (ERASED, False, ["erase"])
    node.is_file_purged, node.problem = False, "the disk is full"
    assert node.status(at_ms) == {"is_erased": False, "problem": "the disk is full"}


@pytest.mark.parametrize(
    ("error", "problem"), [(LogUnavailableError("broken"), "broken"), (LogBusyError("busy"), "")]
)
async def test_failed_erasure_is_retried(node, error, problem):
    """A busy file is not worth reporting."""
    node.erase_error = error
    at_ms = node.delete("pay:*").at_ms
    await asyncio.sleep(1.5 * RETRY_DELAY_S)
    assert (node.status(at_ms), node.calls) == ({"is_erased": False, "problem": problem}, ["erase"] * 2)
    node.erase_error = None
    await asyncio.sleep(RETRY_DELAY_S)
    assert node.status(at_ms) == ERASED


async def test_deletion_names_every_node_that_may_have_output(node):
    """The registry forgets a node after a day, but a run or an election may still name it."""
    node.runners, node.candidates = ["runner"], {"default": ["candidate"]}
    result = await node.deleter.delete("pay", "", ROOT)
    assert (result.erased_nodes, node.calls) == (("a", "b"), ["sync", "job-output-deleted", "erase"])
    assert [(it.name, it.reason) for it in result.remaining] == [
        (name, f"{name} is down: it erases its copy when it returns") for name in ("candidate", "runner")
    ]


@pytest.mark.parametrize(
    ("reply", "cause"),
    [
        (None, "it does not respond"),
        ({"is_erased": False}, "it is still busy"),
        ({"is_erased": False, "problem": "disk\x1b"}, "disk?"),
        (LogUnavailableError("no server"), "no server"),
    ],
)
async def test_node_without_a_confirmation_is_reported_with_the_cause(node, reply, cause):
    """This node is asked directly, so it does not depend on the channel."""
    node.reply = reply
    result = await node.deleter.delete("pay", "", ROOT)
    reason = f"b has not confirmed the deletion, and erases its copy as soon as it can: {cause}"
    assert (result.erased_nodes, [it.reason for it in result.remaining]) == (("a",), [reason])


@pytest.mark.parametrize(("server", "waited_s"), [("up", CONFIRMATION_TIMEOUT_S), ("down", 0)])
async def test_unsynced_server_is_awaited_only_if_it_responds(node, server, waited_s):
    """Either may still have the output."""
    node.unsynced, started_ms = {server}, clock.wall_ms()
    result = await node.deleter.delete("pay", "", ROOT)
    assert [it.name for it in result.remaining] == [server]
    assert (clock.wall_ms() - started_ms) // SECOND_MS == waited_s


@pytest.mark.parametrize("sign", [1, -1])
async def test_deletion_is_refused_on_a_node_with_a_wrong_clock(node, sign):
    """Its time would spare old output, or suppress future output."""
    node.clock_ahead_ms = sign * DEFAULT_GAP_MS
    with pytest.raises(Refused, match="differs from the Redis servers' by 45"):
        await node.deleter.delete("pay", "", ROOT)
    assert not node.deletions
    node.clock_ahead_ms -= sign
    assert await node.deleter.delete("pay", "", ROOT) == OutputDeletionResult("pay", ("a", "b"), ())
