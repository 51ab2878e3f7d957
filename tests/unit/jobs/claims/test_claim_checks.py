"""The vetoes of a job's history, for runs that the Redis servers do not show."""

from dataclasses import replace

import pytest

from leader.api.job_settings import LOCK, RERUN, JobSettings
from leader.jobs.history.run_control import JobRunControl
from leader.model.gap import MANUAL_NONCE_PREFIX, late_nonce_prefix
from leader.model.runs import RunState
from tests.support.fake_job_history import InMemoryRecords
from tests.unit.jobs.claims.claim_driver import HOLDER
from tests.unit.jobs.claims.claim_node import call, run_of

LATE_NONCE = f"{late_nonce_prefix(120_000)}mine"


@pytest.mark.parametrize(("state", "expected"), [(RunState.RUNNING, "yours"), (RunState.MISSED, "disabled")])
async def test_repeated_call_escapes_the_vetoes_only_if_it_was_granted(node, state, expected):
    """The agent restarted before its response, and the job was disabled meanwhile."""
    earlier = run_of("a", state, nonce="mine")
    node.history.record(earlier, 45_000)
    node.store(earlier)
    node.disable_job()
    assert await node.decide() == expected


async def test_disable_takes_precedence_over_a_start_of_the_same_tick(node):
    """The guard names the disable as the reason."""
    node.history.record(run_of("b", RunState.DONE), 45_000)
    node.disable_job()
    assert await node.decide() == "disabled"


async def test_start_in_the_history_vetoes_although_it_is_cached_as_missed(node):
    """The call was repeated after its miss, and the servers have lost its start."""
    node.runs.on_published_run(run_of("b", RunState.MISSED))
    node.history.record(run_of("b", RunState.DONE), 45_000)
    assert await node.decide() == "taken"


async def test_call_with_reruns_waits_for_a_cached_start_instead_of_being_vetoed(node):
    """It repeats the run once that is interrupted."""
    start = run_of("b")
    node.store(start)
    node.runs.on_published_run(start)
    decision = await node.begin(reruns_interrupted=True)
    node.runs.on_published_run(replace(start, state=RunState.INTERRUPTED))
    assert await decision == "yours"


async def test_rerun_does_not_overlap_with_the_run_that_it_repeats(node):
    """Node b is silent, but was seen so recently that its jobs may still be running."""
    node.cluster.nodes, node.cluster.recently_seen = "a", lambda: frozenset("ab")
    node.history.record(run_of("b"), 45_000)
    assert await node.decide(reruns_interrupted=True, overlaps=False) == "yours"


# Late runs.


@pytest.mark.parametrize(("nonce", "expected"), [(LATE_NONCE, "taken"), ("mine", "yours")])
async def test_later_start_cancels_only_a_late_call(node, nonce, expected):
    """A scheduled call can be older than the last start too, after the clock was set back."""
    node.history.record(run_of("b", RunState.DONE), 45_000)
    tick_ms = call().tick_ms - 120_000
    assert await node.decide(nonce=nonce, tick_ms=tick_ms, checked_term=HOLDER.term) == expected


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        pytest.param({"nonce": LATE_NONCE}, "taken", id="late"),
        pytest.param({"nonce": LATE_NONCE, "has_rerun": True}, "yours", id="rerun"),
        pytest.param({}, "yours", id="scheduled"),
    ],
)
async def test_late_call_repeats_an_interrupted_run_only_if_it_has_asked_to(node, fields, expected):
    """The run had `LEADER_RERUN`, and the servers have lost it. The history has known it for two minutes."""
    interrupted = run_of("b")
    node.history.record(interrupted, 45_000)
    JobRunControl(node.history, InMemoryRecords()).open_ticket(
        interrupted, JobSettings({RERUN: 3_600_000}), is_waiting=False
    )
    node.history.record(replace(interrupted, state=RunState.INTERRUPTED))
    await node.wait_until(120)
    assert await node.decide(**fields, tick_ms=interrupted.tick_ms, checked_term=HOLDER.term) == expected


async def test_call_just_after_a_late_start_counts_as_the_same_run(node):
    """A stalled cron makes up for the run itself."""
    node.history.crontabs.may_be_due = lambda *_: False  # the line's next run is tomorrow
    node.history.record(run_of("a", RunState.DONE, ago_s=120, nonce=LATE_NONCE), 45_000)
    claim = await node.jobs.claim(call())
    assert (claim.decision, claim.conflicting_run.nonce) == ("taken", LATE_NONCE)


# Overlaps.


@pytest.mark.parametrize(("overlaps", "expected"), [(False, "overlaps"), (True, "yours")])
async def test_manual_run_blocks_a_job_that_forbids_overlaps(node, overlaps, expected):
    """The servers' runs never include a manual one."""
    node.history.record(run_of("b", nonce=f"{MANUAL_NONCE_PREFIX}b"), 0)
    await node.wait_until(30)  # at first, every node counts as just returned
    assert (await node.decide(overlaps=overlaps), node.elapsed_s) == (expected, 30)


async def test_second_run_of_a_job_does_not_queue_behind_a_waiting_one(node):
    """A hung lock would otherwise collect guards without end."""
    waiting = run_of("b", ago_s=60)
    node.history.record(waiting, 45_000)
    JobRunControl(node.history, InMemoryRecords()).open_ticket(
        waiting, JobSettings({LOCK: "database"}), is_waiting=True
    )
    await node.wait_until(20)
    assert await node.decide() == "overlaps"


async def test_run_whose_result_only_the_servers_have_is_no_overlap(node):
    """The history is checked after they are read."""
    await node.wait_until(20)
    previous = run_of("b", ago_s=60)
    node.history.record(previous, 45_000)
    node.store(replace(previous, state=RunState.DONE))
    assert await node.decide(overlaps=False) == "yours"


@pytest.mark.parametrize("doubt", ["loaded from disk", "node has returned"])
@pytest.mark.parametrize(("is_interrupted", "expected"), [(True, ("yours", 3)), (False, ("overlaps", 5))])
async def test_call_waits_for_a_run_that_a_reboot_may_have_ended(node, doubt, is_interrupted, expected):
    """It starts if the run is marked as interrupted, and is skipped at the end of its wait otherwise."""
    previous = run_of("b", ago_s=60)
    node.history.record(previous, 45_000)
    if doubt == "loaded from disk":
        await node.wait_until(30)  # at first, every node counts as just returned
        for listener in node.records.load_listeners:
            listener()
    called_s, decision = node.elapsed_s, await node.begin(overlaps=False, wait_ms=5000)
    if is_interrupted:
        node.history.record(replace(previous, state=RunState.INTERRUPTED))
    assert (await decision, node.elapsed_s - called_s) == expected
