"""A pause is on disk and in force, or neither: whatever happens beside it, and whoever goes away."""

import asyncio
from collections.abc import Mapping
from pathlib import Path

import pytest

from leader import clock
from leader.agent.control import ControlledComponents, OperatorCommandHandler
from leader.agent.election_driver import ElectionDriver
from leader.agent.eligibility import ElectionEligibility
from leader.agent.event_bus import AgentEventBus
from leader.agent.hooks import HookRunner
from leader.agent.lease_files import LeaseFileWriter
from leader.agent.membership import NodeRegistry
from leader.agent.pause import NodePause, PauseStore
from leader.agent.runs import ClusterStateCallbacks, JobCoordinator, JobQuorum
from leader.agent.scheduling import HeartbeatSchedule
from leader.agent.shutdown import JobGuardRegistry, ShutdownSignal
from leader.agent.store import LeaseHolderStore, TermStore, directory_id
from leader.errors import Refused
from leader.protocol.calls import QuorumConfiguration
from leader.protocol.events import EligibilityChanged, LeadershipEndCause
from leader.protocol.quorum import JointQuorum
from leader.protocol.resume import HolderFileScope
from leader.server.peers import PeerCredentials
from tests.support.polling import eventually

OPERATOR = PeerCredentials(pid=7, uid=0, gid=0, groups=frozenset({0}))


class Stuck(PauseStore):
    """Keeps what it is given, and cannot remove it."""

    def remove(self) -> None:
        raise OSError(30, "Read-only file system")


class Desk:
    """The steering of an agent that takes part in no election, and what it said."""

    def __init__(self, directory: Path, store: PauseStore | None = None, returning_until: int = 0) -> None:
        self.told: list[EligibilityChanged] = []
        self.changes = AgentEventBus("a")
        self.contention = ElectionEligibility(self.told.append)
        place = HolderFileScope(
            "boot", "machine", directory_id(directory), "c", "a", QuorumConfiguration(1, "f", 2000)
        )
        guards = JobGuardRegistry(reconnect_deadline=returning_until)
        conductor = ElectionDriver(
            {},
            (
                TermStore(directory, "c"),
                LeaseHolderStore(directory, place),
                LeaseFileWriter(directory / "s", "a", 1),
            ),
            (guards, HookRunner({}, {})),
            self.changes,
        )
        sight = ClusterStateCallbacks(lambda _: None, lambda _: False, *4 * (frozenset,))
        jobs = JobCoordinator(
            JobQuorum("a", {}, JointQuorum(()), 2000), sight, guards, self.changes, HeartbeatSchedule(0, 1)
        )
        self.steering = OperatorCommandHandler(
            ControlledComponents(
                "a",
                conductor,
                self.contention,
                jobs,
                NodeRegistry(),
                self.changes,
                self.forget,
                2_000_000_000,
                self.announce,
                ShutdownSignal(),
            ),
            store or PauseStore(directory),
        )

    async def announce(self, _heirs: Mapping[str, str]) -> None:
        """There is nobody to follow."""

    async def forget(self, _node: str) -> dict[str, str]:
        """There is no instance."""
        return {}

    @property
    def is_paused(self) -> bool:
        """Whether the elections were told so last."""
        return LeadershipEndCause.PAUSED in self.contention.reasons

    def events(self) -> list[object]:
        """The names of what was told."""
        return [change["event"] for change in self.changes.recent]


async def test_file_and_memory_say_the_same_when_two_ask_at_once(tmp_path: Path) -> None:
    """Pause and resume at the same moment come one after the other, in either order."""
    for _ in range(100):
        desk = Desk(tmp_path)
        await desk.steering.pause("old", None, OPERATOR)
        await asyncio.gather(desk.steering.resume(OPERATOR), desk.steering.pause("new", None, OPERATOR))
        assert (PauseStore(tmp_path).load() is not None) is desk.is_paused
        assert (desk.steering.current_pause is not None) is desk.is_paused
        PauseStore(tmp_path).remove()


async def test_a_pause_is_carried_through_though_whoever_asked_is_gone(tmp_path: Path) -> None:
    """Else it would lie on disk, and come into force at the next restart."""
    desk = Desk(tmp_path)
    asked = asyncio.create_task(desk.steering.pause("new disk", None, OPERATOR))
    await asyncio.sleep(0)
    asked.cancel()
    with pytest.raises(asyncio.CancelledError):
        await asked
    await eventually(lambda: desk.is_paused)
    assert PauseStore(tmp_path).load() is not None


async def test_a_pause_whose_file_cannot_be_removed_ends_when_its_time_has_come(tmp_path: Path) -> None:
    """The agent goes on, and says in its log that the file is still there."""
    desk = Desk(tmp_path, Stuck(tmp_path))
    await desk.steering.pause("", 20, OPERATOR)
    running = asyncio.create_task(desk.steering.run())
    await eventually(lambda: not desk.is_paused)
    assert not running.done()
    running.cancel()


async def test_a_pause_that_cannot_be_ended_goes_on(tmp_path: Path) -> None:
    """The operator hears so; a restart would pause the node again."""
    desk = Desk(tmp_path, Stuck(tmp_path))
    await desk.steering.pause("", None, OPERATOR)
    with pytest.raises(
        Refused,
        match=r"^the pause cannot be ended \(Read-only file system\): make the state directory writable",
    ):
        await desk.steering.resume(OPERATOR)
    assert desk.is_paused


async def test_a_pause_that_ended_while_the_agent_was_down_is_told_and_removed(tmp_path: Path) -> None:
    """So that a clock that is set back does not bring it back."""
    now_ms = clock.wall_ms()
    PauseStore(tmp_path).save(NodePause("", "uid 0, pid 7", now_ms - 100, now_ms - 10))
    desk = Desk(tmp_path)
    desk.steering.start()
    assert not desk.is_paused
    running = asyncio.create_task(desk.steering.run())
    await eventually(lambda: desk.events() == ["resumed"])
    assert PauseStore(tmp_path).load() is None
    running.cancel()


async def test_after_a_restart_a_drain_waits_for_those_who_may_still_come_back(tmp_path: Path) -> None:
    """What runs under the agent before this one is not there yet, and must not be taken for gone."""
    desk = Desk(tmp_path, returning_until=clock.now_ns() + 10**12)
    assert desk.steering.work("default")
    assert str(desk.steering.work("default")) == "what ran before the agent's restart"
    assert not Desk(tmp_path).steering.work("default")
