"""A pause is on disk and in force, or neither: whatever happens beside it, and whoever goes away."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest

from leader import clock
from leader.agent.cluster_callbacks import ClusterStateCallbacks
from leader.agent.control import OperatorCommandContext, OperatorCommandHandler
from leader.agent.cron_follower import CronReadinessDependencies, CronReadinessMonitor
from leader.agent.cron_memory_file import CronFailoverStateFile
from leader.agent.due_windows import HandoverBlackoutMonitor
from leader.agent.election_driver import ElectionDriver
from leader.agent.eligibility import EligibilityTracker
from leader.agent.event_bus import AgentEventBus
from leader.agent.hooks import LeadershipHookRunner
from leader.agent.inventory import LocalCrontabInventory
from leader.agent.lease_files import LeaseFileWriter
from leader.agent.membership import NodeRegistry
from leader.agent.pause import NodePause, PauseStore
from leader.agent.run_tracker import JobCoordinatorContext
from leader.agent.runs import JobCoordinator
from leader.agent.scheduling import RedisHeartbeatSchedule
from leader.agent.shutdown import HandoverBlockingJobs, ShutdownSignal
from leader.agent.store import ResumableLeaseStore, TermStore, directory_id
from leader.config.load import load
from leader.errors import Refused
from leader.protocol.calls import QuorumCompatibilityKey
from leader.protocol.events import EligibilityChanged, LeadershipEndCause
from leader.protocol.quorum import JointQuorum
from leader.protocol.resume import LeaseResumeScope
from leader.server.peers import PeerCredentials
from tests.support.node import Settings
from tests.support.polling import eventually

OPERATOR = PeerCredentials(pid=7, uid=0, gid=0, groups=frozenset({0}))


class Stuck(PauseStore):
    """Keeps what it is given, and cannot remove it."""

    def remove(self) -> None:
        raise OSError(30, "Read-only file system")


class ControlHarness:
    """The command handler of an agent without elections, and its events."""

    def __init__(self, directory: Path, store: PauseStore | None = None, returning_until: int = 0) -> None:
        self.told: list[EligibilityChanged] = []
        self.changes = AgentEventBus("a")
        self.eligibility = EligibilityTracker(self.told.append)
        place = LeaseResumeScope(
            "boot", "machine", directory_id(directory), "c", "a", QuorumCompatibilityKey(1, "f", 2000)
        )
        guards = HandoverBlockingJobs(reconnect_deadline=returning_until)
        driver = ElectionDriver(
            {},
            (
                TermStore(directory, "c"),
                ResumableLeaseStore(directory, place),
                LeaseFileWriter(directory / "s", "a", 1),
            ),
            (guards, LeadershipHookRunner({}, {})),
            self.changes,
        )
        cluster_state = ClusterStateCallbacks(lambda _: None, *4 * (frozenset,))
        jobs = JobCoordinator(
            JobCoordinatorContext("a", {}, JointQuorum(()), 2000),
            cluster_state,
            guards,
            self.changes,
            RedisHeartbeatSchedule(0, 1),
        )
        (directory / "leader.toml").write_text(Settings(["redis://127.0.0.1:1"]).text("a"))
        config = replace(load(str(directory / "leader.toml"), {}), elections={})
        heartbeats = RedisHeartbeatSchedule(0, 1)
        inventory = LocalCrontabInventory(config, directory / "s", heartbeats)
        context = CronReadinessDependencies(
            config, driver, inventory, jobs, NodeRegistry(), self.changes, heartbeats
        )
        self.handler = OperatorCommandHandler(
            OperatorCommandContext(
                "a",
                driver,
                self.eligibility,
                jobs,
                NodeRegistry(),
                self.changes,
                self.forget,
                2_000_000_000,
                self.announce,
                CronReadinessMonitor(context, CronFailoverStateFile(directory, "boot")),
                ShutdownSignal(),
                HandoverBlackoutMonitor(driver, inventory),
                JointQuorum(()),
            ),
            store or PauseStore(directory),
        )

    async def announce(self, _successors: Mapping[str, str]) -> None:
        """There is nobody to follow."""

    async def forget(self, _node: str, _age_ms: int) -> dict[str, str]:
        """There is no instance."""
        return {}

    @property
    def is_paused(self) -> bool:
        """Whether the elections were told so last."""
        return LeadershipEndCause.PAUSED in self.eligibility.reasons

    def events(self) -> list[object]:
        """The names of what was told."""
        return [change["event"] for change in self.changes.recent]


async def test_file_and_memory_say_the_same_when_two_ask_at_once(tmp_path: Path) -> None:
    """Pause and resume at the same moment come one after the other, in either order."""
    for _ in range(100):
        harness = ControlHarness(tmp_path)
        await harness.handler.pause("old", None, OPERATOR)
        await asyncio.gather(harness.handler.resume(OPERATOR), harness.handler.pause("new", None, OPERATOR))
        assert (PauseStore(tmp_path).load() is not None) is harness.is_paused
        assert (harness.handler.current_pause is not None) is harness.is_paused
        PauseStore(tmp_path).remove()


async def test_a_pause_is_carried_through_though_whoever_asked_is_gone(tmp_path: Path) -> None:
    """Else it would lie on disk, and come into force at the next restart."""
    harness = ControlHarness(tmp_path)
    asked = asyncio.create_task(harness.handler.pause("new disk", None, OPERATOR))
    await asyncio.sleep(0)
    asked.cancel()
    with pytest.raises(asyncio.CancelledError):
        await asked
    await eventually(lambda: harness.is_paused)
    assert PauseStore(tmp_path).load() is not None


async def test_a_pause_whose_file_cannot_be_removed_ends_when_its_time_has_come(tmp_path: Path) -> None:
    """The agent goes on, and says in its log that the file is still there."""
    harness = ControlHarness(tmp_path, Stuck(tmp_path))
    await harness.handler.pause("", 20, OPERATOR)
    running = asyncio.create_task(harness.handler.run())
    await eventually(lambda: not harness.is_paused)
    assert not running.done()
    running.cancel()


async def test_a_pause_that_cannot_be_ended_goes_on(tmp_path: Path) -> None:
    """The operator hears so; a restart would pause the node again."""
    harness = ControlHarness(tmp_path, Stuck(tmp_path))
    await harness.handler.pause("", None, OPERATOR)
    with pytest.raises(
        Refused,
        match=r"^the pause cannot be ended \(Read-only file system\): make the state directory writable",
    ):
        await harness.handler.resume(OPERATOR)
    assert harness.is_paused


async def test_a_pause_that_ended_while_the_agent_was_down_is_told_and_removed(tmp_path: Path) -> None:
    """So that a clock that is set back does not bring it back."""
    now_ms = clock.wall_ms()
    PauseStore(tmp_path).save(NodePause("", "uid 0, pid 7", now_ms - 100, now_ms - 10))
    harness = ControlHarness(tmp_path)
    harness.handler.start()
    assert not harness.is_paused
    running = asyncio.create_task(harness.handler.run())
    await eventually(lambda: harness.events() == ["resumed"])
    assert PauseStore(tmp_path).load() is None
    running.cancel()


async def test_after_a_restart_a_drain_waits_for_those_who_may_still_come_back(tmp_path: Path) -> None:
    """What runs under the agent before this one is not there yet, and must not be taken for gone."""
    harness = ControlHarness(tmp_path, returning_until=clock.now_ns() + 10**12)
    assert harness.handler.work("default")
    assert str(harness.handler.work("default")) == "what ran before the agent's restart"
    assert not ControlHarness(tmp_path).handler.work("default")
