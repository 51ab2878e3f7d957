"""The route at which a waiting guard asks for its turn."""

import json
from types import SimpleNamespace

import pytest

from leader.http_server.http import HttpRequest
from leader.http_server.router import Router
from leader.jobs.waiting.routes import register_turn_route
from leader.jobs.waiting.rules import Obstacle


@pytest.mark.parametrize(
    ("obstacle", "status", "content", "headers"),
    [
        (None, 200, {"start": True}, {}),
        (Obstacle("busy"), 409, {"error": "busy"}, {"Leader-Error": "busy", "Leader-Waiting": "true"}),
        (Obstacle("no", "cause"), 409, {"error": "no"}, {"Leader-Error": "no", "Leader-Stop-Cause": "cause"}),
    ],
    ids=["start", "wait", "give up"],
)
async def test_turn_response_has_the_decision_in_its_headers(obstacle, status, content, headers):
    """A guard parses no JSON."""
    router, requests = Router(()), []

    async def decide(request):
        requests.append((request.run.node, request.key, request.number, request.enclosing_runs))
        return obstacle

    permissions = SimpleNamespace(claim_denial_reason=lambda _peer: "")
    register_turn_route(router.feature("jobs"), "a", decide, permissions)
    body = json.dumps({"nonce": "run", "number": 3, "enclosing_runs": "outer,inner"}).encode()
    deferred = router.respond(HttpRequest("POST", "/v1/jobs/dump/turn", body))
    response = await deferred.produce()
    assert (response.status, json.loads(response.body), dict(response.headers)) == (status, content, headers)
    assert (deferred.is_for_job, requests) == (True, [("a", ("dump", "default"), 3, ["outer", "inner"])])
