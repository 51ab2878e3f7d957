"""The routes of the run log: permissions, parameters and statuses."""

import json
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.http_server.http import HttpRequest, error_response
from leader.http_server.router import Router
from leader.jobs.run_log.database import LogBusyError, LogUnavailableError
from leader.jobs.run_log.output_log import OutputRequest
from leader.jobs.run_log.output_table import OutputChunk, OutputKey
from leader.jobs.run_log.routes import RunLogRoutes
from leader.jobs.run_log.run_table import RunQuery
from leader.model.output_deletions import OutputDeletionResult
from leader.model.run_log import MAX_LISTED_RUNS, OutputPage, RunListing

pytestmark = pytest.mark.usefixtures("virtual_clock")
READ, STORE, DELETE = "/v1/runs/pay/output", "/v1/jobs/pay/output", "/v1/runs/pay/delete-output"
RUN = {"id": "run1", "nonce": "run1", "node": "b"}


class Api:
    """The routes, their permissions and their service, which records its calls and replies with `result`.

    The job `pay` is in a crontab, and `old` is only in the log. Both have run only in the election `web`.
    """

    def __init__(self):
        self.calls, self.result, self._router = [], None, Router(())
        self.outputs = self.deleter = self
        RunLogRoutes(lambda: self, self._find_job, self).register(self._router.feature("run log"))

    async def request(self, target, body=None, user="root"):
        """Return the status and the content of the response. With a body, the request is a POST."""
        peer = user and SimpleNamespace(user=user, uid=0)
        method, data = ("GET", b"") if body is None else ("POST", json.dumps(body).encode())
        response = self._router.respond(HttpRequest(method, target, data, peer))
        response = await response.produce() if response.produce else response
        return response.status, json.loads(response.body)

    def control_denial_reason(self, peer):
        return "" if peer and peer.user == "root" else "use sudo"

    def claim_denial_reason(self, peer):
        return "" if peer and peer.user in ("root", "app") else "not a job user"

    def deny(self, _request, reason):
        return error_response(403, reason)

    async def _find_job(self, _request, name):
        return "pay" if name in ("pay", "short") else error_response(404, "no such job")

    async def has_job(self, job):
        return job != "typo"

    async def has_run(self, job, election):
        return job != "typo" and election in ("", "web")

    async def _reply(self, *arguments):
        self.calls.append(arguments)
        if isinstance(self.result, Exception):
            raise self.result
        return self.result

    list_runs = read_output = store = delete = _reply


@pytest.fixture
async def api():
    """Provide the routes."""
    return Api()


@pytest.mark.parametrize(
    ("target", "query"),
    [
        ("", RunQuery()),
        ("/old", RunQuery("old")),
        ("/short?election=web&id=abcd", RunQuery("pay", "web", "abcd")),
        ("?since_ms=1&until_ms=2&failed=1", RunQuery(since_ms=1, until_ms=2, only_failures=True)),
        ("?limit=0&cursor=5,a:b,id", RunQuery(before=(5, "a:b", "id"), limit=MAX_LISTED_RUNS)),
    ],
)
async def test_listing_passes_its_filters_to_the_log(api, target, query):
    """A short name is resolved, and a job may be known only to the log."""
    api.result = RunListing("a", 1)
    status, content = await api.request(f"/v1/runs{target}")
    assert (status, content["node"], api.calls) == (200, "a", [(query,)])


@pytest.mark.parametrize(
    ("target", "body", "user", "status", "error"),
    [
        ("/v1/runs/typo", None, "root", 404, "no such job"),
        ("/v1/runs/ann:3", None, "root", 404, "no such job"),
        ("/v1/runs/a*", None, "root", 400, "job 'a*' cannot be a name"),
        ("/v1/runs?election=*", None, "root", 400, "election '*' cannot be a name"),
        ("/v1/runs?id=*", None, "root", 400, "run '*' cannot be a name"),
        ("/v1/runs?job", None, "root", 400, "there is no parameter 'job'"),
        ("/v1/runs?failed=2", None, "root", 400, "failed must be a whole number from 0 to 1"),
        (READ, RUN, "guest", 403, "output is for the job's user and the administrators; not a job user"),
        (READ, RUN | {"attempt": 0}, "app", 400, "attempts are counted from 1"),
        (STORE, RUN, None, 403, "output is for the job's user"),
        (DELETE, {}, "app", 403, "use sudo"),
        (DELETE, {"election": "db"}, "root", 404, "no run of pay is known in election db"),
        ("/v1/runs/typo/delete-output", {}, "root", 404, "no such job"),
    ],
)
async def test_invalid_or_forbidden_request_does_not_reach_the_log(api, target, body, user, status, error):
    """After a mistyped deletion, its user would think the output gone."""
    actual_status, content = await api.request(target, body, user)
    assert (actual_status, content["error"][: len(error)], api.calls) == (status, error, [])


@pytest.mark.parametrize(("job", "body"), [("pay", {}), ("old", {"election": "web"})])
async def test_administrator_deletes_the_output_of_one_election_or_all(api, job, body):
    """A removed job may still have output."""
    api.result = OutputDeletionResult(job, ("a",), ())
    status, content = await api.request(f"/v1/runs/{job}/delete-output", body)
    assert (status, content["erased_nodes"], api.calls[0][:2]) == (
        200,
        ["a"],
        (job, body.get("election", "")),
    )


@pytest.mark.parametrize(("user", "reader"), [("root", None), ("app", "app")])
async def test_read_names_its_user_unless_that_is_an_administrator(api, user, reader):
    """The run's node compares that name with the owner."""
    api.result = OutputPage("complete", data="YWJj")
    status, content = await api.request(READ, RUN | {"attempt": 2, "position": 3}, user)
    request = OutputRequest("pay:default", "run1", clock.wall_ms(), 2, 3, reader)
    assert (status, content["data"], api.calls) == (200, "YWJj", [("b", request)])


@pytest.mark.parametrize(
    ("target", "result", "status", "content"),
    [
        (READ, OutputPage("denied", reason="it ran as db"), 403, {"error": "it ran as db, so use sudo"}),
        (READ, LogUnavailableError("broken"), 503, {"error": "broken"}),
        (STORE, False, 403, {"error": "this run's output is not stored, or app has not claimed the run"}),
        (STORE, LogBusyError("busy"), 503, {"error": "busy"}),
        (STORE, LogUnavailableError("broken"), 409, {"error": "broken"}),
    ],
)
async def test_refusal_of_the_log_selects_the_status(api, target, result, status, content):
    """A guard retries an upload after 503, but not after 409."""
    api.result = result
    assert await api.request(target, RUN, "app") == (status, content)


async def test_upload_stores_its_chunk_for_the_calling_user(api):
    """The body cannot name another user."""
    api.result = True
    body = RUN | {"election": "web", "position": 3, "data": "YWJj", "end": "run", "user": "root"}
    assert await api.request(STORE, body, "app") == (200, {"stored": True})
    assert api.calls == [(OutputKey("pay:web", "run1"), "app", OutputChunk(1, 3, b"abc", "run"))]
