"""Responses to valid and invalid control requests."""

import json
from typing import Any

import pytest

from leader.base.snapshot import NodePauseView
from leader.election.rules.drains import DrainPhase
from leader.http_server.http import HttpRequest, HttpResponse
from leader.http_server.peers import PeerCredentials
from leader.node.operator_commands import HandoverResult, NodePauseResult
from leader.node.running_work import RunningJobsSummary
from leader.node.step_down import StepDownRequest
from tests.unit.api.fakes import FakeSource, respond

OPERATOR = PeerCredentials(pid=7, uid=0, gid=0, groups=frozenset({0}))
STEP_DOWN = "/v1/elections/default/step-down"


async def ask(
    source: FakeSource, target: str, body: object = None, method: str = "POST"
) -> tuple[int, dict[str, Any]]:
    """Send a request, and return the response's status and JSON body."""
    data = b"" if body is None else json.dumps(body).encode()
    response: HttpResponse = respond(source, HttpRequest(method, target, data, OPERATOR))
    if response.produce is not None:
        response = await response.produce()
    return response.status, json.loads(response.body)


async def test_step_down_passes_options_to_agent() -> None:
    """The defaults are the best-ranked successor, no drain and no force."""
    source = FakeSource()
    assert await ask(source, STEP_DOWN) == (
        200,
        {"election": "default", "node": "web-1", "term": 4610, "successor": "web-2"},
    )
    order = {"to": "web-3", "drain": True, "force": True, "timeout_ms": 1500}
    assert (await ask(source, STEP_DOWN, order))[1]["successor"] == "web-3"
    assert source.operator.orders[1] == StepDownRequest("default", "web-3", True, True, 1500)
    assert source.operator.orders[0].to is None


async def test_pause_and_resume_return_pause_state() -> None:
    """Pause returns the remaining time, and resume returns whether the node was paused."""
    source = FakeSource()
    status, pause = await ask(source, "/v1/pause", {"reason": "new disk", "for_ms": 60_000})
    assert (status, pause["reason"], pause["remaining_ms"], pause["warning"]) == (200, "new disk", 60_000, "")
    assert await ask(source, "/v1/resume") == (200, {"resumed": True})
    assert await ask(source, "/v1/resume", {}) == (200, {"resumed": False})


@pytest.mark.parametrize("target", [STEP_DOWN, "/v1/pause", "/v1/resume", "/v1/nodes/web-3/forget"])
async def test_refused_control_request_gets_409_with_reason(target: str) -> None:
    """A program can distinguish a refusal from its own mistake."""
    source = FakeSource()
    source.operator.refusal = "web-3 is alive"
    assert await ask(source, target, {}) == (409, {"error": "web-3 is alive"})
    assert not source.operator.orders


@pytest.mark.parametrize("target", [STEP_DOWN, "/v1/pause", "/v1/resume", "/v1/nodes/web-3/forget"])
async def test_unauthorized_control_request_gets_403_and_is_logged(target: str) -> None:
    """Nothing is changed. A GET request gets 405."""
    source = FakeSource(forbidden="not you: usermod -aG leader you")
    assert await ask(source, target, {}) == (403, {"error": "not you: usermod -aG leader you"})
    assert source.operator.denied == [target]
    assert not source.operator.orders
    assert (await ask(source, target, method="GET"))[0] == 405


@pytest.mark.parametrize(
    ("target", "body", "sentence"),
    [
        (STEP_DOWN, {"to": "a b"}, "to"),
        (STEP_DOWN, {"to": 7}, "to"),
        (STEP_DOWN, {"drain": "yes"}, "drain must be true or false"),
        (STEP_DOWN, {"timeout_ms": -1}, "timeout_ms must be a whole number"),
        (STEP_DOWN, [], "not a JSON object"),
        ("/v1/pause", {"reason": "two\nlines"}, "reason must be one line"),
        ("/v1/pause", {"reason": "x" * 201}, "reason must be one line of at most 200 characters"),
        ("/v1/pause", {"reason": "a\u202eb"}, "remove U+202E at position 2"),
        ("/v1/pause", {"for_ms": 0}, "for_ms must be more than 0"),
        ("/v1/pause", {"for_ms": 1.5}, "for_ms must be a whole number"),
        ("/v1/nodes/a%20b/forget", {}, "node"),
    ],
)
async def test_invalid_control_body_gets_400_with_rule(target: str, body: object, sentence: str) -> None:
    """Nothing is changed."""
    source = FakeSource()
    status, document = await ask(source, target, body)
    assert status == 400
    assert sentence in document["error"]
    assert not source.operator.orders


async def test_control_route_404_lists_existing_elections() -> None:
    """All other routes do the same."""
    source = FakeSource()
    status, document = await ask(source, "/v1/elections/reprots/step-down", {})
    assert (status, document["elections"]) == (404, ["default", "reports"])
    assert (await ask(source, "/v1/elections/reprots/work", method="GET"))[0] == 404


async def test_work_route_lists_running_jobs_and_drain_rejects_new_guards() -> None:
    """The list is prose, for an operator who waits for the drain."""
    source = FakeSource()
    path = "/v1/elections/default/work"
    assert await ask(source, path, method="GET") == (200, {"election": "default", "running": ""})
    source.operator.running = RunningJobsSummary("default", 2, ("archive", "report"))
    said = "2 commands or blocks under `leader run` without --stop-on-drain and job archive and job report"
    assert (await ask(source, path, method="GET"))[1]["running"] == said
    source.operator.drain_phase = DrainPhase.WAITING_FOR_JOBS
    assert (await ask(source, "/v1/elections/default/guard", method="GET"))[0] == 503


@pytest.mark.parametrize("warning", ["", "web-2 has no cron"])
async def test_step_down_response_has_a_warning_only_if_there_is_one(warning: str) -> None:
    """An empty successor is not left out."""
    source = FakeSource()

    async def step_down(*_: object) -> HandoverResult:
        return HandoverResult("default", "web-1", 1, "", warning)

    source.operator.step_down = step_down
    _, result = await ask(source, STEP_DOWN)
    assert (result["successor"], result.get("warning")) == ("", warning or None)


@pytest.mark.parametrize(
    ("options", "command", "keywords"),
    [
        ({}, "drain_and_pause", {"restarts_timeout": False}),
        ({"restart_timeout": True}, "drain_and_pause", {"restarts_timeout": True}),
        ({"before_exit": True}, "pause_before_exit", {}),
    ],
)
async def test_drain_and_pause_runs_the_requested_command(options, command, keywords) -> None:
    """Only that command exists here, so any other would fail the request."""
    source, calls = FakeSource(), []

    async def pause(_requests: object, reason: str, *_: object, **given: bool) -> NodePauseResult:
        calls.append(given)
        return NodePauseResult(NodePauseView(reason, "root", "", None), "")

    setattr(source.operator, command, pause)
    status, result = await ask(source, "/v1/drain-and-pause", {"reason": "reboot", **options})
    assert (status, result["reason"], calls) == (200, "reboot", [keywords])


async def test_forget_responds_once_the_node_is_forgotten() -> None:
    """The name is taken from the path."""
    source, forgotten = FakeSource(), []

    async def forget(node: str, _peer: PeerCredentials) -> None:
        forgotten.append(node)

    source.operator.forget = forget
    assert (await ask(source, "/v1/nodes/web-2/forget"), forgotten) == ((200, {"forgotten": True}), ["web-2"])
