"""The tracking of this node's runs: their connections, results and interruptions, and the refresh."""

from dataclasses import replace

import pytest

from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.durations import SECOND_NS
from leader.model.gap import LINE_NONCE_PREFIX, MANUAL_NONCE_PREFIX
from leader.model.runs import RunState
from tests.unit.jobs.claims.claim_node import KEY, ClaimNode, run_of

# Connections. The tracker checks its runs every 3 s.


async def test_connected_run_is_stored_with_its_age_and_stays_running(node):
    """It was granted before this agent started."""
    run = run_of("a", ago_s=30)
    node.runs.connect(run)
    await node.wait_until(20)
    assert node.servers[0].runs.shown("report", clock.wall_ms()) == (replace(run, age_ms=50_000),)
    assert (node.runs.connected_runs(), node.runs.unconnected_nonces()) == ([run], set())


async def test_run_is_interrupted_more_than_five_seconds_after_its_disconnect(node):
    """It has lasted until the disconnect."""
    disconnect = node.runs.connect(run_of("a", ago_s=30))
    await node.wait_until(4)
    disconnect()
    await node.wait_until(11)
    assert (node.runs.connected_runs(), node.runs.unconnected_nonces()) == ([], {"of-a"})
    assert (node.runs.unconnected("default"), node.runs.unconnected("other")) == ({"report"}, set())
    await node.wait_until(13)
    assert [(run.state, run.duration_ms) for run in node.history.get(KEY).runs] == [("interrupted", 34_000)]
    assert (node.stored_states(), node.runs.local_nonces()) == ([{"of-a": "interrupted"}] * 3, set())


async def test_run_stays_connected_while_one_of_its_connections_is_open(node):
    """A guard may reconnect before the agent has noticed the end of its first connection."""
    disconnect = node.runs.connect(run_of("a"))
    node.runs.connect(run_of("a"))
    disconnect()
    await node.wait_until(20)
    assert node.recorded_states() == {"of-a": "running"}


async def test_interrupted_run_is_tracked_again_if_its_guard_reconnects(node):
    """The guard was only frozen."""
    run = run_of("a")
    node.runs.connect(run)()
    await node.wait_until(10)
    node.runs.connect(run)
    assert node.runs.connected_runs() == [run]


async def test_delayed_report_protects_the_runs_of_its_job_for_five_seconds(node):
    """The check at 9 s comes exactly that long after it."""
    node.runs.connect(run_of("a"))()
    await node.wait_until(4)
    node.runs.on_delayed_report("report")
    await node.wait_until(11)
    assert node.recorded_states() == {"of-a": "running"}
    await node.wait_until(13)
    assert node.recorded_states() == {"of-a": "interrupted"}


@pytest.mark.parametrize(("limit", "advice"), [(MAX_JOBS - 1, "open-file limit"), (MAX_JOBS, "fewer jobs")])
async def test_connection_limit_warning_advises_a_higher_limit_only_if_that_helps(node, limit, advice):
    """The agent never accepts more than `MAX_JOBS` connections for jobs."""
    node.runs.on_poll(run_of("a"), limit)
    assert advice in node.runs.connection_limit_warning().advice


# Runs from before the agent's start.


async def restart_with_running_job(start_node) -> ClaimNode:
    """Start a node whose servers show a run of 30 s ago on it, and one on node b."""
    node = ClaimNode()
    node.store(run_of("a", ago_s=30))
    node.store(run_of("b", ago_s=90))
    return await start_node(node)


async def test_run_that_does_not_reconnect_after_a_restart_is_interrupted(start_node):
    """It gets 5 s, and has lasted until the restart."""
    node = await restart_with_running_job(start_node)
    await node.wait_until(5.5)
    assert [run.nonce for run in node.runs.running("default")] == ["of-a"]
    assert node.runs.running("other") == []
    await node.wait_until(6.5)
    assert node.stored_states() == [{"of-a": "interrupted", "of-b": "running"}] * 3
    assert node.history.find_run(KEY, "of-a").duration_ms == 30_000


async def test_run_of_a_namesake_is_neither_interrupted_nor_listed(start_node):
    """Another agent with the same node name runs it."""
    node = await restart_with_running_job(start_node)
    node.cluster.namesake_runs = ["of-a"]
    await node.wait_until(10)
    assert (node.recorded_states()["of-a"], node.runs.running("default")) == ("running", [])


async def test_run_with_a_delayed_report_is_not_interrupted_after_a_restart(start_node):
    """Its guard has reconnected, but the lookup of its user is slow."""
    node = await restart_with_running_job(start_node)
    await node.wait_until(5)
    node.runs.on_delayed_report("report")
    await node.wait_until(10)
    assert node.recorded_states()["of-a"] == "running"


async def test_unknown_run_of_this_node_gets_five_seconds_from_its_call(node):
    """Its guard may be about to repeat its claim."""
    await node.wait_until(8)
    node.runs.on_published_run(run_of("a"))
    await node.wait_until(13)
    assert node.recorded_states() == {"of-a": "running"}
    await node.wait_until(16)
    assert node.recorded_states() == {"of-a": "interrupted"}


async def test_orphan_that_a_refresh_reveals_is_interrupted_at_once(node):
    """That does not wait for the next check."""
    node.store(run_of("a", ago_s=30))
    for server in node.servers:
        server.delay_s = 0.1
    await node.wait_until(61)
    assert node.recorded_states() == {"of-a": "interrupted"}


# Results.


@pytest.mark.parametrize(("is_tracked", "age_ms"), [(True, 40_000), (False, 20_000)])
async def test_result_is_dated_by_the_tracked_call_or_else_by_its_own_age(node, is_tracked, age_ms):
    """The servers have lost the run, so they store the reported age."""
    if is_tracked:
        node.runs.add_local(run_of("a"), clock.now_ns() - 40 * SECOND_NS)
    ended = run_of("a", RunState.DONE, ago_s=20)
    await node.runs.report_end(ended).wait()
    assert node.servers[0].runs.shown("report", clock.wall_ms()) == (replace(ended, age_ms=age_ms),)
    assert node.runs.local_nonces() == set()


@pytest.mark.parametrize(
    ("nonce", "options", "level", "details"),
    [
        ("mine", {}, "INFO", {"state": "done", "code": 0}),
        ("mine", {"is_logged_by_caller": True}, "DEBUG", {"state": "done", "code": 0}),
        (f"{LINE_NONCE_PREFIX}mine", {}, "INFO", {"state": "ended"}),
    ],
)
async def test_end_is_logged_with_its_exit_code_if_that_is_known(
    node, caplog, nonce, options, level, details
):
    """The history already has the run as running."""
    caplog.set_level("DEBUG", "leader")
    node.history.record(run_of("a", nonce=nonce), 45_000)
    node.runs.report_end(run_of("a", RunState.DONE, nonce=nonce), **options)
    expected = {"job": "report", "nonce": nonce, **details}
    assert [(record.levelname, record.fields) for record in caplog.records] == [(level, expected)]


async def test_end_of_a_tracked_run_is_announced_although_the_history_has_it(node):
    """Another node has marked the run as interrupted while this one was cut off."""
    node.runs.connect(run_of("a"))
    node.history.interrupt(KEY, "of-a", 1000)
    node.runs.report_end(run_of("a", RunState.INTERRUPTED))
    assert node.events() == ["job-ended"]


async def test_result_of_a_manual_run_goes_only_to_the_history(node):
    """On the servers, it would suppress the next scheduled run."""
    node.runs.report_end(run_of("a", RunState.DONE, nonce=f"{MANUAL_NONCE_PREFIX}a"))
    await node.wait_until(1)
    assert (list(node.recorded_states().values()), node.stored_states()) == (["done"], [{}] * 3)


async def test_listeners_get_published_fetched_and_reported_runs(node):
    """A reply without runs is not passed on."""
    heard = []
    node.runs.run_listeners.append(lambda runs, _now: heard.append([run.nonce for run in runs]))
    node.runs.on_published_run(run_of("b"))
    node.servers[0].store(run_of("c"))
    await node.runs.refresh("report")
    node.runs.report_end(run_of("a", RunState.DONE))
    assert heard == [["of-b"], ["of-c"], ["of-a"]]


# The refresh.


async def test_runs_and_shared_records_are_reread_every_minute(node):
    """That repairs lost notifications."""
    node.store(run_of("b"))
    await node.wait_until(59)
    assert (node.recorded_states(), node.records.sync_requests) == ({}, 1)
    await node.wait_until(64)
    assert (node.recorded_states(), node.records.sync_requests) == ({"of-b": "running"}, 2)


async def test_refresh_that_a_server_refused_is_repeated_at_the_next_heartbeat(start_node):
    """Only that server has the run."""
    node = ClaimNode()
    node.servers[0].store(run_of("b"))
    node.servers[0].refuses = True
    await start_node(node)
    node.servers[0].refuses = False
    await node.wait_until(4)
    assert node.recorded_states() == {"of-b": "running"}


async def test_refresh_of_one_job_reads_no_other(node):
    """It returns the servers that have replied."""
    node.store(run_of("b"))
    node.store(run_of("b", job="other", nonce="other"))
    node.servers[2].refuses = True
    assert set(await node.runs.refresh("report")) == {"1", "2"}
    assert node.runs.cache.jobs() == [KEY]


@pytest.mark.parametrize(("options", "replied"), [({}, "123"), ({"is_time_limited": True}, "12")])
async def test_refresh_waits_for_a_slow_server_unless_it_is_time_limited(node, options, replied):
    """The server takes 2 s for its digests, and 2 s for the runs."""
    node.store(run_of("b"))
    node.servers[2].delay_s = 2
    assert set(await node.runs.refresh(**options)) == set(replied)


async def test_refresh_reads_runs_only_from_servers_on_which_they_have_changed(node):
    """The others are asked only for their digests."""
    node.servers[0].store(run_of("b"))
    await node.runs.refresh()
    assert [len(server.batches) for server in node.servers] == [1, 0, 0]


async def test_pages_of_a_refresh_grow_although_one_server_is_far_away(node):
    """Its long round trip is no congestion."""
    node.servers[2].delay_s, node.servers[2].min_round_trip_ns = 0.2, SECOND_NS // 5
    for number in range(7):
        node.store(run_of("b", job=f"job-{number}"))
    await node.runs.refresh()
    assert [len(batch) for batch in node.servers[0].batches] == [1, 2, 4]


# The silence of other nodes.


@pytest.mark.parametrize(("responsive", "silent_s"), [("12", 22), ("1", 0)])
async def test_silence_of_a_node_counts_only_with_a_majority(node, responsive, silent_s):
    """The check at 30 s was the last to see node b."""
    await node.wait_until(31)
    node.cluster.nodes, node.cluster.responsive = "a", responsive
    await node.wait_until(52)
    assert node.runs.silent_for_ns("b") == silent_s * SECOND_NS


async def test_returned_node_gets_five_seconds_and_three_checks_to_report_its_runs(node):
    """The check at 30 s was the last to miss node b."""
    node.cluster.nodes = "a"
    await node.wait_until(30)
    absent_at = clock.now_ns()
    await node.wait_until(31)
    node.cluster.nodes = "ab"
    await node.wait_until(43.9)
    assert node.runs.sample_returned_nodes() == {"b": absent_at}
    await node.wait_until(44)
    assert node.runs.sample_returned_nodes() == {}
