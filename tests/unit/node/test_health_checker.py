"""Health checks: the rise and fall thresholds, and checks that hang or cannot be run."""

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator
from pathlib import Path

import psutil
import pytest

from leader.base import subprocesses
from leader.base.event_bus import AgentEventBus
from leader.config.model import HealthCheckConfig
from leader.election.eligibility import EligibilityTracker
from leader.election.rules.events import LeadershipEndCause
from leader.node import health_checker as fitness
from leader.node import vitals
from leader.node.health_checker import DebouncedHealthState, HealthChecker
from leader.node.vitals import ContainerLoadAverage
from tests.support.polling import WAIT_TIMEOUT_S, eventually


@pytest.mark.parametrize(
    ("fit", "checks", "then"),
    [
        (None, "+", True),
        (None, "-", False),
        (True, "--", True),
        (True, "---", False),
        (True, "--+--", True),
        (False, "+", False),
        (False, "++", True),
        (False, "+-+", False),
        (False, "++--", True),
        (False, "++---", False),
    ],
)
def test_health_state_changes_after_enough_consecutive_results(
    fit: bool | None,  # noqa: FBT001  a parameter of the test
    checks: str,
    then: bool,  # noqa: FBT001
) -> None:
    """Three failures make a node unfit and two passes make it fit. The first result decides alone."""
    state = DebouncedHealthState(rise=2, fall=3, healthy=fit)
    for check in checks:
        state.record(passed=check == "+")
    assert state.healthy is then


def test_health_config_has_checks_only_with_a_limit_or_requirement() -> None:
    """Thresholds and intervals alone define no check."""
    assert not HealthCheckConfig(rise=5, fall=1).has_checks
    assert HealthCheckConfig(required_mounts=("/",)).has_checks
    assert HealthCheckConfig(max_load_per_cpu=8.0).has_checks


class HealthCheckHarness:
    """A standalone health checker. `reason` says why the node is unfit, and is empty if it is fit."""

    def __init__(self, limits: HealthCheckConfig, *, leads: bool = False) -> None:
        self._eligibility = EligibilityTracker(lambda _event: None)
        self.changes = AgentEventBus("a")
        self.fitness = HealthChecker(limits, {}, self._eligibility, self.changes, resumes=leads)

    @property
    def reason(self) -> str:
        return self._eligibility.reasons.get(LeadershipEndCause.UNFIT, "")

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        self.fitness.start()
        task = asyncio.create_task(self.fitness.run())
        try:
            yield
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task


async def test_hung_disk_makes_node_unfit_and_blocks_only_one_thread(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """As with a dead NFS server, five checks wait for one read. They pass once the disk responds."""
    disk_recovered, readings, read = threading.Event(), [], fitness.read_vitals

    def hang(paths: list[str], load: ContainerLoadAverage) -> vitals.ResourceUsageSample:
        readings.append(paths)
        disk_recovered.wait()
        return read(paths, load)

    monkeypatch.setattr(fitness, "read_vitals", hang)
    limits = HealthCheckConfig(interval_ms=1, timeout_ms=20, fall=5, min_free_disk_percent={"/": 0.0})
    harness, threads = HealthCheckHarness(limits, leads=True), set(threading.enumerate())
    async with harness.running():
        try:
            await eventually(lambda: "reading the vitals timed out" in harness.reason)
            await eventually(lambda: bool(readings))
            assert len(readings) == 1
            # Threads of earlier tests may exit meanwhile, so only new ones count.
            assert len(set(threading.enumerate()) - threads) == 1
            # A loaded machine can need more than 20 ms to read a healthy disk.
            monkeypatch.setattr(harness.fitness, "_timeout_s", WAIT_TIMEOUT_S)
        finally:
            disk_recovered.set()
        await eventually(lambda: not harness.reason)
    assert [change["event"] for change in harness.changes.recent] == ["unfit", "fit"]


async def test_unkillable_check_command_is_reported_and_blocks_neither_checks_nor_exit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """SIGKILL cannot end a process on a dead disk. No second one is started, and the agent exits anyway."""
    started = []

    async def hang(*words: object, **_: object) -> None:
        started.append(words)
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.Event().wait()

    monkeypatch.setattr(subprocesses, "run", hang)
    monkeypatch.setattr(subprocesses, "KILL_GRACE_S", 0.01)
    harness = HealthCheckHarness(
        HealthCheckConfig(command=("/fit",), interval_ms=1, timeout_ms=1, fall=5), leads=True
    )
    async with asyncio.timeout(WAIT_TIMEOUT_S), harness.running():
        await eventually(lambda: "/fit timed out, and cannot be killed" in harness.reason)
    assert len(started) == 1


@pytest.mark.parametrize(
    ("limits", "reason"),
    [
        (HealthCheckConfig(required_mounts=("/",)), "the vitals cannot be read: "),
        (HealthCheckConfig(max_memory_percent=100.0), "let the agent see /proc/meminfo"),
    ],
)
async def test_unreadable_proc_makes_node_unfit_if_a_check_needs_it(
    limits: HealthCheckConfig, reason: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The agent keeps running."""
    monkeypatch.setattr(psutil, "PROCFS_PATH", str(tmp_path))
    harness = HealthCheckHarness(limits)
    async with harness.running():
        await eventually(lambda: reason in harness.reason)


async def test_unreadable_proc_leaves_node_fit_if_no_check_needs_it(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The only effect is that no resource usage is shown."""
    monkeypatch.setattr(psutil, "PROCFS_PATH", str(tmp_path))
    harness = HealthCheckHarness(HealthCheckConfig(command=("/bin/true",)))
    async with harness.running():
        assert harness.reason
        await eventually(lambda: not harness.reason)
        assert harness.fitness.vitals is None
