"""Copy job runs to a new server list, so that a job with a long `--gap` is not repeated after the change.

An agent rewrites only its own runs to an empty server, which misses those of nodes that are gone.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import replace

from leader.base.clock import now_ns
from leader.base.durations import MILLISECOND_NS
from leader.config.model import Config
from leader.errors import Refused
from leader.jobs.claims.redis_calls import call_jobs, read_all_runs
from leader.jobs.claims.run_cache import RunCache
from leader.jobs.claims.runs import JobRunsRedisRequest, ReportRunOutcome
from leader.model.gap import DEFAULT_GAP_MS
from leader.redis_client.client import REQUEST_TIMEOUT_NS, RedisServerClient
from leader.redis_client.failures import RedisFailure
from leader.redis_client.fanout import request_all


def copy_jobs(old: Config, new: Config) -> None:
    """Copy the records of job runs from the old Redis servers to the new ones.

    Unfinished runs that began in the last 45 seconds (`DEFAULT_GAP_MS`) are not copied. They were already
    written to both sets of servers, and a node may still be collecting the majority it needs to start them.

    Raises:
        Refused: no majority of the old or of the new servers responds.
    """
    cache = RunCache()
    cutoff = now_ns() - DEFAULT_GAP_MS * MILLISECOND_NS

    async def read(instance: RedisServerClient) -> None:
        async for runs in read_all_runs(instance):
            cache.on_reply(instance.name, runs, now_ns())

    async def write(instance: RedisServerClient) -> None:
        for job in cache.jobs():  # one script call per job, so that none delays the heartbeats
            runs = [
                replace(known.run, age_ms=(now_ns() - known.since) // MILLISECOND_NS)
                for known in cache.runs_of(*job)
                if known.since < cutoff or known.run.state.is_end
            ]
            runs.sort(key=lambda run: not run.state.is_start)  # a stored start suppresses a miss of its tick
            calls = [JobRunsRedisRequest(run.job, ReportRunOutcome(run, DEFAULT_GAP_MS)) for run in runs]
            await call_jobs(instance, calls, timeout_ns=REQUEST_TIMEOUT_NS)

    _require_majority(old, asyncio.run(request_all(old, read)))
    _require_majority(new, asyncio.run(request_all(new, write)))


def _require_majority(config: Config, outcomes: Mapping[str, RedisFailure | None]) -> None:
    failures = [failure for failure in outcomes.values() if failure]
    if len(outcomes) - len(failures) < config.quorum.majority:
        raise Refused(f"the job runs could not be copied, so run this command again: {failures[0]}")
