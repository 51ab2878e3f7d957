"""Copying a full table of claims to other servers."""

import json

import pytest
import redis

from leader.admin.reconfigure.job_copy import copy_jobs
from leader.base.capacity import MAX_LINES
from leader.base.clock import wall_ms
from leader.config.load import from_document
from leader.model.runs import MAX_STORED_RUNS
from tests.support.agents import quorum_of

pytestmark = pytest.mark.stage("cron")

JOBS_KEY = "leader:test:jobs"


@pytest.mark.timeout(180)
def test_all_runs_of_all_accepted_lines_are_copied() -> None:
    """With such long names, they would not fit into one reply."""
    times = [str(wall_ms() - 60_000 * number) for number in range(1, MAX_STORED_RUNS + 1)]
    runs = [[f"{at:0>32}", "done", "n" * 64, "default", "5", at, at, "0", "0"] for at in times]
    jobs = {f"{number:0>64}": json.dumps(runs) for number in range(MAX_LINES)}
    with quorum_of(2) as servers:
        old, new = (
            from_document({"cluster": "test", "quorum": {"instances": [url]}}, "test") for url in servers.urls
        )
        with redis.Redis.from_url(servers.urls[0]) as source:
            source.hset(JOBS_KEY, mapping=jobs)
        copy_jobs(old, new)
        with redis.Redis.from_url(servers.urls[1]) as target:
            assert [len(json.loads(text)) for text in target.hvals(JOBS_KEY)] == [MAX_STORED_RUNS] * MAX_LINES
