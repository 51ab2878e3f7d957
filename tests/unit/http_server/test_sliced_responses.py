"""Responses that are computed in slices: their content, their leadership, and the turns that they take."""

import asyncio
import json
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from leader.base.scheduling import run_in_slices
from leader.base.snapshot import JobView
from leader.base.steps import STEPS_PER_SLICE, Steps, collect, run_at_once
from leader.http_server.http import json_line, json_response_in_steps
from tests.support.polling import eventually
from tests.unit.api.fakes import FakeSource, serving
from tests.unit.api.talking import REQUEST_TIMEOUT_S, get, request
from tests.unit.display.job_examples import JOBS, SCHEDULED

JOB_COUNT = 4 * STEPS_PER_SLICE + 1


@dataclass
class ManyJobsSource(FakeSource):
    """A leader with several slices of jobs. It calls `on_last_job` while it reads the last one."""

    job_views: tuple[JobView, ...] = tuple(
        JobView(f"job-{number:03}", "default", 0, 0, ()) for number in range(JOB_COUNT)
    )
    on_last_job: Callable[[], object] = field(default=lambda: None)

    def views(self, only: str = "") -> Steps[list[JobView]]:
        views = yield from super().views(only)
        self.on_last_job()
        return views

    def recent_runs(self) -> Steps[list[JobView]]:
        return self.views()


@pytest.mark.parametrize("count", [0, 1, STEPS_PER_SLICE, JOB_COUNT])
def test_encoding_in_steps_gives_the_same_json(count: int) -> None:
    """Clients cannot tell the difference."""
    jobs = tuple(replace(SCHEDULED, job=f"job-{number}") for number in range(count))
    content = {"report": replace(JOBS, jobs=jobs), 'ü"': {"empty": {}, "nested": [[1], None]}}
    assert run_at_once(json_response_in_steps(content)).body == json_line(content)


async def test_concurrent_computations_run_one_slice_per_loop_iteration() -> None:
    """Heartbeats run between the iterations."""
    steps_per_iteration = [0]

    def step(number: int) -> int:
        steps_per_iteration[-1] += 1
        return number

    results = asyncio.gather(*(run_in_slices(collect(step, range(JOB_COUNT)), owner) for owner in "aabc"))
    while not results.done():
        steps_per_iteration.append(0)
        await asyncio.sleep(0)
    assert max(steps_per_iteration) == STEPS_PER_SLICE
    assert results.result() == [list(range(JOB_COUNT))] * 4


async def test_owner_with_many_computations_does_not_delay_another() -> None:
    """The owners alternate, and each has one computation in progress."""
    order: list[str] = []

    def computation(name: str) -> Steps[list[object]]:
        return collect(order.append, [name] * 2 * STEPS_PER_SLICE)

    await asyncio.gather(*(run_in_slices(computation(name), name[0]) for name in ("a1", "a2", "a3", "b1")))
    assert order[::STEPS_PER_SLICE] == ["a1", "b1", "a1", "b1", "a2", "a2", "a3", "a3"]


async def test_failed_or_cancelled_computation_does_not_block_the_next() -> None:
    """Each gives up its turn."""
    started: list[int] = []
    cancelled = asyncio.create_task(run_in_slices(collect(started.append, range(10**9)), "a"))
    await eventually(lambda: bool(started))
    cancelled.cancel()
    async with asyncio.timeout(REQUEST_TIMEOUT_S):
        with pytest.raises(ZeroDivisionError):
            await run_in_slices(collect(lambda number: 1 / number, [1, 0]), "a")
        assert await run_in_slices(collect(str, [1]), "a") == ["1"]


async def test_status_shows_lease_that_ended_during_its_slices(path: Path) -> None:
    """The leadership is read after the jobs (rule R6)."""
    source = ManyJobsSource()
    source.on_last_job = lambda: setattr(source, "remaining_ms", 0)
    async with serving(path, source):
        body = (await get(path, "/v1/status")).partition(b"\r\n\r\n")[2]
    assert body == json_line(replace(source.view(), jobs=source.job_views))
    assert json.loads(body)["elections"][0]["remaining_ms"] == 0


async def test_metrics_show_lease_that_ended_during_their_slices(path: Path) -> None:
    """Each metric has one header, although its samples are rendered in batches."""
    source = ManyJobsSource()
    source.on_last_job = lambda: setattr(source, "remaining_ms", 0)
    async with serving(path, source):
        text = (await get(path, "/metrics")).partition(b"\r\n\r\n")[2].decode()
    metrics = {metric.name: metric.samples for metric in text_string_to_metric_families(text)}
    assert {sample.value for sample in metrics["leader_is_leader"]} == {0}
    jobs = [sample.labels["leader_job"] for sample in metrics["leader_job_in_trouble"]]
    assert jobs == [view.job for view in source.job_views]
    assert text.count("# TYPE") == len(metrics)


async def test_event_stream_loses_no_job_event_during_the_slices_of_its_snapshot(path: Path) -> None:
    """An event about the leadership is not repeated, because the snapshot is newer."""
    source = ManyJobsSource()

    def change() -> None:
        source.remaining_ms = 0
        source.publish({"event": "lost", "election": "default"})
        source.publish({"event": "job-missed", "job": "job-000"})

    source.on_last_job = change
    async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path, source):
        reader, writer = await asyncio.open_unix_connection(path)
        writer.write(b"GET /v1/events HTTP/1.0\r\n\r\n")
        await reader.readuntil(b"\r\n\r\n")
        status = json.loads(await reader.readline())["status"]
        source.publish({"event": "gained"})
        events = [json.loads(await reader.readline())["event"] for _ in range(2)]
        writer.close()
        await eventually(lambda: not source.listeners)
    assert (len(status["jobs"]), status["elections"][0]["remaining_ms"]) == (JOB_COUNT, 0)
    assert events == ["job-missed", "gained"]


async def test_client_that_shuts_down_its_side_gets_the_response(path: Path) -> None:
    """`nc -N` and `socat` do that after the request."""
    async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path, ManyJobsSource()):
        reader, writer = await asyncio.open_unix_connection(path)
        writer.write(request("/v1/status"))
        writer.write_eof()
        response = await reader.read()
        writer.close()
    assert len(json.loads(response.partition(b"\r\n\r\n")[2])["jobs"]) == JOB_COUNT


async def test_computation_ends_when_its_client_disconnects(path: Path) -> None:
    """Otherwise clients that time out and retry would queue ever more work."""

    class EndlessSource(FakeSource):
        def recent_runs(self) -> Steps[list[JobView]]:
            while True:
                yield

    async with serving(path, EndlessSource()) as source:
        _reader, writer = await asyncio.open_unix_connection(path)
        writer.write(request("/v1/events"))
        await eventually(lambda: bool(source.listeners))
        writer.close()
        await eventually(lambda: not source.listeners)
