"""A pause is both saved and in effect, or neither, despite concurrent or cancelled requests."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.agent.features import AgentFeatures
from leader.base import clock
from leader.base.event_bus import AgentEventBus
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.claims.coordinator import JobCoordinator
from leader.claims.runs import CLAIM_TABLE_LIMIT
from leader.config.load import load
from leader.election.driver import ElectionDriver
from leader.election.eligibility import EligibilityTracker
from leader.election.lease_files import LeaseFileWriter
from leader.election.rules.calls import QuorumCompatibilityKey
from leader.election.rules.events import EligibilityChanged, LeadershipEndCause
from leader.election.rules.quorum import JointQuorum
from leader.election.rules.resume import LeaseResumeScope
from leader.election.shutdown import HandoverBlockingJobs, ShutdownSignal
from leader.election.store import ResumableLeaseStore, TermStore, directory_id
from leader.errors import Refused
from leader.membership.registry import NodeRegistry
from leader.node.hooks import LeadershipHookRunner
from leader.node.operator_commands import OperatorCommandHandler
from leader.node.pause import NodePause, PauseStore
from leader.server.peers import PeerCredentials
from tests.support.fake_job_history import NO_SAVED_STARTS, history_in_memory
from tests.support.node import Settings
from tests.support.polling import eventually

OPERATOR = PeerCredentials(pid=7, uid=0, gid=0, groups=frozenset({0}))


class UnremovablePauseStore(PauseStore):
    """A store that saves a pause but cannot remove it."""

    def remove(self) -> None:
        raise OSError(30, "Read-only file system")


class ControlHarness:
    """The command handler of an agent without elections, and its events."""

    def __init__(self, directory: Path, store: PauseStore | None = None, reconnect_deadline: int = 0) -> None:
        self.eligibility_changes: list[EligibilityChanged] = []
        self.changes = AgentEventBus("a")
        self.eligibility = EligibilityTracker(self.eligibility_changes.append)
        scope = LeaseResumeScope(
            "boot", "machine", directory_id(directory), "c", "a", QuorumCompatibilityKey(1, "f", 2000)
        )
        guards = HandoverBlockingJobs(reconnect_deadline=reconnect_deadline)
        driver = ElectionDriver(
            {},
            (
                TermStore(directory, "c"),
                ResumableLeaseStore(directory, scope),
                LeaseFileWriter(directory / "s", "a", 1),
            ),
            (guards, LeadershipHookRunner({}, {})),
            self.changes,
        )
        jobs = JobCoordinator(
            node="a",
            workers={},
            voters=JointQuorum(()),
            lease_ms=2000,
            history=history_in_memory(),
            cluster=SimpleNamespace(holder=lambda _election: None),
            table_limit=lambda: CLAIM_TABLE_LIMIT,
            saved_starts=NO_SAVED_STARTS,
            hold_miss=lambda _report: False,
            guards=guards,
            event_bus=self.changes,
            heartbeats=RedisHeartbeatSchedule(0, 1),
        )
        (directory / "leader.toml").write_text(Settings(["redis://127.0.0.1:1"]).text("a"))
        config = replace(load(str(directory / "leader.toml"), {}), elections={})
        self.handler = OperatorCommandHandler(
            store or PauseStore(directory),
            node="a",
            driver=driver,
            eligibility=self.eligibility,
            jobs=jobs,
            registry=NodeRegistry(),
            event_bus=self.changes,
            forget=self.forget,
            lease_ns=2_000_000_000,
            announce=self.announce,
            cron_failover=AgentFeatures(config, NodeRegistry()),
            shutdown_signal=ShutdownSignal(),
            voters=JointQuorum(()),
        )

    async def announce(self, _successors: Mapping[str, str]) -> None:
        """Do nothing, as there is no successor."""

    async def forget(self, _node: str, _age_ms: int) -> dict[str, str]:
        """Return no results, as there is no Redis server."""
        return {}

    @property
    def is_paused(self) -> bool:
        """Return whether the elections are currently blocked by a pause."""
        return LeadershipEndCause.PAUSED in self.eligibility.reasons

    def events(self) -> list[object]:
        """Return the names of the published events."""
        return [change["event"] for change in self.changes.recent]


async def test_concurrent_pause_and_resume_keep_file_and_memory_consistent(tmp_path: Path) -> None:
    """The two requests are serialized, in either order."""
    for _ in range(100):
        harness = ControlHarness(tmp_path)
        await harness.handler.pause("old", None, OPERATOR)
        await asyncio.gather(harness.handler.resume(OPERATOR), harness.handler.pause("new", None, OPERATOR))
        assert (PauseStore(tmp_path).load() is not None) is harness.is_paused
        assert (harness.handler.current_pause is not None) is harness.is_paused
        PauseStore(tmp_path).remove()


async def test_pause_takes_effect_even_if_its_request_is_cancelled(tmp_path: Path) -> None:
    """Otherwise the pause would stay on disk and take effect at the next restart."""
    harness = ControlHarness(tmp_path)
    request = asyncio.create_task(harness.handler.pause("new disk", None, OPERATOR))
    await asyncio.sleep(0)
    request.cancel()
    with pytest.raises(asyncio.CancelledError):
        await request
    await eventually(lambda: harness.is_paused)
    assert PauseStore(tmp_path).load() is not None


async def test_timed_pause_expires_even_if_its_file_cannot_be_removed(tmp_path: Path) -> None:
    """The agent keeps running and logs that the file still exists."""
    harness = ControlHarness(tmp_path, UnremovablePauseStore(tmp_path))
    await harness.handler.pause("", 20, OPERATOR)
    running = asyncio.create_task(harness.handler.run())
    await eventually(lambda: not harness.is_paused)
    assert not running.done()
    running.cancel()


async def test_resume_is_refused_if_pause_file_cannot_be_removed(tmp_path: Path) -> None:
    """The operator gets an error, because a restart would pause the node again."""
    harness = ControlHarness(tmp_path, UnremovablePauseStore(tmp_path))
    await harness.handler.pause("", None, OPERATOR)
    with pytest.raises(
        Refused,
        match=r"^the pause cannot be ended \(Read-only file system\): make the state directory writable",
    ):
        await harness.handler.resume(OPERATOR)
    assert harness.is_paused


async def test_pause_that_expired_while_agent_was_down_is_reported_and_removed(tmp_path: Path) -> None:
    """Otherwise setting the clock back would reactivate the pause."""
    now_ms = clock.wall_ms()
    PauseStore(tmp_path).save(NodePause("", "uid 0, pid 7", now_ms - 100, now_ms - 10))
    harness = ControlHarness(tmp_path)
    harness.handler.start()
    assert not harness.is_paused
    running = asyncio.create_task(harness.handler.run())
    await eventually(lambda: harness.events() == ["resumed"])
    assert PauseStore(tmp_path).load() is None
    running.cancel()


async def test_drain_after_restart_waits_for_jobs_that_may_reconnect(tmp_path: Path) -> None:
    """Jobs of the previous agent have not reconnected yet, and must not be treated as finished."""
    harness = ControlHarness(tmp_path, reconnect_deadline=clock.now_ns() + 10**12)
    assert harness.handler.work("default")
    assert str(harness.handler.work("default")) == "what ran before the agent's restart"
    assert not ControlHarness(tmp_path).handler.work("default")
