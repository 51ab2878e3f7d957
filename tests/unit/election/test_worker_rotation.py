"""The rotation that selects the Redis server for the next registry read."""

from dataclasses import dataclass

import pytest

from leader.base import clock
from leader.election.worker import NodeRegistryReadRotation
from leader.redis_client.failures import RedisErrorContext, RedisFailure, explain_timeout

HEARTBEAT_NS = 1000


@dataclass
class FakeWorker:
    """A worker that counts its wake-ups."""

    failure: RedisFailure | None = None
    woken: int = 0

    def wake(self) -> None:
        """Count the wake-up."""
        self.woken += 1


def ask_once(rotation: NodeRegistryReadRotation, names: str) -> str:
    """Return the workers that get the turn when all ask at once."""
    return "".join(name for name in names if rotation.take_turn(name))


def ask_with_retry(rotation: NodeRegistryReadRotation, names: str) -> str:
    """Return the worker that gets the turn when all ask, and ask again after the wake-up."""
    return ask_once(rotation, names) or ask_once(rotation, names)


@pytest.fixture
def now(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return the fake time, which a test may change."""
    moment = [10**9]
    monkeypatch.setattr(clock, "now_ns", lambda: moment[0])
    return moment


def test_registry_read_rotates_to_next_server_each_heartbeat(now: list[int]) -> None:
    """No other worker gets a turn in between. The selected worker is woken."""
    workers = {name: FakeWorker() for name in "abc"}
    rotation = NodeRegistryReadRotation(workers, HEARTBEAT_NS)
    seen = ""
    for _ in range(6):
        seen += ask_with_retry(rotation, "abc")
        assert ask_once(rotation, "abc") == ""
        now[0] += HEARTBEAT_NS
    assert sorted(seen) == list("aabbcc")
    assert seen[:3] == seen[3:]
    assert [worker.woken for worker in workers.values()] == [2, 2, 2]


def test_worker_that_may_not_start_a_turn_still_takes_a_pending_one(now: list[int]) -> None:
    """A turn that another worker's heartbeat has started is not lost to a claim or a release."""
    workers = {name: FakeWorker() for name in "ab"}
    rotation = NodeRegistryReadRotation(workers, HEARTBEAT_NS)
    first = ask_with_retry(rotation, "ab")
    (second,) = workers.keys() - {first}
    now[0] += HEARTBEAT_NS
    assert not rotation.take_turn(second, may_start=False)
    assert not rotation.take_turn(first)
    assert rotation.take_turn(second, may_start=False)


def test_registry_read_rotation_skips_unresponsive_servers(now: list[int]) -> None:
    """A server is skipped until it responds again. If none responds, the rotation includes all of them."""
    workers = {name: FakeWorker() for name in "abc"}
    rotation = NodeRegistryReadRotation(workers, HEARTBEAT_NS)
    failure = explain_timeout(RedisErrorContext("b", "127.0.0.1:1", "test"), "answering", 5)
    workers["b"].failure = failure
    seen = ""
    for _ in range(4):
        seen += ask_with_retry(rotation, "abc")
        now[0] += HEARTBEAT_NS
    assert sorted(seen) == list("aacc")
    for worker in workers.values():
        worker.failure = failure
    seen = ""
    for _ in range(3):
        seen += ask_with_retry(rotation, "abc")
        now[0] += HEARTBEAT_NS
    assert sorted(seen) == list("abc")


def test_failed_registry_read_passes_turn_to_next_responsive_server(now: list[int]) -> None:
    """If no server responds, nobody gets the turn, which avoids a busy loop."""
    assert now
    workers = {name: FakeWorker() for name in "abc"}
    rotation = NodeRegistryReadRotation(workers, HEARTBEAT_NS)
    first = ask_with_retry(rotation, "abc")
    rotation.record_failure(first)
    second = ask_once(rotation, "abc")
    assert second not in ("", first)
    rotation.record_failure(first)
    assert ask_once(rotation, "abc") == "", "a failure after the server's turn changes nothing"
    for worker in workers.values():
        worker.failure = explain_timeout(RedisErrorContext("b", "127.0.0.1:1", "test"), "answering", 5)
    rotation.record_failure(second)
    assert ask_once(rotation, "abc") == ""


@pytest.mark.usefixtures("now")
def test_first_server_to_recover_from_an_outage_gets_a_turn_at_once() -> None:
    """The failed turn does not delay it. Later recoveries cause no further reads."""
    failure = explain_timeout(RedisErrorContext("b", "127.0.0.1:1", "test"), "answering", 5)
    workers = {name: FakeWorker(failure) for name in "abc"}
    rotation = NodeRegistryReadRotation(workers, HEARTBEAT_NS)
    rotation.record_failure(ask_with_retry(rotation, "abc"))
    for name, expected in (("b", "b"), ("c", ""), ("a", "")):
        workers[name].failure = None
        rotation.record_recovery(name)
        assert ask_once(rotation, "abc") == expected


def test_next_turn_is_due_after_three_quarters_of_a_heartbeat(now: list[int]) -> None:
    """A heartbeat that is slightly early must not skip its read."""
    rotation = NodeRegistryReadRotation({"a": FakeWorker()}, HEARTBEAT_NS)
    turns = []
    for elapsed_ns in (0, HEARTBEAT_NS * 3 // 4, 1):
        now[0] += elapsed_ns
        turns.append(rotation.take_turn("a"))
    assert turns == [True, False, True]
