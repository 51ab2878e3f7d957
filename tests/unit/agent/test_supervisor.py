"""Containment, restart and probation of a supervised feature."""

import asyncio
from collections.abc import AsyncIterator, Callable

import pytest

from leader.agent import supervisor
from leader.agent.agent import Agent
from leader.agent.supervisor import FeatureScope, SupervisedFeature, restart_delay_s
from leader.election.rules.events import TimerFired
from leader.http_server.http import HttpRequest, HttpResponse, deferred
from leader.http_server.router import Router
from leader.model.cron_readiness import CronReadinessReport
from tests.support.polling import WAIT_TIMEOUT_S, eventually, throughout

PROBATION_S = 0.05


class ExampleFeature:
    """A feature with a task, a listener, a timer and two routes. The parts named in `faults` raise."""

    def __init__(self) -> None:
        self.faults: set[str] = set()
        self.starts = self.running_tasks = 0
        self.listeners: list[Callable[[], None]] = []
        self.feature = SupervisedFeature[str]("example")
        self.router = Router(())
        routes = self.router.feature("example", self.feature.route_context)
        routes.get("/now", lambda _request: self._check("route") or HttpResponse(200))
        routes.get("/later", lambda _request: deferred(self._produce))
        self.feature.probe = routes.probe
        self.feature.start(self._start)

    def _check(self, part: str) -> None:
        if part in self.faults:
            raise RuntimeError(part)

    def _start(self, scope: FeatureScope) -> str:
        self.starts += 1
        scope.listen(self.listeners, lambda: self._check("listener"))
        self._check("start")
        self.timer = scope.timer(lambda: self._check("timer"))
        scope.add_task(self._work)
        return "component"

    async def _work(self) -> None:
        self.running_tasks += 1
        try:
            while True:
                self._check("task")
                await asyncio.sleep(0)
        finally:
            self.running_tasks -= 1

    async def _produce(self) -> HttpResponse:
        self._check("deferred route")
        return HttpResponse(200)

    async def use(self) -> list[int]:
        """Use each part once, and return the routes' statuses."""
        for listener in self.listeners:
            listener()
        self.feature.call(lambda _component: self._check("call"), None)
        self.timer.schedule(0)
        responses = [self.router.respond(HttpRequest("GET", path)) for path in ("/now", "/later")]
        return [(await each.produce() if each.produce else each).status for each in responses]


@pytest.fixture
async def example(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[ExampleFeature]:
    """Run the example feature with short delays."""
    monkeypatch.setattr(supervisor, "MIN_RESTART_DELAY_S", 0.001)
    monkeypatch.setattr(supervisor, "MAX_RESTART_DELAY_S", 0.01)
    monkeypatch.setattr(supervisor, "MIN_PROBATION_S", PROBATION_S)
    example = ExampleFeature()
    task = asyncio.create_task(example.feature.run())
    yield example
    assert not task.done()
    task.cancel()


def test_restart_delay_doubles_up_to_max() -> None:
    """A feature may fail for months."""
    assert [restart_delay_s(n) for n in (1, 2, 3, 5, 6, 10**6)] == [1, 2, 4, 16, 30, 30]


@pytest.mark.parametrize("part", ["task", "listener", "timer", "call", "route", "deferred route"])
async def test_feature_is_down_until_fault_is_gone(
    example: ExampleFeature, part: str, caplog: pytest.LogCaptureFixture
) -> None:
    """Nothing uses the faulty part for several probations. The restarts leave no listener or task behind."""
    example.faults.add(part)
    await example.use()
    await eventually(lambda: example.starts > 1)
    await throughout(lambda: not example.feature.is_up, 4 * PROBATION_S)
    example.faults.clear()
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        while not example.feature.is_up:
            await example.use()
            await asyncio.sleep(PROBATION_S / 5)
    assert (len(example.listeners), example.running_tasks) == (1, 1)
    assert [bool(record.exc_info) for record in caplog.records if record.levelname == "ERROR"] == [True]


async def test_failing_start_leaves_no_listener_and_routes_respond_503(example: ExampleFeature) -> None:
    """The start function registers its listener before it fails."""
    example.faults |= {"start", "route"}
    assert await example.use() == [503, 503]
    await eventually(lambda: example.starts > 3)
    assert (example.listeners, example.running_tasks) == ([], 0)
    assert example.feature.call(str.upper, "default") == "default"


async def test_requests_to_failing_route_cause_one_restart_and_one_log_line(
    example: ExampleFeature, caplog: pytest.LogCaptureFixture
) -> None:
    """Any local user can send requests."""
    example.faults.add("route")
    for _ in range(100):
        await example.use()
    example.faults.clear()
    await eventually(lambda: example.feature.is_up)
    assert example.starts == 2
    assert len([record for record in caplog.records if record.levelname == "ERROR"]) == 1


async def test_feature_recovers_if_failed_callback_is_never_called_again(
    example: ExampleFeature, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The probation has a max duration."""
    monkeypatch.setattr(supervisor, "MAX_PROBATION_S", 2 * PROBATION_S)
    example.faults.add("listener")
    await example.use()
    assert not example.feature.is_up
    await eventually(lambda: example.feature.is_up)


async def test_failed_inventory_makes_cron_state_unknown(agent: Agent) -> None:
    """Cron failover stops too, so the node no longer ranks last."""
    features, elector = agent.features, agent.driver.electors["default"]
    features.cron_failover.require().policies["default"].memory.ranks_last_until = 100
    assert features.cron_report(elector, 0).ranks_last
    features.inventory.call(lambda _parts: 1 // 0, None)
    assert features.failed() == ["inventory", "cron_failover"]
    assert features.cron_report(elector, 0) == CronReadinessReport()
    assert [node.is_known for node in features.inventories().values()] == [False]
    assert not features.must_wait("default")


async def test_election_error_during_feature_call_fails_core_task(
    agent: Agent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The supervisor catches the exception, but must not hide a failure of the election."""
    with monkeypatch.context() as patch:
        patch.setattr(agent.driver.member, "handle", lambda *_: 1 // 0)
        agent.features.cron_failover.call(lambda _cron: agent.driver.feed("default", TimerFired()), None)
    with pytest.raises(ZeroDivisionError):
        await asyncio.wait_for(agent.driver.run_timers(), WAIT_TIMEOUT_S)
