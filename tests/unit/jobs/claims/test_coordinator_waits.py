"""For what a call waits in the coordinator, and what ends its wait."""

import asyncio
from dataclasses import replace

import pytest

from leader.base import clock
from leader.jobs.claims.run_cache import MAX_CACHED_RUNS
from leader.jobs.claims.runs import ClaimScheduledRun
from leader.model.former_runs import FormerRuns
from leader.model.gap import late_nonce_prefix
from leader.model.runs import RunState
from tests.unit.jobs.claims.claim_driver import HOLDER
from tests.unit.jobs.claims.claim_node import KEY, ClaimNode, call, lease_record, run_of

# Changes of leadership.


async def test_waiting_call_starts_as_soon_as_its_node_gains_the_leadership(node):
    """It does not wait for its next read, a heartbeat later."""
    node.cluster.leads = False
    decision = await node.begin()
    assert (node.jobs.is_claiming(KEY), node.jobs.pending_nonces()) == (True, {"mine"})
    node.cluster.leads = True
    node.event_bus.publish("gained", "this node leads")
    assert (await decision, node.elapsed_s) == ("yours", 0.1)
    assert (node.jobs.is_claiming(KEY), node.jobs.pending_nonces()) == (False, set())


@pytest.mark.parametrize(("event", "syncs"), [("gained", 1), ("lost", 0), ("job-ended", 0)])
async def test_only_a_new_leader_requests_a_sync(node, event, syncs):
    """It may have missed the notification of a disable."""
    node.records.sync_requests = 0
    node.event_bus.publish(event, "something happened")
    assert node.records.sync_requests == syncs


@pytest.mark.usefixtures("fake_scripts")
async def test_cancelled_coordinator_ignores_events():
    """It unsubscribes from the event bus."""
    node = ClaimNode()
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(node.jobs.run(), 1)
    node.records.sync_requests = 0
    node.event_bus.publish("gained", "this node leads")
    assert node.records.sync_requests == 0


async def test_follower_returns_as_soon_as_the_leaders_start_is_published(node):
    """The start is also recorded in the follower's history."""
    node.cluster.leads = False
    decision, start = await node.begin(), run_of("b")
    node.store(start)
    node.runs.on_published_run(start)
    assert (await decision, node.elapsed_s) == ("taken", 0.1)
    assert node.recorded_states() == {"of-b": "running"}


async def test_start_that_is_too_old_for_the_cache_does_not_disturb_a_waiting_call(node):
    """A server that was restored from a backup shows it."""
    node.cluster.leads = False
    decision = await node.begin()
    for minutes in range(1, MAX_CACHED_RUNS + 2):
        node.runs.on_published_run(run_of("b", RunState.DONE, ago_s=60 * minutes, nonce=str(minutes)))
    node.cluster.leads = True
    assert await decision == "yours"


async def test_timed_out_claim_is_retried_until_it_is_granted(node):
    """Two servers hang for the first second."""
    node.slow_down_claims(0, 5, 5)
    decision = await node.begin()
    node.slow_down_claims(0, 0, 0)
    assert (await decision, node.elapsed_s) == ("yours", 1)


# Several calls of one job.


async def test_second_call_of_a_job_claims_nothing_while_the_first_is_in_flight(node):
    """Two claims could split the votes, so that neither starts."""
    node.slow_down_claims()
    assert await asyncio.gather(node.decide(), node.decide(nonce="second")) == ["yours", "taken"]
    assert {claim.run.nonce for each in node.servers for claim in each.received(ClaimScheduledRun)} == {
        "mine"
    }


async def test_abandoned_call_does_not_pass_on_the_turn_of_another(node):
    """The second call gives up while the first is in flight, and the third must still wait."""
    node.slow_down_claims()
    first, second = await node.begin(), await node.begin(nonce="second")
    second.cancel()
    third = await node.begin(nonce="third")
    assert node.jobs.is_claiming(KEY)
    assert (await first, await third) == ("yours", "taken")
    assert [claim.run.nonce for claim in node.servers[0].received(ClaimScheduledRun)] == ["mine"]


async def test_second_call_of_a_job_starts_as_soon_as_the_first_is_abandoned(node):
    """It does not wait for its next read."""
    node.disable_pending_s = 60
    first, second = await node.begin(), await node.begin(nonce="second")
    node.disable_pending_s = 0
    first.cancel()
    assert (await second, node.elapsed_s) == ("yours", 0.2)


@pytest.mark.parametrize("is_abandoned", [True, False])
async def test_only_an_abandoned_call_gives_its_job_time_for_another_request(node, is_abandoned):
    """The guard of a frozen agent reconnects, and must still be able to finish its claim."""
    node.slow_down_claims()
    decision = await node.begin()
    if is_abandoned:
        decision.cancel()
    await asyncio.wait([decision])
    assert ("report" in node.runs.delayed_reports) is is_abandoned


async def test_next_tick_of_a_job_starts_after_the_gap(node):
    """The finished claim has freed the job."""
    assert await node.decide() == "yours"
    await node.wait_until(45)
    assert (await node.decide(nonce="next"), node.elapsed_s) == ("yours", 45)


# Hand-overs and shutdown.


async def test_hand_over_is_blocked_only_while_a_claim_is_in_flight(node):
    """The servers take 0.2 s to confirm the holder. Then one grants the claim 0.5 s before the others."""
    node.slow_down_claims(0, 0.5, 0.5)
    for server in node.servers:
        server.delay_s = 0.2
    decision, unblocked_s = await node.begin(), []
    assert node.guards.count("default") == 0
    await node.wait_until(0.3)
    node.guards.on_finished = lambda _election, _term: unblocked_s.append(node.elapsed_s)
    node.guards.stop_jobs("default", HOLDER.term)
    assert (await decision, unblocked_s) == ("yours", [0.9])


async def test_hand_over_does_not_wait_for_the_disk_after_a_claim_is_won(node):
    """The job still counts as starting."""
    node.disk.is_required, node.disk.delay_s = True, 1
    decision = await node.begin()
    assert (node.guards.count("default"), node.jobs.starting("default")) == (0, {"report"})
    assert await decision == "yours"


async def test_cancelled_claim_stops_blocking_hand_overs(node):
    """Its guard was killed."""
    node.slow_down_claims()
    (await node.begin()).cancel()
    await node.wait_until(0.2)
    assert node.guards.count("default") == 0


async def test_stopping_agent_abandons_a_waiting_call_at_once(node):
    """The guard will repeat the call, so nothing is recorded."""
    node.cluster.leads = False
    decision = await node.begin()
    node.jobs.stop()
    assert (await decision, node.elapsed_s, node.misses) == (None, 0.1, [])


async def test_stopping_agent_returns_no_claim_for_an_undecided_call(node):
    """The route tells the guard to retry."""
    node.jobs.stop()
    assert await node.jobs.claim(call()) is None


async def test_only_a_claim_in_flight_counts_as_a_starting_job(node):
    """A drain waits for these jobs, but not for those of other elections."""
    node.slow_down_claims()
    node.cluster.leads = False
    waiting = await node.begin(job="waiting", nonce="waiting")
    node.cluster.leads = True
    claiming = await node.begin()
    assert (node.jobs.starting("default"), node.jobs.starting("other")) == ({"report"}, set())
    assert await asyncio.gather(waiting, claiming) == ["yours", "yours"]


# Events that end a waiting call, but not a claim in flight.


@pytest.mark.parametrize("event", ["stop", "clock step", "move", "disable", "pending disable"])
async def test_claim_in_flight_is_finished_whatever_happens(node, virtual_clock, event):
    """The other nodes already skip the tick. A further claim is needed, because the first one times out."""
    node.slow_down_claims(0, 5, 5)
    decision = await node.begin()
    node.slow_down_claims(0, 0, 0)
    virtual_clock.wall_step_ms = 60_000 * (event == "clock step")
    node.cluster.has_moved = event == "move"
    node.disable_pending_s = 60 * (event == "pending disable")
    if event == "stop":
        node.jobs.stop()
    elif event == "disable":
        node.disable_job()
    assert (await decision, node.elapsed_s) == ("yours", 1)


@pytest.mark.parametrize(("step_ms", "expected"), [(-45_000, "clock-stepped"), (44_999, "yours")])
async def test_waiting_call_is_dropped_if_the_clock_steps_by_its_gap(node, virtual_clock, step_ms, expected):
    """Its time no longer identifies a tick. It records no miss either."""
    node.cluster.leads = False
    decision = await node.begin()
    virtual_clock.wall_step_ms, node.cluster.leads = step_ms, True
    assert (await decision, node.misses) == (expected, [])


@pytest.mark.parametrize(
    ("at_call", "at_end", "by_hand", "expected"),
    [
        (True, False, False, "taken"),
        (False, True, False, "taken"),
        (False, False, False, "missed"),
        (True, True, True, "missed"),
    ],
)
async def test_unclaimed_call_is_taken_if_the_leader_has_the_former_line(
    node, at_call, at_end, by_hand, expected
):
    """The miss is still checked. No line has made the call of a user at a terminal."""
    node.cluster.leads, node.cluster.has_former_line = False, at_call
    decision = await node.begin(by_hand=by_hand)
    node.cluster.has_former_line = at_end
    assert (await decision, bool(node.misses)) == (expected, not by_hand)


async def test_call_that_was_left_to_the_former_cluster_is_taken(node):
    """Nothing is claimed on the new servers, and their disable does not make it a skip."""
    node.disable_job()
    node.cluster.has_moved = True
    assert (await node.decide(), node.stored_states()) == ("taken", [{}] * 3)


@pytest.mark.parametrize(
    ("nonce", "expected"), [("mine", "missed"), (f"{late_nonce_prefix(1)}mine", "taken")]
)
async def test_run_that_the_former_cluster_lacks_is_not_started_either(node, nonce, expected):
    """It may have started there under another name. A scheduled call reports the miss."""
    node.cluster.has_moved, node.cluster.last_minute = True, FormerRuns(clock.wall_ms())
    assert await node.decide(nonce=nonce, checked_term=HOLDER.term) == expected


async def test_start_is_granted_although_a_former_line_has_run(node):
    """That only excuses a miss."""
    node.cluster.has_former_line = True
    assert await node.decide() == "yours"


# The history.


@pytest.mark.parametrize(
    ("leads", "is_loaded", "expected"),
    [(True, True, ("yours", 0.5)), (False, False, ("missed", 0.5)), (False, True, ("missed", 0))],
)
async def test_call_without_a_wait_allows_a_moment_for_the_history(node, leads, is_loaded, expected):
    """A leader needs the first sync, and a follower only its own copy."""
    node.cluster.leads = leads
    node.records.is_first_sync_over = node.records.has_synced = False
    if not is_loaded:
        node.records.loaded.clear()
    assert (await node.decide(wait_ms=0), node.elapsed_s) == expected


async def test_partly_loaded_history_neither_vetoes_a_call_nor_records_its_miss(node):
    """A later line of the file may lift the disable."""
    node.disable_job()
    node.records.loaded.clear()
    assert (await node.decide(), node.elapsed_s) == ("missed", 20)
    assert (node.misses, node.stored_states()) == ([], [{}] * 3)


@pytest.mark.parametrize(("is_disabled", "expected"), [(False, "missed"), (True, "disabled")])
async def test_no_run_starts_before_the_first_sync(node, is_disabled, expected):
    """At the end of the wait, the disable on this node's disk decides."""
    node.records.is_first_sync_over = False
    if is_disabled:
        node.disable_job()
    assert (await node.decide(), node.elapsed_s) == (expected, 20)


@pytest.mark.parametrize(("pending_s", "started_s"), [(5, 6), (60, 20)])
async def test_call_waits_for_a_pending_disable_but_not_beyond_its_wait(node, pending_s, started_s):
    """It checks again at each heartbeat."""
    node.disable_pending_s = pending_s
    assert (await node.decide(), node.elapsed_s) == ("yours", started_s)


# The failover of a cluster's only server.


async def node_after_failover(start_node, server_names=("1",)) -> ClaimNode:
    """Return a leader whose server was replaced 4 s after its start, while node b led."""
    node, former = await start_node(ClaimNode(server_names)), replace(HOLDER, node="b")
    node.cluster.records = {"default": (lease_record("old:1", former), clock.now_ns())}
    await node.wait_until(4)
    node.cluster.records = {"default": (lease_record("new:1", HOLDER), clock.now_ns())}
    return node


async def test_run_is_missed_with_a_warning_if_the_former_leader_does_not_return(start_node, caplog):
    """That node may have started the run on the old server."""
    node = await node_after_failover(start_node)
    assert await node.decide() == "missed"
    assert [record.fields for record in caplog.records] == [{"job": "report", "leader": "b"}]


async def test_run_starts_after_the_former_leader_has_registered(start_node):
    """It gets 1.8 s to restore its starts, and the call checks again at its next read."""
    node = await node_after_failover(start_node)
    node.cluster.registrations["b"] = clock.now_ns()
    assert (await node.decide(), node.elapsed_s) == ("yours", 7)


async def test_call_does_not_wait_for_the_former_leader_if_there_are_several_servers(start_node):
    """A majority of them shows any earlier start."""
    node = await node_after_failover(start_node, ("1", "2", "3"))
    assert (await node.decide(), node.elapsed_s) == ("yours", 4)


async def test_call_with_reruns_does_not_wait_for_the_former_leader(start_node):
    """It has asked to repeat the run of a silent node."""
    node = await node_after_failover(start_node)
    assert (await node.decide(reruns_interrupted=True), node.elapsed_s) == ("yours", 4)


async def test_call_that_the_former_leader_has_served_logs_no_warning(start_node, caplog):
    """Its start was replicated before the failover, so no run is lost."""
    node = await node_after_failover(start_node)
    node.store(run_of("b", RunState.DONE))
    assert (await node.decide(), caplog.records) == ("taken", [])
