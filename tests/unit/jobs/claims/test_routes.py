"""The claim routes: their parameters, responses and authorization."""

import asyncio
import json
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from leader.http_server.limits import HttpServerLimits
from leader.jobs.claims.tick_claim import JobClaimDecision
from leader.model.runs import RunState
from tests.support.polling import eventually
from tests.unit.api.fakes import serving
from tests.unit.api.talking import json_exchange, json_request

NONCE = "f" * 32


@pytest.fixture
async def source(path):
    """Serve a fake agent that decides claims immediately."""
    async with serving(path) as made:
        made.decides.set()
        yield made


async def test_granted_claim_returns_term_tick_node_and_cluster(source, path):
    """Omitted parameters get their defaults."""
    status, said = await json_request(
        path,
        "/v1/jobs/report/claim",
        {"nonce": NONCE, "tick_ms": 1_790_000_000_999, "called_at_ns": now_ns() - 250_000_000},
    )
    assert status == 200
    assert said["claim"] == "yours"
    assert (said["term"], said["tick"]) == (4610, "2026-09-21T14:13:20Z")
    assert (said["node"], said["cluster"]) == ("web-1", "prod")
    (request,) = source.wishes
    assert (request.job, request.nonce, request.gap_ms, request.wait_ms) == ("report", NONCE, 45_000, 30_000)
    assert 250_000_000 <= now_ns() - request.called_at < 30_000_000_000
    assert (request.overlaps, request.reruns_interrupted, request.election) == (True, False, "default")
    assert request.has_catch_up  # unless the caller denies it, the call may be cron's


async def test_late_claim_needs_a_late_nonce_and_gets_the_checked_term(source, path):
    """The caller can neither shorten the gap, ask for a rerun, nor bypass the check on another route."""
    late = {"nonce": f"leader.late-60-{NONCE}", "gap_ms": 1, "rerun_interrupted": True}
    requests = ("late", late), ("late", {"nonce": NONCE}), ("late", {}), ("claim", late)
    statuses = [(await json_request(path, f"/v1/jobs/report/{to}", body))[0] for to, body in requests]
    assert statuses == [200, 400, 400, 400]
    (request,) = source.wishes
    assert (request.checked_term, request.gap_ms, request.reruns_interrupted) == (source.term, 45_000, False)


@pytest.mark.parametrize(
    ("decision", "status", "claim"),
    [
        (JobClaimDecision.TAKEN, 200, "taken"),
        (JobClaimDecision.OVERLAPS, 200, "overlaps"),
        (JobClaimDecision.MISSED, 503, "missed"),
        (JobClaimDecision.UNSAVED, 503, "unsaved"),
        (None, 503, "undecided"),
    ],
)
async def test_each_claim_decision_has_distinct_response(source, path, decision, status, claim):
    """Scripts can tell them apart."""
    source.decision = decision
    answered, said = await json_request(path, "/v1/jobs/report/claim", {"nonce": NONCE})
    assert (answered, said["claim"]) == (status, claim)
    assert ("error" in said) == (status == 503)


@pytest.mark.parametrize(("wait_ms", "waited"), [(1500, "1s500ms"), (1999, "2s"), (40, "40ms")])
async def test_missed_claim_error_states_rounded_wait_time(source, path, wait_ms, waited):
    """The command spends a few milliseconds of the wait time before it sends the claim."""
    source.decision = JobClaimDecision.MISSED
    _, said = await json_request(path, "/v1/jobs/report/claim", {"nonce": NONCE, "wait_ms": wait_ms})
    assert str(said["error"]) == f"no node has started this job within {waited}: nobody leads default"


async def test_missed_claim_without_wait_time_suggests_wait_or_gap(source, path):
    """A short --gap leaves no time to wait."""
    source.decision = JobClaimDecision.MISSED
    _, said = await json_request(path, "/v1/jobs/report/claim", {"nonce": NONCE, "gap_ms": 10_000})
    assert "; give it time with --wait, or with a --gap of more than 15s" in str(said["error"])


async def test_pending_claim_does_not_block_others_and_ends_on_disconnect(path: Path) -> None:
    """The server stops waiting for a claim whose client is gone."""
    async with serving(path) as source:
        reader, writer = await asyncio.open_unix_connection(path)
        task = asyncio.create_task(json_exchange(reader, writer, "/v1/jobs/report/claim", {"nonce": NONCE}))
        await eventually(lambda: len(source.wishes) == 1)
        assert (await json_request(path, "/leader", method="GET"))[0] == 200
        assert not task.done()
        (handler,) = [each for each in asyncio.all_tasks() if "_send_deferred" in repr(each.get_coro())]
        task.cancel()
        writer.close()
        await eventually(handler.cancelled)


async def test_claims_over_waiting_limit_get_503(path: Path) -> None:
    """Other requests are still served, and a finished claim frees its slot."""
    async with serving(path, limits=HttpServerLimits(job_waiting=2)) as source:
        waiting = [asyncio.create_task(json_request(path, "/v1/jobs/report/claim", {})) for _ in range(2)]
        await eventually(lambda: len(source.wishes) == 2)
        status, said = await json_request(path, "/v1/jobs/report/claim", {})
        assert (status, "limit is 2" in said["error"]) == (503, True)
        assert (await json_request(path, "/leader", method="GET"))[0] == 200
        source.decides.set()
        assert [(await task)[0] for task in waiting] == [200, 200]
        assert (await json_request(path, "/v1/jobs/report/claim", {}))[0] == 200


@pytest.mark.usefixtures("source")
async def test_connection_is_reusable_after_claim(path):
    """Keep-alive works as for every other response."""
    reader, writer = await asyncio.open_unix_connection(path)
    for _ in range(3):
        status, _said = await json_exchange(reader, writer, "/v1/jobs/report/claim", {"nonce": NONCE})
        assert status == 200
    writer.close()


@pytest.mark.parametrize(
    ("target", "body", "told"),
    [
        ("report/claim", b"{", "not a JSON object"),
        ("report/claim", [], "not a JSON object"),
        ("report/claim", {"gap_ms": "45s"}, "gap_ms"),
        ("report/claim", {"gap_ms": True}, "gap_ms"),
        ("report/claim", {"gap_ms": -1}, "gap_ms"),
        ("report/claim", {"gap_ms": 45_000, "wait_ms": 35_001}, "a late caller could start the run again"),
        ("report/claim", {"overlap": "maybe"}, "allow, skip"),
        ("report/claim", {"rerun_interrupted": 1}, "true or false"),
        ("report/claim", {"nonce": "a b"}, "cannot be a name"),
        ("a%2Fb/claim", {}, "cannot be a name"),
        ("report/end", {}, "nonce of the claim is missing"),
        ("report/end", {"nonce": NONCE, "state": "gone"}, "done, failed, stopped"),
        ("report/end", {"nonce": NONCE, "code": 256}, "code"),
    ],
)
async def test_invalid_job_request_body_gets_400(source, path, target, body, told):
    """The request does not reach the agent."""
    status, said = await json_request(path, f"/v1/jobs/{target}", body)
    assert status == 400
    assert told in said["error"]
    assert not source.wishes
    assert not source.ended


@pytest.mark.usefixtures("source")
async def test_claim_for_unknown_election_gets_404_with_existing_elections(path):
    """A leadership query gets the same response."""
    status, said = await json_request(path, "/v1/jobs/report/claim", {"election": "nope"})
    assert (status, said["elections"]) == (404, ["default", "reports"])


async def test_unauthorized_job_request_gets_403_with_remedy(source, path):
    """Reading is still allowed."""
    source.forbidden = "usermod -aG leader www-data"
    for what in ("claim", "run", "end"):
        assert await json_request(path, f"/v1/jobs/report/{what}") == (
            403,
            {"error": "usermod -aG leader www-data"},
        )
    assert (await json_request(path, "/v1/jobs", method="GET"))[0] == 200


@pytest.mark.usefixtures("source")
async def test_claim_with_get_method_gets_405(path):
    """A crawler or link preview must not start anything."""
    status, said = await json_request(path, "/v1/jobs/report/claim", method="GET")
    assert status == 405
    assert "use POST" in said["error"]


async def test_run_is_tracked_while_its_stream_is_open(source, path):
    """The agent knows the run and its age."""
    reader, writer = await asyncio.open_unix_connection(path)
    body = json.dumps({"nonce": NONCE, "term": 7, "called_at_ns": now_ns() - 12_000_000}).encode()
    head = f"POST /v1/jobs/report/run HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n"
    writer.write(head.encode() + body)
    assert (await reader.readline()).split()[1] == b"200"
    (run,) = source.connected
    assert (run.job, run.nonce, run.term) == ("report", NONCE, 7)
    assert 12 <= run.age_ms < 30_000
    writer.close()
    await eventually(lambda: not source.connected)


@pytest.mark.parametrize("writes", [True, False])
async def test_run_end_response_says_whether_majority_recorded_it(source, path, writes):
    """It is 200 once written, or 202 after a timeout while the agent keeps retrying."""
    source.writes = writes
    said = await json_request(path, "/v1/jobs/report/end", {"nonce": NONCE, "state": "failed", "code": 3})
    assert said == ((200, {"recorded": True}) if writes else (202, {"recorded": False}))
    assert (source.ended[0].state, source.ended[0].code) == (RunState.FAILED, 3)


@pytest.mark.parametrize(("is_resuming", "wait_ms"), [(True, 2000), (False, 0)])
async def test_claim_without_wait_time_waits_only_while_agent_resumes(source, path, wait_ms, is_resuming):
    """The wait is a fifth of the lease."""
    if is_resuming:
        source.resumed.clear()
    await json_request(path, "/v1/jobs/report/claim", {"wait_ms": 0})
    assert [request.wait_ms for request in source.wishes] == [wait_ms]


async def test_run_end_passes_decoded_output_to_job_history(source, path):
    """The output is sent in base64."""
    await json_request(path, "/v1/jobs/report/end", {"nonce": NONCE, "state": "failed", "output": "b29wcw=="})
    assert source.outputs == [(b"oops", False)]
