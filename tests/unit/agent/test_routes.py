"""Each route responds as the API documents."""

import json
from pathlib import Path
from typing import Any

import pytest

from leader.http_server.http import HttpRequest, headers_of
from tests.unit.api.fakes import FakeSource, respond, serving
from tests.unit.api.talking import get

LEADER_ROUTES = ("/leader", "/v1/elections/default/leader", "/v1/elections/reports/leader")


def ask(source: FakeSource, target: str, method: str = "GET") -> tuple[int, dict[str, str], dict[str, Any]]:
    """Send a request, and return the response's status, headers and JSON body."""
    response = respond(source, HttpRequest(method, target))
    return response.status, dict(response.headers), json.loads(response.body)


@pytest.mark.parametrize("target", LEADER_ROUTES)
@pytest.mark.parametrize("method", ["GET", "HEAD", "OPTIONS"])
def test_leader_route_returns_200_on_leader_for_get_head_and_options(target: str, method: str) -> None:
    """The body and headers give the remaining lease and the term."""
    status, headers, content = ask(FakeSource(), target, method)
    assert status == 200
    assert headers["Leader-Remaining-Ms"] == "8000"
    assert headers["Leader-Term"] == "4610"
    assert set(content) == {"election", "node", "leader", "term", "holder", "remaining_ms"}
    assert content["leader"] is True


@pytest.mark.parametrize("target", LEADER_ROUTES)
def test_leader_route_returns_503_with_holder_on_follower(target: str) -> None:
    """A load balancer removes the node, and a person can see which node leads."""
    status, headers, content = ask(FakeSource(leads=False), target)
    assert (status, headers["Leader-Remaining-Ms"]) == (503, "0")
    assert (content["leader"], content["holder"], content["remaining_ms"]) == (False, "web-2", 0)


@pytest.mark.parametrize(
    "target", ["/v1/elections/nope/leader", "/v1/elections/nope", "/v1/elections//leader"]
)
def test_unknown_election_gets_404_with_existing_elections(target: str) -> None:
    """They are in the body for people, and in a header for clients without a JSON parser."""
    status, headers, content = ask(FakeSource(), target)
    assert status == 404
    assert headers["Leader-Elections"] == "default, reports"
    assert content["elections"] == ["default", "reports"]


def test_short_leader_route_gets_404_without_default_election() -> None:
    """`/leader` means the election `default`, as the command does."""
    status, headers, _ = ask(FakeSource(names=["reports"]), "/leader")
    assert (status, headers["Leader-Elections"]) == (404, "reports")


def test_election_name_is_percent_decoded_and_query_is_ignored() -> None:
    """An encoded slash in a name is not a path separator."""
    source = FakeSource(names=["a/b c"])
    assert ask(source, "/v1/elections/a%2Fb%20c/leader?now=1")[0] == 200
    assert ask(source, "/v1/elections/a/b%20c/leader")[0] == 404


def test_absolute_form_request_target_is_accepted() -> None:
    """HTTP/1.1 requires this, and proxies use it."""
    assert ask(FakeSource(), "http://agent/livez")[0] == 200


def test_livez_and_readyz_return_503_when_failing() -> None:
    """`/readyz` also lists the reasons."""
    well, ill = FakeSource(), FakeSource(is_alive=False, reasons=["only 1 of 3 instances answers"])
    assert ask(well, "/livez") == (200, {}, {"alive": True})
    assert ask(ill, "/livez") == (503, {}, {"alive": False})
    assert ask(well, "/readyz") == (200, {}, {"ready": True, "reasons": []})
    assert ask(ill, "/readyz") == (503, {}, {"ready": False, "reasons": ["only 1 of 3 instances answers"]})


def test_election_route_returns_its_part_of_status() -> None:
    """`leader status` shows this data."""
    _, _, status = ask(FakeSource(), "/v1/status")
    assert (status["cluster"], status["lease_ms"]) == ("prod", 10_000)
    _, _, election = ask(FakeSource(), "/v1/elections/reports")
    assert election == status["elections"][1]
    assert election["role"] == "holder"


@pytest.mark.parametrize(
    "target", ["/nope", "/v1", "/v1/elections", "/leader/", "*", "", "//leader", "/v1/%ff"]
)
def test_unknown_path_gets_404_without_leadership_headers(target: str) -> None:
    """`is-leader` must not mistake it for a response about an election."""
    status, headers, content = ask(FakeSource(), target)
    assert (status, headers) == (404, {})
    assert "/v1/status" in content["error"]


@pytest.mark.parametrize("method", ["POST", "PUT", "DELETE", "CONNECT", "PATCH"])
def test_read_only_route_rejects_other_methods_with_405(method: str) -> None:
    """The response lists the allowed methods."""
    status, headers, _ = ask(FakeSource(), "/leader", method)
    assert (status, headers) == (405, {"Allow": "GET, HEAD, OPTIONS"})


async def test_node_name_cannot_inject_response_headers(path: Path) -> None:
    """A holder's name comes from a lease record, and may contain line breaks."""
    async with serving(path, FakeSource(node="näme\r\nLeader-Term: 9 ")):
        answer = await get(path, "/leader")
    assert answer.startswith(b"HTTP/1.1 200 OK\r\n")
    assert b"\r\nLeader-Node: n?me??Leader-Term: 9\r\n" in answer


@pytest.mark.parametrize(
    ("target", "status", "expected"),
    [
        ("/", 200, b'data-every="10"'),
        ("/?every=60", 200, b'data-every="60"'),
        ("/?search=&page=2", 200, b"<h2>Elections</h2>"),
        ("/?job=nope%ff", 404, b"knows no job"),
    ],
)
async def test_web_page_has_security_headers_and_is_not_cached(
    target: str, status: int, expected: bytes
) -> None:
    """An unknown job also gets a page, which keeps refreshing."""
    response = await respond(FakeSource(), HttpRequest("GET", target)).produce()
    assert response.status == status
    assert response.body.startswith(b"<!doctype html>")
    assert expected in response.body
    assert [name for name, _ in headers_of(response)] == [
        "Content-Type",
        "Content-Length",
        "Cache-Control",
        "Content-Security-Policy",
        "X-Content-Type-Options",
    ]


@pytest.mark.parametrize(
    "query",
    [
        "every=",
        "every=-1",
        "every=10;url=//x.example",
        "every=99999",
        pytest.param("every=" + "9" * 5000, id="5000 digits"),
        "page=0",
        "page=%C2%B2",
        "other=10",
    ],
)
def test_web_page_rejects_invalid_query_with_400(query: str) -> None:
    """The message names the parameter."""
    status, _, content = ask(FakeSource(), f"/?{query}")
    assert status == 400
    assert query.partition("=")[0] in content["error"]
