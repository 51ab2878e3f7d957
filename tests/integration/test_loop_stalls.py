"""No route and no periodic check holds up the event loop for long, with all jobs that a cluster supports.

The tests measure the CPU time within one iteration of the loop. Their limit is a share of the time that the
same machine needs for the status of all jobs in one piece, so neither its speed nor its load matters.
"""

import asyncio
import gc
import http.client
import json
import socket
import time
from base64 import b64encode
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing
from contextvars import ContextVar, copy_context
from pathlib import Path

import pytest

from leader.agent.agent import Agent
from leader.agent.feature_wiring import make_agent
from leader.agent.routes import make_router
from leader.agent.runtime_files import AgentDirectories
from leader.alerts import notification_policy
from leader.base.capacity import MAX_JOBS, MAX_LINES
from leader.base.clock import wall_ms
from leader.base.durations import DAY_MS
from leader.base.steps import run_at_once
from leader.config.load import from_document
from leader.display.screen_data import SECTIONS, screen_data_target
from leader.election.shutdown import ShutdownPlan
from leader.http_server.binding import bind_socket
from leader.http_server.http import json_line
from leader.http_server.permissions import ApiPermissions
from leader.http_server.router import Router
from leader.http_server.server import ApiServer
from leader.jobs.catch_up import owed_lines
from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.output_chunks import MAX_CHUNK_BYTES
from leader.model.run_log import MAX_LISTED_RUNS
from leader.model.runs import MAX_STORED_RUNS, RunState
from leader.redis_client.factory import make_instances
from tests.integration.long_leases import seed_released_lease_async
from tests.support.agents import CLUSTER, quorum_of, short_directory
from tests.support.full_cluster import full_crontab, full_histories, job_name
from tests.support.inventories import CrontabTree
from tests.support.polling import eventually

pytestmark = [pytest.mark.stage("cron"), pytest.mark.timeout(900)]
TIMEOUT_S = 300
MAX_ROUTE_SHARE = 0.5
"""About 100 ms on a current machine."""
MAX_PERIODIC_SHARE = 0.8
"""It is higher because a periodic check cannot be measured again."""
MEASUREMENTS = 3
"""A busy sibling of the CPU core can inflate one measurement, but not make it too low."""
PERIODIC_TASKS = ("alerts", "notification", "catch_up", "run_log")
JOB = job_name(7)
VARIANTS = (
    f"/?job={JOB}",
    "/v1/problems?refresh",
    "/v1/safeguards?if-paused",
    "/v1/job-status?node-groups",
    "/v1/inventory?brief",
    screen_data_target(SECTIONS),
)
LONGEST_RUN_LIST = "/v1/runs?limit=0"
RUN_ID = f"{MANUAL_NONCE_PREFIX}1"
OUTPUT_REQUESTS = {
    f"/v1/jobs/{JOB}/start": {"nonce": RUN_ID, "sends_output": True},
    f"/v1/jobs/{JOB}/output": {"nonce": RUN_ID, "data": b64encode(bytes(MAX_CHUNK_BYTES)).decode()},
    f"/v1/runs/{JOB}/output": {"id": RUN_ID, "node": "a"},
}
"""With an empty body, these routes would refuse the request before doing any work."""
MISSPELT_JOB = "billing-exprot-7"
_is_server: ContextVar[bool] = ContextVar("is_server", default=False)


class LoopCpuMeter:
    """Records the max CPU time in one iteration of the event loop, for the server and for each named task."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.max_s: Counter[str] = Counter()
        iteration_s: Counter[str] = Counter()
        run_callback, run_iteration = asyncio.Handle._run, asyncio.BaseEventLoop._run_once

        def timed_callback(handle: asyncio.Handle) -> None:
            task = getattr(handle._callback, "__self__", None)
            name = task.get_name() if isinstance(task, asyncio.Task) else ""
            name = "server" if handle._context.get(_is_server) else name
            started_s = time.thread_time()
            run_callback(handle)
            iteration_s[name] += time.thread_time() - started_s

        def timed_iteration(loop: asyncio.BaseEventLoop) -> None:
            run_iteration(loop)
            for name, cpu_s in iteration_s.items():
                self.max_s[name] = max(self.max_s[name], cpu_s)
            iteration_s.clear()

        monkeypatch.setattr(asyncio.Handle, "_run", timed_callback)
        monkeypatch.setattr(asyncio.BaseEventLoop, "_run_once", timed_iteration)


@pytest.fixture
def meter(monkeypatch: pytest.MonkeyPatch) -> Iterator[LoopCpuMeter]:
    """Provide a meter. The garbage collector is off, because its pauses depend on the objects of pytest."""
    gc.disable()
    yield LoopCpuMeter(monkeypatch)
    gc.enable()


@asynccontextmanager
async def full_agent(path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[tuple[Agent, Router]]:
    """Run a leader in this process. All jobs have missed their last run, and those with a line owe it."""
    now_ms, tree = wall_ms(), CrontabTree(path.parent / "root")
    tree.write(full_crontab(path, now_ms))
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tree.root))
    monkeypatch.setattr(owed_lines, "MIN_LINE_AGE_MS", -DAY_MS)
    monkeypatch.setattr(notification_policy, "MINUTE_MS", 20_000)
    with quorum_of(1) as quorum, bind_socket(path) as listening:
        await seed_released_lease_async(quorum)
        document = {
            "cluster": CLUSTER,
            "quorum": {"instances": list(quorum.urls), "lease": "60s"},
            "jobs": {"on_trouble": ["true"], "keep_output": True, "log_output": True},
            "elections": {"default": {"follow_cron": False}},
        }
        config = from_document(document, "leader.toml", node="a")
        agent = make_agent(config, AgentDirectories(path.parent, path.parent), path, make_instances(config))
        for history in full_histories("a", RunState.MISSED, now_ms):
            agent.job_service.history.update(history)
        agent.job_service.history.write_due()
        permissions = ApiPermissions(config)
        router = make_router(agent, permissions, start_reload=lambda: "")
        server, context = ApiServer(router, permissions), copy_context()
        context.run(_is_server.set, True)  # its callbacks and tasks inherit the variable
        context.run(server.serve, listening)
        running = asyncio.create_task(agent.run())
        try:
            yield agent, router
        finally:
            await server.close()
            agent.shutdown_signal.trigger(ShutdownPlan("the test is over"))
            await running


def send(path: Path, method: str, target: str, body: object) -> tuple[int, bytes]:
    """Return a response's status and its body, or the first line of a stream."""
    with closing(http.client.HTTPConnection("leader")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(TIMEOUT_S)
        connection.sock.connect(str(path))
        connection.request(method, target, json.dumps(body) if method == "POST" else None)
        with connection.getresponse() as response:
            return response.status, response.readline() if response.chunked else response.read()


def unsliced_status_s(agent: Agent) -> float:
    """Return the CPU time for building and encoding the status of all jobs."""
    started_s = time.thread_time()
    json_line(run_at_once(agent.job_service.report()))
    return time.thread_time() - started_s


def copy_switch_to_each_job(agent: Agent) -> None:
    """Store `disable --all` as version 0.7 does. The next change of all jobs must visit each copy."""
    history, now_ms = agent.job_service.history, wall_ms()
    for key in history.jobs():
        history.disabled_jobs.put(key, history.disabled_jobs.switch_at(now_ms), now_ms)
    assert history.disables.pinned_count == MAX_JOBS


async def test_no_route_or_periodic_check_blocks_the_event_loop(
    meter: LoopCpuMeter, monkeypatch: pytest.MonkeyPatch, figures: Callable[[str], None]
) -> None:
    """The requests come from the router's table, so a new route is covered without a change here."""
    with short_directory() as directory:
        path = directory / "leader.sock"
        async with full_agent(path, monkeypatch) as (agent, router):
            await eventually(
                lambda: len(run_at_once(agent.features.catch_up.require().missed_runs())) > 0, TIMEOUT_S
            )
            await eventually(lambda: bool(meter.max_s["notification"]), TIMEOUT_S)
            # The log's own task must read the histories, since a request's first measurement may not count.
            recorder = agent.features.run_log.require()._recorder
            await eventually(lambda: len(recorder._seen) == MAX_JOBS, TIMEOUT_S)
            reference_s = unsliced_status_s(agent)

            async def check(method: str, *targets: str, **body: object) -> list[tuple[int, bytes]]:
                """Send the requests at the same time, and assert that they stay within the limit."""
                nonlocal reference_s
                for _ in range(MEASUREMENTS):
                    meter.max_s["server"] = 0
                    responses = await asyncio.gather(
                        *(asyncio.to_thread(send, path, method, t, body) for t in targets)
                    )
                    if (cpu_s := meter.max_s["server"]) < MAX_ROUTE_SHARE * reference_s:
                        break
                    reference_s = max(reference_s, unsliced_status_s(agent))  # the machine may be slower now
                figures(f"{method} {' '.join(targets)}: {cpu_s * 1000:.0f} ms")
                assert 0 < cpu_s < MAX_ROUTE_SHARE * reference_s, targets
                return responses

            def targets(method: str) -> list[str]:
                patterns = (route.pattern for route in router.routes if method in route.methods)
                return [p.replace("+", "").format(election="default", job=JOB, node="b") for p in patterns]

            bodies = {}
            for target in (*targets("GET"), *VARIANTS, LONGEST_RUN_LIST):
                ((status, bodies[target]),) = await check("GET", target)
                assert status == (503 if target == "/health" else 200), target  # all jobs have problems
            assert len(json.loads(bodies["/v1/status"])["jobs"]) == MAX_JOBS
            assert len(json.loads(bodies["/v1/problems"])["problems"]) >= MAX_JOBS
            assert len(json.loads(bodies["/v1/catch-up"])["missed_runs"]) == MAX_LINES
            assert len(json.loads(bodies[LONGEST_RUN_LIST])["runs"]) == MAX_LISTED_RUNS
            assert len(json.loads(bodies[f"/v1/runs/{JOB}"])["runs"]) >= MAX_STORED_RUNS
            for route in ("job-status", "runs"):
                assert JOB.encode() in (await check("GET", f"/v1/{route}/{MISSPELT_JOB}"))[0][1]
            for target, body in OUTPUT_REQUESTS.items():
                assert (await check("POST", target, **body))[0][0] == 200, target
            await check("GET", "/metrics", "/metrics", "/v1/events", "/v1/status", "/")

            # Without the alerts, the page derives the problems itself.
            with monkeypatch.context() as patch:
                patch.setattr(agent.features.alerts, "_is_started", False)
                assert f">{MAX_JOBS} failing<".encode() in (await check("GET", "/"))[0][1]

            assert (await check("POST", "/v1/all-jobs/disable"))[0][0] == 200
            copy_switch_to_each_job(agent)

            # Some of these end the leadership, so they come last.
            for target in sorted(targets("POST"), key=lambda target: JOB not in target):
                await check("POST", target)

            assert not agent.features.failed()
            for name in PERIODIC_TASKS:
                figures(f"task {name}: {meter.max_s[name] * 1000:.0f} ms")
                assert 0 < meter.max_s[name] < MAX_PERIODIC_SHARE * reference_s, name
            figures(f"the status of all jobs in one piece: {reference_s * 1000:.0f} ms")
