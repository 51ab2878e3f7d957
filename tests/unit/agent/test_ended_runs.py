"""No response of a real agent gives a run with an unknown result an exit code, or calls it a success."""

import asyncio
import json
import re
from dataclasses import replace

import pytest

from leader.agent.routes import make_router
from leader.base.clock import wall_ms
from leader.errors import Refused
from leader.http_server.http import HttpRequest
from leader.http_server.peers import PeerCredentials
from leader.http_server.permissions import ApiPermissions
from leader.jobs.claims.responses import conflict_response
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.model.gap import LINE_NONCE_PREFIX
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.runs import RunRecord, RunState
from tests.support.schemas import check

ROOT = PeerCredentials(pid=1, uid=0, gid=0, groups=frozenset({0}))
KEY = "dump", "default"


def line_run(state=RunState.DONE, seconds_ago=0):
    """Return a run of the line, as it is stored."""
    nonce, tick_ms = f"{LINE_NONCE_PREFIX}{seconds_ago}", wall_ms() - 1000 * seconds_ago
    return RunRecord("dump", nonce, state, "a", "default", 1, tick_ms, duration_ms=500)


@pytest.fixture(autouse=True)
async def events(agent, monkeypatch):
    """Let the line's run end, and return the events about that."""
    monkeypatch.setattr("leader.jobs.history.recent_runs.FACTS_DELAY_S", 0)
    events = []
    agent.records.loaded.set()
    agent.event_bus.subscribe(events.append)
    agent.jobs.runs.report_end(line_run())
    return events


@pytest.fixture
def get(agent):
    """Return a function that returns the body of a response."""
    router = make_router(agent, ApiPermissions(agent.config), start_reload=lambda: "")

    async def get(path):
        response = router.respond(HttpRequest("GET", path))
        return (await response.produce() if response.produce else response).body.decode()

    return get


async def test_job_status_has_ended_run_and_no_success(get):
    """The node and the duration are known."""
    document = json.loads(await get("/v1/job-status/dump"))
    check(document, "job-status")
    (job,) = document["jobs"]
    assert (job["recent"], job["last_success_ms"], job["longest_success_ms"]) == (["ended"], None, None)
    for run in (job["last_result"], *job["runs"]):
        assert (run["state"], run["code"], run["node"], run["duration_ms"]) == ("ended", None, "a", 500)


@pytest.mark.parametrize("schema", ["jobs", "status"])
async def test_job_list_has_ended_run_without_exit_code(get, schema):
    """The job is not in trouble."""
    document = json.loads(await get(f"/v1/{schema}"))
    check(document, schema)
    (job,) = document["jobs"]
    assert [(run["state"], run["code"]) for run in job["runs"]] == [("ended", None)]
    assert not job["in_trouble"]


async def test_metrics_count_ended_run_and_have_no_last_success(get):
    """A rule about the age of the last success therefore cannot fire."""
    await asyncio.sleep(0.01)
    text = await get("/metrics")
    assert re.findall(r'^leader_job_runs_total\{.*result="(\w+)".*\} 1', text, re.MULTILINE) == ["ended"]
    assert "leader_job_last_duration_seconds{" in text
    assert "leader_job_last_success_timestamp_seconds{" not in text


async def test_web_page_counts_the_job_as_ended(get):
    """It is not among those that are ok."""
    text = await get("/")
    assert (">1 ended<" in text, ">1 ok<" in text) == (True, False)


async def test_end_event_has_exit_code_only_for_other_runs(agent, events):
    """The log line has the event's fields."""
    agent.jobs.runs.report_end(replace(line_run(), job="sync", nonce="once"))
    ends = [(event["state"], event.get("code")) for event in events if event["event"] == "job-ended"]
    assert ends == [("ended", None), ("done", 0)]


async def test_conflict_response_calls_the_other_run_ended():
    """A call of `leader once` can share the job's name."""
    request = JobClaimRequest("dump", "later", "b", "default", wall_ms(), 45_000, 0)
    response = conflict_response(request, "taken", line_run())
    assert json.loads(response.body)["state"] == dict(response.headers)["Leader-State"] == "ended"


async def test_stop_is_refused_even_if_the_running_line_was_removed(agent):
    """No guard would act on the request."""
    run, service = JobHistoryEntry.from_record(line_run(RunState.RUNNING, seconds_ago=120)), agent.job_service
    service.history.update(JobHistory(KEY, (run,)))
    with pytest.raises(Refused, match="no guard can stop it: kill it on a"):
        await service.stop(service.jobs_named("dump"), ROOT)
