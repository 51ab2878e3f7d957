"""The routes of a real agent that has not started, and so contacts no Redis server."""

import asyncio
import json
import logging
from types import SimpleNamespace

import pytest

from leader.agent.agent import Agent
from leader.agent.routes import make_router
from leader.base.clock import wall_ms
from leader.http_server.http import HttpRequest
from leader.http_server.peers import PeerCredentials
from leader.http_server.permissions import ApiPermissions
from leader.http_server.router import Router
from leader.model.job_history import JobHistory, JobHistoryEntry
from tests.unit.api.fake_components import fake_router
from tests.unit.api.fakes import FakeSource

STRANGER = PeerCredentials(pid=7, uid=54321, gid=54321, groups=frozenset({54321}))


@pytest.fixture
def router(agent: Agent) -> Router:
    """Return the agent's router."""
    return make_router(agent, ApiPermissions(agent.config), start_reload=lambda: "")


async def test_fake_agent_has_same_routes_as_real_agent(router: Router) -> None:
    """Most route tests use the fake agent."""
    real, fake = (
        {(route.feature.name, route.pattern, route.methods) for route in each.routes}
        for each in (router, fake_router(FakeSource()))
    )
    assert real == fake


async def test_read_routes_respond_from_real_components(router: Router) -> None:
    """Without Redis servers, the node neither leads nor is ready. Deferred responses are not awaited."""
    patterns = [route.pattern for route in router.routes if "GET" in route.methods]
    statuses = {
        pattern: router.respond(HttpRequest("GET", pattern.format(election="default", job="report"))).status
        for pattern in patterns
    }
    failing = {pattern: status for pattern, status in statuses.items() if status != 200}
    assert failing == dict.fromkeys(("/leader", "/v1/elections/{election}/leader", "/readyz"), 503)


async def test_event_stream_is_notified_before_the_agents_components(agent: Agent, router: Router) -> None:
    """A client need not wait until the agent has recorded a new leadership."""
    calls = []
    agent.event_bus.subscribe(lambda _event: calls.append("component"))
    router.respond(HttpRequest("GET", "/v1/events")).subscribe(lambda _event: calls.append("stream"))
    agent.event_bus.publish("unbarred", "this node can become leader again")
    assert calls == ["stream", "component"]


async def test_route_uses_component_that_was_replaced_after_registration(
    agent: Agent, router: Router
) -> None:
    """A feature's component is looked up for each request."""
    agent.features.run_log.start(lambda _scope: SimpleNamespace(trends=lambda job: asyncio.sleep(0, [job])))
    agent.records.loaded.set()
    response = await router.respond(HttpRequest("GET", "/v1/job-trend/new")).produce()
    assert json.loads(response.body) == ["new"]


def add_job(agent: Agent, name: str) -> None:
    """Give the agent a job with one successful run, whose ID is `run`."""
    run = JobHistoryEntry("run", "done", "a", 1, wall_ms(), wall_ms(), duration_ms=500)
    agent.records.loaded.set()
    agent.job_service.history.update(JobHistory((name, "default"), (run,)))


async def test_job_page_shows_recorded_attempts(agent: Agent, router: Router) -> None:
    """They are stored apart from the job's history."""
    add_job(agent, "backup")
    agent.job_service.run_control.record_attempt(("backup", "default"), "run", 3)
    response = await router.respond(HttpRequest("GET", "/?job=backup")).produce()
    assert b'data-title="Attempts">3<' in response.body


async def test_page_warns_while_job_history_is_loading(router: Router) -> None:
    """Otherwise it would look like a cluster without jobs."""
    response = await router.respond(HttpRequest("GET", "/")).produce()
    assert b"this may be out of date" in response.body


async def test_every_post_route_denies_unidentified_client(router: Router) -> None:
    """A new route cannot forget the permission check."""
    for route in router.routes:
        if "POST" in route.methods:
            target = route.pattern.replace("+", "").format(election="default", job="report", node="b")
            assert router.respond(HttpRequest("POST", target)).status == 403, target


async def test_denied_command_is_logged_with_uid_and_pid(
    router: Router, caplog: pytest.LogCaptureFixture
) -> None:
    """The response tells the user how to get permission."""
    with caplog.at_level(logging.WARNING):
        response = router.respond(HttpRequest("POST", "/v1/pause", peer=STRANGER))
    assert response.status == 403
    assert b"usermod" in response.body
    (record,) = caplog.records
    assert record.getMessage().startswith("refused /v1/pause: user 54321 may not do this")
    assert record.fields == {"uid": 54321, "pid": 7}
