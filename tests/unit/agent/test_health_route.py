"""`/health` has the result of `leader health`, and its waiting cannot block the TCP port."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace

import pytest

from leader.agent import health_route
from leader.agent.health_route import MAX_WAIT_NS, WAIT_INTERVAL_NS, HealthRoute
from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.base.steps import Steps
from leader.display.health import evaluate_health
from leader.http_server.http import HttpRequest, HttpResponse
from leader.http_server.router import Router
from leader.problems.verdict import Verdict
from tests.unit.display.examples import NO_MAJORITY, UNANIMOUS
from tests.unit.display.health_examples import ALL_HEALTHY, verdict_of

HEALTHY = verdict_of()
LEADERLESS = verdict_of(elections=(replace(UNANIMOUS, leader=""),))
UNFIT = verdict_of(replace(ALL_HEALTHY, unfit="the disk is full"))


@pytest.fixture(autouse=True)
def now_ns(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Provide a clock that only the route's waiting advances, by a second for each poll."""
    now, sleep = [0], asyncio.sleep

    async def advance(seconds: float) -> None:
        now[0] += SECOND_NS * (seconds == health_route.POLL_INTERVAL_S)
        await sleep(0)

    monkeypatch.setattr(clock, "now_ns", lambda: now[0])
    monkeypatch.setattr(asyncio, "sleep", advance)
    return now


def client_of(verdicts: Iterable[Verdict]) -> Callable[[], Awaitable[HttpResponse]]:
    """Return a function that requests the route of an agent with these verdicts. The last one stays."""
    remaining, router = list(verdicts), Router(())

    def read() -> Steps[Verdict]:
        yield
        return remaining.pop(0) if len(remaining) > 1 else remaining[0]

    HealthRoute(read).register(router.feature("status"))
    return lambda: router.respond(HttpRequest("GET", "/health")).produce()


@pytest.mark.parametrize(
    ("verdict", "status"), [(HEALTHY, 200), (UNFIT, 503), (verdict_of(NO_MAJORITY), 503)]
)
async def test_status_and_body_are_those_of_the_command(verdict: Verdict, status: int, now_ns) -> None:
    """A warning fails too. None of these is worth a wait."""
    response = await client_of([verdict])()
    assert (response.status, response.body.decode()) == (status, f"{evaluate_health(verdict)[1]}\n")
    assert (response.content_type, now_ns) == ("text/plain; charset=utf-8", [0])


@pytest.mark.parametrize(
    ("first", "then", "status"),
    [
        (LEADERLESS, HEALTHY, 200),
        (replace(UNFIT, is_pending=True), HEALTHY, 200),
        (replace(HEALTHY, is_pending=True), UNFIT, 503),
    ],
)
async def test_route_waits_for_a_leader_or_a_starting_agent(
    first: Verdict, then: Verdict, status: int
) -> None:
    """A starting agent may both invent and miss problems."""
    assert (await client_of([first, first, then])()).status == status


async def test_requests_share_one_wait_while_nobody_leads(now_ns: list[int]) -> None:
    """Otherwise each anonymous request would block the TCP queue for the whole wait."""
    request = client_of([LEADERLESS])
    assert [(await request()).status for _ in range(10)] == [503] * 10
    assert now_ns == [MAX_WAIT_NS]
    now_ns[0] = WAIT_INTERVAL_NS
    await request()
    assert now_ns == [WAIT_INTERVAL_NS + MAX_WAIT_NS]
