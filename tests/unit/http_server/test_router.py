"""The router matches paths and methods, and calls a feature's handlers in its context."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from leader.http_server.http import HttpRequest, HttpResponse, deferred, json_response
from leader.http_server.router import Router
from leader.http_server.server import skips_queue
from tests.unit.api.fake_components import fake_router
from tests.unit.api.fakes import FakeSource


def echo(_request: HttpRequest, **parameters: str) -> HttpResponse:
    """Respond with the path's parameters."""
    return json_response(200, parameters)


@pytest.mark.parametrize(
    ("method", "target", "status", "content"),
    [
        ("GET", "/items/a%2Fb?x=1", 200, {"item": "a/b"}),
        ("GET", "/items/", 200, {"item": ""}),
        ("POST", "/items/a/delete", 200, {"item": "a"}),
        ("POST", "/items//delete", 404, {"error": "there is no /items//delete: see /items, /help"}),
        ("POST", "/items/a", 405, {"error": "/items/a is read-only: use GET"}),
        ("GET", "/items/a/delete", 405, {"error": "/items/a/delete changes state: use POST"}),
    ],
)
def test_router_matches_pattern_and_method(method: str, target: str, status: int, content: object) -> None:
    """Parameters are decoded, and only `{name+}` must not be empty."""
    router = Router(("/items", "/help"))
    routes = router.feature("items")
    routes.get("/items/{item}", echo)
    routes.post("/items/{item+}/delete", echo)
    response = router.respond(HttpRequest(method, target))
    assert (response.status, json.loads(response.body)) == (status, content)


async def test_feature_context_sees_exceptions_of_only_its_own_handlers() -> None:
    """This covers immediate handlers, deferred responses and subscriptions."""
    errors: list[Exception] = []

    @contextmanager
    def record_errors() -> Iterator[None]:
        try:
            yield
        except ZeroDivisionError as error:
            errors.append(error)
            raise

    def fail(_argument: object) -> HttpResponse:
        raise ZeroDivisionError

    async def fail_later() -> HttpResponse:
        raise ZeroDivisionError

    router = Router(())
    routes = router.feature("observed", record_errors)
    routes.get("/now", fail)
    routes.get("/later", lambda _request: deferred(fail_later))
    routes.get("/stream", lambda _request: HttpResponse(200, subscribe=fail))
    router.feature("other").get("/other", fail)
    for target in ("/now", "/other"):
        with pytest.raises(ZeroDivisionError):
            router.respond(HttpRequest("GET", target))
    with pytest.raises(ZeroDivisionError):
        await router.respond(HttpRequest("GET", "/later")).produce()
    with pytest.raises(ZeroDivisionError):
        router.respond(HttpRequest("GET", "/stream")).subscribe(print)
    assert len(errors) == 3


@pytest.mark.parametrize(
    ("method", "target", "skips"),
    [
        ("GET", "/leader", True),
        ("GET", "/v1/elections/default/leader", True),
        ("GET", "/livez", True),
        ("GET", "/readyz", True),
        ("GET", "/health", False),
        ("GET", "/v1/events", True),
        ("HEAD", "/v1/events", False),
        ("GET", "/v1/jobs/leader", False),
        ("GET", "/v1/job-status/livez", False),
        ("GET", "/v1/elections/leader", False),
    ],
)
def test_only_probes_and_streams_skip_the_tcp_queue(method: str, target: str, *, skips: bool) -> None:
    """A job or an election may have the name of a probe."""
    route, _ = fake_router(FakeSource()).find(target)
    assert skips_queue(HttpRequest(method, target), route) is skips
