"""What an agent learns from the announcements under its name."""

import asyncio
import json
import zlib
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.node.namesakes import MAX_NAMESAKES, NamesakeTracker


def announcement(incarnation="other", *nonces, is_exiting=False) -> str:
    """Return an agent's message."""
    runs = [zlib.crc32(nonce.encode()) for nonce in nonces]
    return json.dumps({"incarnation": incarnation, "is_exiting": is_exiting, "runs": runs})


@pytest.fixture
def tracker():
    """Provide the tracker of the incarnation `own`."""
    return NamesakeTracker("own", {}, 30 * SECOND_NS)


@pytest.mark.parametrize(
    "text", [announcement("own", "x"), "[]", '{"incarnation": 1, "is_exiting": false, "runs": []}']
)
def test_own_or_malformed_announcement_shows_no_namesake(tracker, text):
    """Every agent receives its own."""
    tracker.on_message(text)
    assert not tracker.has_namesake
    assert not tracker.has_run("x")


def test_last_announcement_decides_which_runs_a_namesake_has(tracker):
    """A run that has left it is an orphan, unless its result arrives."""
    tracker.on_message(announcement("other", "x"))
    tracker.on_message(announcement("other", "y"))
    assert (tracker.has_namesake, tracker.has_run("x"), tracker.has_run("y")) == (True, False, True)


def test_stopping_replica_keeps_its_runs_but_is_no_fault(tracker):
    """A platform may give its replacement the same host name."""
    tracker.on_message(announcement("other", "x", is_exiting=True))
    assert (tracker.has_namesake, tracker.has_run("x")) == (False, True)


def test_namesake_expires_only_while_this_agent_is_connected(tracker, monkeypatch):
    """The silence counts anew after an outage."""
    states = []
    monkeypatch.setattr(clock, "now_ns", lambda: 0)
    tracker.on_message(announcement())
    for second, is_connected in (30, True), (100, False), (130, True), (131, True):
        monkeypatch.setattr(clock, "now_ns", lambda second=second: second * SECOND_NS)
        tracker._expire(is_connected=is_connected)
        states.append(tracker.has_namesake)
    assert states == [True, True, True, False]


def test_number_of_namesakes_is_limited(tracker):
    """Anybody with the Redis password can publish."""
    for number in range(MAX_NAMESAKES + 1):
        tracker.on_message(announcement(str(number), f"run{number}"))
    assert (tracker.has_run(f"run{MAX_NAMESAKES - 1}"), tracker.has_run(f"run{MAX_NAMESAKES}")) == (
        True,
        False,
    )


async def test_announcement_skips_a_server_that_is_down():
    """Waiting for its timeout would delay the next announcement to the working servers."""
    asked = asyncio.Queue()

    def worker(name: str, failure: str | None) -> SimpleNamespace:
        async def exchange(_command, _timeout_ns) -> None:
            asked.put_nowait(name)

        keyspace = SimpleNamespace(namesake_channel="namesakes")
        return SimpleNamespace(
            failure=failure, instance=SimpleNamespace(keyspace=keyspace, exchange=exchange, timeout_ns=1)
        )

    tracker = NamesakeTracker("own", {"a": worker("a", "no reply"), "b": worker("b", None)}, SECOND_NS)
    tracker.on_subscribed()
    task = asyncio.create_task(tracker.run(list, bool))
    assert await asked.get() == "b"
    task.cancel()
