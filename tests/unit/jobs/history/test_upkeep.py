"""The periodic task that gives the history's maintenance the state of runs and nodes."""

import asyncio
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.jobs.history.maintenance import ABANDON_TIMEOUT_NS, JobHistoryUpkeep
from leader.model.runs import RunRecord, RunState
from tests.support.fake_job_history import history_in_memory

NO_LOCAL_RUNS = SimpleNamespace(
    check_interval_ns=ABANDON_TIMEOUT_NS + 1,
    connected_runs=tuple,
    local_nonces=set,
    delayed_reports=(),
    silent_for_ns=lambda _node: 0,
    is_run_of_namesake=lambda _nonce: False,
)


@pytest.mark.parametrize(("term", "state"), [(1, RunState.INTERRUPTED), (0, RunState.RUNNING)])
async def test_upkeep_ends_the_run_of_a_silent_node_only_on_the_leader(virtual_clock, term, state):
    """The carry-over of disables runs on every node."""
    history, carry_over_started = history_in_memory(), asyncio.Event()
    history.record(RunRecord("dump", "n", RunState.RUNNING, "b", "default", 1, clock.wall_ms()), gap_ms=0)

    async def poll_twice(interval_ns, check):
        for _ in range(2):
            check()
            virtual_clock.elapsed_ns += interval_ns

    async def carry_over(_heartbeats, _interval_ns):
        carry_over_started.set()

    await JobHistoryUpkeep(
        node="a",
        history=history,
        runs=NO_LOCAL_RUNS,
        carry_over=SimpleNamespace(run=carry_over),
        cluster=SimpleNamespace(
            leading_term=lambda _: term, alive=lambda: {"a"}, recently_seen=lambda: {"a"}
        ),
        heartbeats=SimpleNamespace(poll=poll_twice),
    ).run()
    assert history.find_run(("dump", "default"), "n").state == state
    assert carry_over_started.is_set()
