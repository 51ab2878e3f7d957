"""The encoding of `/v1/job-status` in slices."""

import asyncio
from dataclasses import replace

import pytest

from leader.job_history.routes import encode_in_slices
from leader.job_history.service import JOBS_PER_SLICE
from leader.server.http import json_line
from tests.unit.tui.job_examples import JOBS, SCHEDULED


@pytest.mark.parametrize("count", [0, 1, JOBS_PER_SLICE, 2 * JOBS_PER_SLICE + 1])
async def test_slices_give_the_same_json(count: int) -> None:
    """A text that resembles the list of jobs is left alone."""
    jobs = tuple(replace(SCHEDULED, job=f"job-{number}") for number in range(count))
    report = replace(JOBS, jobs=jobs, storage_problem='"jobs": []')
    assert await encode_in_slices(report) == json_line(report)


async def test_event_loop_runs_between_slices() -> None:
    """Otherwise a long list would delay lease renewals."""
    encoding = asyncio.create_task(encode_in_slices(replace(JOBS, jobs=(SCHEDULED,) * 5 * JOBS_PER_SLICE)))
    for _ in range(5):
        await asyncio.sleep(0)
        assert not encoding.done()
    await encoding
