"""Fit or not: how many checks in a row it takes, and what happens when they cannot be made."""

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator
from pathlib import Path

import psutil
import pytest

from leader.agent import fitness, subprocesses, vitals
from leader.agent.eligibility import EligibilityTracker
from leader.agent.event_bus import AgentEventBus
from leader.agent.fitness import DebouncedHealthState, HealthChecker
from leader.agent.vitals import ContainerLoadAverage
from leader.config.model import HealthCheckConfig
from leader.protocol.events import LeadershipEndCause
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
def test_so_many_checks_in_a_row_change_the_judgement(
    fit: bool | None,  # noqa: FBT001  a parameter of the test
    checks: str,
    then: bool,  # noqa: FBT001
) -> None:
    """Three bad ones make unfit, two good ones fit again, and the very first decides alone."""
    judgement = DebouncedHealthState(rise=2, fall=3, healthy=fit)
    for check in checks:
        judgement.record(passed=check == "+")
    assert judgement.healthy is then


def test_only_a_configuration_that_asks_for_something_can_make_unfit() -> None:
    """Counts and intervals alone ask for nothing."""
    assert not HealthCheckConfig(rise=5, fall=1).has_checks
    assert HealthCheckConfig(required_mounts=("/",)).has_checks
    assert HealthCheckConfig(max_load_per_cpu=8.0).has_checks


class Checked:
    """The checks of a node alone; `reason` is why it is unfit, or nothing."""

    def __init__(self, limits: HealthCheckConfig, *, leads: bool = False) -> None:
        self._contention = EligibilityTracker(lambda _told: None)
        self.changes = AgentEventBus("a")
        self.fitness = HealthChecker(limits, {}, self._contention, self.changes, resumes=leads)

    @property
    def reason(self) -> str:
        return self._contention.reasons.get(LeadershipEndCause.UNFIT, "")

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


async def test_a_disk_that_hangs_is_told_and_holds_up_neither_the_loop_nor_more_than_one_thread(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """As a dead NFS server does it: five checks wait for one reading; once it is back, they are good."""
    back, readings, read = threading.Event(), [], fitness.read_vitals

    def hang(paths: list[str], load: ContainerLoadAverage) -> vitals.ResourceUsageSample:
        readings.append(paths)
        back.wait()
        return read(paths, load)

    monkeypatch.setattr(fitness, "read_vitals", hang)
    limits = HealthCheckConfig(interval_ms=1, timeout_ms=20, fall=5, min_free_disk_percent={"/": 0.0})
    checked, threads = Checked(limits, leads=True), threading.active_count()
    async with checked.running():
        try:
            await eventually(lambda: "reading the vitals timed out" in checked.reason)
            assert len(readings) == 1
            assert threading.active_count() == threads + 1
        finally:
            back.set()
        await eventually(lambda: not checked.reason)
    assert [change["event"] for change in checked.changes.recent] == ["unfit", "fit"]


async def test_a_command_that_nothing_ends_is_told_and_holds_up_neither_the_checks_nor_the_agent(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """On a dead disk SIGKILL ends no process: none is started beside it, and the agent goes without it."""
    started = []

    async def hang(*words: object, **_: object) -> None:
        started.append(words)
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.Event().wait()

    monkeypatch.setattr(subprocesses, "run", hang)
    monkeypatch.setattr(subprocesses, "KILL_GRACE_S", 0.01)
    checked = Checked(HealthCheckConfig(command=("/fit",), interval_ms=1, timeout_ms=1, fall=5), leads=True)
    async with asyncio.timeout(WAIT_TIMEOUT_S), checked.running():
        await eventually(lambda: "/fit timed out, and cannot be killed" in checked.reason)
    assert len(started) == 1


@pytest.mark.parametrize(
    ("limits", "reason"),
    [
        (HealthCheckConfig(required_mounts=("/",)), "the vitals cannot be read: "),
        (HealthCheckConfig(max_memory_percent=100.0), "let the agent see /proc/meminfo"),
    ],
)
async def test_a_machine_that_hides_what_is_limited_makes_unfit(
    limits: HealthCheckConfig, reason: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """It does not end the agent."""
    monkeypatch.setattr(psutil, "PROCFS_PATH", str(tmp_path))
    checked = Checked(limits)
    async with checked.running():
        await eventually(lambda: reason in checked.reason)


async def test_a_machine_that_hides_what_is_not_limited_is_fit(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Only nothing can be shown of it."""
    monkeypatch.setattr(psutil, "PROCFS_PATH", str(tmp_path))
    checked = Checked(HealthCheckConfig(command=("/bin/true",)))
    async with checked.running():
        assert checked.reason
        await eventually(lambda: not checked.reason)
        assert checked.fitness.vitals is None
