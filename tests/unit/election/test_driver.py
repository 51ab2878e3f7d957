"""The driver executes the elector's effects in order: requests, files, hooks, events and timers."""

import asyncio
import errno
import logging
import os
from dataclasses import replace

import pytest

from leader.base import clock
from leader.election.lease_files import lease_directory
from leader.election.rules.calls import LeaseState
from leader.election.rules.events import EligibilityChanged, StepDownRequested, TimerFired
from leader.election.store import HOLDERS_FILE, ResumableLeaseStore
from leader.errors import TermPersistenceError
from tests.rules.driver import CONFIGURATION, HEARTBEAT_MS, LEASE_MS, VALIDITY_MS, held
from tests.unit.election.running_node import SCOPE, RunningNode
from tests.unit.election.virtual_time import START_NS, elapsed_ms, in_virtual_time, settle, sleep_ms
from tests.unit.election.workers import TIMEOUT

STEP_DOWN = StepDownRequested("an operator asked")


def read_only(*_arguments: object, **_options: object) -> None:
    """Fail like a read-only file system."""
    raise OSError(errno.EROFS, os.strerror(errno.EROFS))


def errors(caplog: pytest.LogCaptureFixture) -> list[str]:
    """Return the logged errors."""
    return [record.getMessage() for record in caplog.records if record.levelno == logging.ERROR]


def published_deadline_ms(node: RunningNode) -> int:
    """Return the deadline in the only lease file, counted from the start of the test."""
    (file,) = node.lease_files()
    return int(file.name.split(":")[4]) * 10 - START_NS // 1_000_000


# Winning and keeping the lease.


@in_virtual_time
async def test_elected_node_saves_its_term_and_holder_and_publishes_its_lease(tmp_path, caplog) -> None:
    """The servers are new, so the node watches them for a lease first."""
    caplog.set_level(logging.INFO, "leader")
    node = RunningNode(tmp_path)
    holder = await node.lead()
    assert elapsed_ms() == LEASE_MS
    assert node.term_writer.saved == [holder.term]
    assert node.saved_holders() == {"default": (holder,)}
    assert [file.name.split(":")[:3] for file in node.lease_files()] == [["default", str(holder.term), "a"]]
    assert node.published("term", "resumed") == [("gained", holder.term, False)]
    assert caplog.messages == ["this node leads"]


@in_virtual_time
async def test_each_renewal_extends_the_lease_file(tmp_path) -> None:
    """The file's deadline has a margin of 10 ms."""
    node = RunningNode(tmp_path)
    await node.lead()
    for renewal in range(3):
        renewed_ms = LEASE_MS + renewal * HEARTBEAT_MS
        assert published_deadline_ms(node) == pytest.approx(renewed_ms + VALIDITY_MS - 10, abs=10)
        await sleep_ms(HEARTBEAT_MS + 1)


@in_virtual_time
async def test_leadership_and_lease_file_end_at_the_deadline_although_all_servers_hang(tmp_path) -> None:
    """Only the timer can end it."""
    node = RunningNode(tmp_path)
    holder = await node.lead()
    for server in node.servers.values():
        server.delay_ms = 10 * LEASE_MS
    await node.driver.wait_ended("default", holder)
    assert elapsed_ms() == LEASE_MS + VALIDITY_MS
    assert node.published("cause") == [("gained",), ("lost", "quorum-lost")]
    assert (node.lease_files(), node.saved_holders()) == ([], {})


@in_virtual_time
async def test_restarted_node_resumes_its_leadership(tmp_path, caplog) -> None:
    """The term stays the same, and `wait_resumed` returns with the servers' replies."""
    caplog.set_level(logging.INFO, "leader")
    before = RunningNode(tmp_path)
    holder = await before.lead()
    node = RunningNode(tmp_path, restarts=before)
    assert node.saved_holders() == {"default": (holder, replace(holder, incarnation="a-2"))}
    assert node.driver.is_resuming("default")
    await node.driver.wait_resumed("default")
    assert (node.leads(), elapsed_ms()) == (True, LEASE_MS)
    assert node.published("term", "resumed") == [("gained", holder.term, True)]
    assert caplog.messages[-1] == "this node resumed the leadership after a restart"


@in_virtual_time
async def test_failed_claim_is_published_with_its_votes(tmp_path) -> None:
    """Two servers fail just before the claim."""
    node = RunningNode(tmp_path)
    await sleep_ms(LEASE_MS - 1)
    node.servers["y"].error = node.servers["z"].error = TIMEOUT
    await sleep_ms(2)
    assert ("claim-failed", 1, 0, 2) in node.published("granted", "refused", "unknown")


@in_virtual_time
async def test_start_and_end_of_a_configuration_conflict_are_published(tmp_path) -> None:
    """Server y stores another cluster's list, until it is flushed."""
    node = RunningNode(tmp_path)
    node.servers["y"].model.configuration = replace(CONFIGURATION, fingerprint="another list")
    await settle()
    node.servers["y"].model.configuration = None
    await sleep_ms(HEARTBEAT_MS)
    assert node.published("why", "instance") == [("barred", "other-configuration", "y"), ("unbarred",)]


# Handing over (rule R4).


@in_virtual_time
async def test_handover_removes_the_lease_file_then_stops_the_jobs_and_then_releases(tmp_path) -> None:
    """`is-leader` no longer answers yes when listeners and jobs are notified."""
    node = RunningNode(tmp_path)
    holder = await node.lead()
    notified = []

    def listener(event) -> None:
        notified.append((event["event"], node.lease_files()))

    node.event_bus.subscribe(listener)
    end_job = node.jobs.register("default", listener)
    node.driver.feed("default", STEP_DOWN)
    ended = asyncio.create_task(node.driver.wait_ended("default", holder))
    await sleep_ms(1000)
    assert notified == [("lost", []), ("ends", [])]
    assert (node.states(), ended.done()) == ({LeaseState.HELD}, False)
    end_job()
    await settle()
    assert (node.states(), ended.done()) == ({LeaseState.RELEASED}, True)
    assert node.saved_holders() == {}


@in_virtual_time
async def test_reelected_node_does_not_stop_the_jobs_of_its_new_term(tmp_path) -> None:
    """The first leadership counts as ended, although the node leads again."""
    node = RunningNode(tmp_path)
    first = await node.lead()
    node.driver.feed("default", STEP_DOWN)
    await node.lead()
    await node.driver.wait_ended("default", first)
    notifications = []
    node.jobs.register("default", notifications.append)
    assert notifications == []


@pytest.mark.parametrize(
    ("broken", "error"),
    [
        (["unlink", "open"], "the lease file of default cannot be removed"),
        (["pwrite"], "the holders file cannot be written"),
    ],
    ids=["lease file", "holder file"],
)
@in_virtual_time
async def test_lease_is_not_released_while_a_file_still_shows_it(tmp_path, caplog, broken, error) -> None:
    """`is-leader`, or a restarted agent, could otherwise lead beside the next leader."""
    node = RunningNode(tmp_path)
    holder = await node.lead()
    with pytest.MonkeyPatch.context() as patch:
        for function in broken:
            patch.setattr(os, function, read_only)
        node.driver.feed("default", STEP_DOWN)
        await node.driver.wait_ended("default", holder)
        await sleep_ms(HEARTBEAT_MS + 1)
    assert node.states() == {LeaseState.HELD}
    assert [message.partition(" (")[0] for message in errors(caplog)] == [error]


@in_virtual_time
async def test_leader_whose_holder_is_not_saved_has_no_lease_file(tmp_path) -> None:
    """Its release would not pass through the holder file, where the lease file is removed."""
    node = RunningNode(tmp_path)
    (tmp_path / HOLDERS_FILE).mkdir()
    await node.lead()
    assert node.lease_files() == []


# Hooks.


@in_virtual_time
async def test_hooks_run_in_turn_and_the_release_waits_for_them(tmp_path) -> None:
    """The holder file tells a restarted agent whether `on_lost` is still due."""

    def saved_hook_term() -> int:
        store = ResumableLeaseStore(tmp_path, SCOPE, ["default"])
        store.load()
        return store.hook_terms["default"]

    node = RunningNode(tmp_path, hooked=["default"])
    term = (await node.lead()).term
    node.driver.feed("default", STEP_DOWN)
    await settle()
    assert (node.hooks.requests, saved_hook_term()) == ([("gained", term)], term)
    node.hooks.on_finished("default")
    await settle()
    assert (node.hooks.requests, saved_hook_term()) == ([("gained", term), ("lost", term)], 0)
    assert node.states() == {LeaseState.HELD}
    node.hooks.on_finished("default")
    await settle()
    assert node.states() == {LeaseState.RELEASED}


@in_virtual_time
async def test_hook_runs_although_the_holder_file_is_unwritable(tmp_path) -> None:
    """The node leads, so it must set up what its jobs need."""
    node = RunningNode(tmp_path, hooked=["default"])
    (tmp_path / HOLDERS_FILE).mkdir()
    holder = await node.lead()
    assert node.hooks.requests == [("gained", holder.term)]


# Terms (rule R9).


@in_virtual_time
async def test_node_claims_only_once_its_term_is_saved_and_logs_each_disk_outage_once(tmp_path, caplog):
    """The write is retried at every heartbeat."""
    node = RunningNode(tmp_path)
    for outage in (1, 2):
        node.term_writer.error = TermPersistenceError("the disk is full")
        await sleep_ms(2 * LEASE_MS)
        assert not node.leads()
        node.term_writer.error = None
        await node.lead()
        assert errors(caplog) == ["the disk is full"] * outage
        node.driver.feed("default", STEP_DOWN)


@in_virtual_time
async def test_term_of_another_leader_is_saved_on_flush(tmp_path) -> None:
    """No claim waits for it, so the write is deferred."""
    node = RunningNode(tmp_path)
    server = node.servers["x"].model
    record = server.records["default"] = held(process=server.process)
    await settle()
    assert node.term_writer.saved == []
    node.driver.flush_terms()
    assert node.term_writer.saved == [record.term]


# Events and timers.


@in_virtual_time
async def test_event_for_all_elections_reaches_each_and_is_reported_as_one_change(tmp_path) -> None:
    """`on_change` sees the state after the whole batch."""
    node = RunningNode(tmp_path, ["default", "reports"])
    await node.lead()
    changes = []
    node.driver.on_change = lambda: changes.append([node.leads(election) for election in node.electors])
    node.driver.feed_all(EligibilityChanged(allowed=False, reason="paused"))
    assert changes == [[False, False]]


@in_virtual_time
async def test_event_from_a_listener_waits_until_the_current_effects_are_applied(tmp_path) -> None:
    """The listener steps down on `gained`. The hook of that same event is still requested first."""
    node = RunningNode(tmp_path, hooked=["default"])
    hooks_at_loss = []

    def listener(event) -> None:
        if event["event"] == "gained":
            node.driver.feed("default", STEP_DOWN)
        else:
            hooks_at_loss.append([name for name, _term in node.hooks.requests])

    node.event_bus.subscribe(listener)
    await sleep_ms(LEASE_MS + 1)
    assert hooks_at_loss == [["gained"]]


@in_virtual_time
async def test_exception_in_an_effect_reaches_the_caller_and_ends_the_timer_task(tmp_path) -> None:
    """The effects are half applied, so the agent must exit even if the caller contains the exception."""
    node = RunningNode(tmp_path)
    await node.lead()
    node.event_bus.subscribe(read_only)
    with pytest.raises(OSError, match="Read-only"):
        node.driver.feed("default", STEP_DOWN)
    await settle()
    assert isinstance(node.timers.exception(), OSError)


@in_virtual_time
async def test_timer_follows_the_earliest_deadline_and_does_not_fire_in_between(tmp_path) -> None:
    """Each renewal sets a timer for its retry, which the reply cancels."""
    node = RunningNode(tmp_path)
    await node.lead()
    changes_ms = set()
    node.driver.on_change = lambda: changes_ms.add(elapsed_ms() - LEASE_MS)
    await sleep_ms(2 * HEARTBEAT_MS - 1)
    assert changes_ms == {HEARTBEAT_MS}
    node.servers["x"].delay_ms = LEASE_MS
    await sleep_ms(LEASE_MS // 10 + 2)
    assert changes_ms == {HEARTBEAT_MS, 2 * HEARTBEAT_MS, 2 * HEARTBEAT_MS + LEASE_MS // 10}


@in_virtual_time
async def test_closed_driver_sends_no_more_heartbeats_and_stops_the_term_writer(tmp_path) -> None:
    """An event that changes no deadline leaves no second timer behind."""
    node = RunningNode(tmp_path)
    await settle()
    node.driver.feed("default", TimerFired())
    node.driver.close()
    await sleep_ms(LEASE_MS)
    assert (len(node.servers["x"].heartbeats), node.term_writer.is_running) == (1, False)


@in_virtual_time
async def test_timers_run_although_no_server_has_replied_since_the_start(tmp_path) -> None:
    """The resumption is given up after a lease."""
    before = RunningNode(tmp_path)
    await before.lead()
    node = RunningNode(tmp_path, restarts=before)
    for server in node.servers.values():
        server.delay_ms = 10 * LEASE_MS
    await node.driver.wait_resumed("default")
    assert (node.leads(), elapsed_ms()) == (False, 2 * LEASE_MS)


@in_virtual_time
async def test_timer_that_fires_early_is_set_again(tmp_path) -> None:
    """The event loop has its own clock, which here gains a millisecond on the boot clock."""
    node = RunningNode(tmp_path)
    await settle()
    now_ns = clock.now_ns
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(clock, "now_ns", lambda: now_ns() - 1_000_000)
        await sleep_ms(HEARTBEAT_MS + 2)
    assert len(node.servers["x"].heartbeats) == 2


# The runtime directory.


@in_virtual_time
async def test_holders_are_rewritten_for_a_recreated_runtime_directory(tmp_path) -> None:
    """The new directory has another inode, which a restarted agent compares."""
    node = RunningNode(tmp_path)
    holder = await node.lead()
    (tmp_path / HOLDERS_FILE).unlink()
    node.driver.rewrite_holders("new inode")
    restarted = ResumableLeaseStore(tmp_path, replace(SCOPE, directory="new inode"))
    assert restarted.load() == {"default": (holder,)}


@in_virtual_time
async def test_lease_files_are_removed_on_request(tmp_path) -> None:
    """An agent that exits leaves none behind, even if its next process will resume the lease."""
    node = RunningNode(tmp_path)
    await node.lead()
    node.driver.remove_lease_files()
    assert not lease_directory(tmp_path / "socket").exists()
