"""The steps of a stop, a reload and a drain."""

import asyncio
from collections.abc import Callable

import pytest

from leader.election.rules.calls import LeaseState
from leader.election.rules.drains import Drain, DrainPhase
from leader.election.rules.events import StepDownRequested, TimerFired
from leader.election.shutdown import ShutdownPlan, ShutdownSignal, drain, shut_down
from leader.election.store import HOLDERS_FILE
from tests.rules.driver import HEARTBEAT_MS, LEASE_MS
from tests.unit.election.running_node import RunningNode
from tests.unit.election.virtual_time import elapsed_ms, in_virtual_time, settle, sleep_ms

STOP = ShutdownPlan("the agent stops")
RELOAD = ShutdownPlan("the agent reloads", frozenset({"default"}), is_reload=True)
STEP_DOWN = StepDownRequested("an operator asked")


async def run_shutdown(node: RunningNode, plan: ShutdownPlan, last_request: Callable = lambda: None) -> None:
    """Shut the node down. `last_request` is called when the API's open requests are finished."""

    async def wait_for_replies() -> None:
        for worker in node.workers.values():
            await worker.wait_idle()

    async def drain_clients() -> None:
        last_request()

    await shut_down(plan, node.driver, wait_for_replies, drain_clients)


def start_job(node: RunningNode, duration_ms: int) -> None:
    """Start a job that a hand-over waits for."""
    end_job = node.jobs.register("default", lambda _event: None)
    asyncio.get_running_loop().call_later(duration_ms / 1000, end_job)


@in_virtual_time
async def test_shutdown_signal_wakes_its_waiters_with_the_plan() -> None:
    """There is no plan until then."""
    signal = ShutdownSignal()
    waiter = asyncio.create_task(signal.wait())
    await settle()
    assert (signal.plan, waiter.done()) == (None, False)
    signal.trigger(STOP)
    assert await waiter == signal.plan == STOP


@in_virtual_time
async def test_stop_hands_over_after_the_jobs_and_serves_clients_until_then(tmp_path) -> None:
    """A job's guard needs the API until the job has ended."""
    node = RunningNode(tmp_path)
    await node.lead()
    start_job(node, 1000)
    at_last_request = []
    await run_shutdown(node, STOP, lambda: at_last_request.append((elapsed_ms(), node.states())))
    assert at_last_request == [(LEASE_MS + 1000, {LeaseState.RELEASED})]
    assert node.published("reason")[-1] == ("lost", "the agent stops")


@in_virtual_time
async def test_reload_keeps_the_lease_of_a_kept_election_and_hands_over_a_removed_one(tmp_path) -> None:
    """The next process resumes the kept one (R5)."""
    node = RunningNode(tmp_path, ["default", "reports"])
    holder = await node.lead()
    await run_shutdown(node, RELOAD)
    assert node.leads()
    assert (node.saved_holders(), node.states("reports")) == ({"default": (holder,)}, {LeaseState.RELEASED})
    assert node.published("election", "reason")[2:] == [
        ("lost", "reports", "it was removed from this node's configuration")
    ]


@in_virtual_time
async def test_reload_hands_over_a_lease_that_is_not_saved(tmp_path) -> None:
    """The next process could not resume it, so nobody would lead until it expires."""
    node = RunningNode(tmp_path)
    (tmp_path / HOLDERS_FILE).mkdir()
    await node.lead()
    await run_shutdown(node, RELOAD)
    assert node.states() == {LeaseState.RELEASED}
    assert node.published("reason")[-1] == ("lost", "the agent reloads")


@in_virtual_time
async def test_reload_waits_for_a_claim_in_flight_and_keeps_its_lease(tmp_path) -> None:
    """The replies take 100 ms, and the reload begins halfway."""
    node = RunningNode(tmp_path)
    await sleep_ms(LEASE_MS - 1)
    for server in node.servers.values():
        server.delay_ms = 100
    await sleep_ms(50)
    await run_shutdown(node, RELOAD)
    assert node.leads()


@in_virtual_time
async def test_reload_waits_for_a_hook_and_then_for_the_renewal_that_was_sent_meanwhile(tmp_path) -> None:
    """`on_gained` ends 50 ms after the next heartbeat, whose replies take 100 ms."""
    node = RunningNode(tmp_path, hooked=["default"])
    await node.lead()
    for server in node.servers.values():
        server.delay_ms = 100
    asyncio.get_running_loop().call_later((HEARTBEAT_MS + 50) / 1000, node.hooks.on_finished, "default")
    await run_shutdown(node, RELOAD)
    assert elapsed_ms() == LEASE_MS + HEARTBEAT_MS + 100


@in_virtual_time
async def test_reload_waits_for_a_handover_that_the_last_request_began(tmp_path) -> None:
    """The next process could not continue it."""
    node = RunningNode(tmp_path)
    await node.lead()
    start_job(node, 1000)
    await run_shutdown(node, RELOAD, lambda: node.driver.feed("default", STEP_DOWN))
    assert (elapsed_ms(), node.states()) == (LEASE_MS + 1000, {LeaseState.RELEASED})


@pytest.mark.parametrize(
    ("has_jobs", "is_shutting_down", "result"),
    [(False, False, "handed over"), (False, True, "handed over"), (True, True, None)],
    ids=["jobs end", "jobs end during a shutdown", "shutdown with jobs left"],
)
@in_virtual_time
async def test_drain_lasts_until_the_jobs_end_or_the_agent_shuts_down(
    tmp_path, has_jobs, is_shutting_down, result
) -> None:
    """It hands over only if no job is left."""
    node = RunningNode(tmp_path)
    member, state = node.driver.member, {"has jobs": True, "is shutting down": False}
    draining = asyncio.create_task(
        drain(
            Drain(frozenset({"default"}), frozenset()),
            member,
            lambda: state["has jobs"],
            lambda: state["is shutting down"],
            node.driver.wait_until,
            lambda: "handed over",
        )
    )
    await sleep_ms(1000)
    assert member.drain_phase("default") is DrainPhase.WAITING_FOR_JOBS
    state |= {"has jobs": has_jobs, "is shutting down": is_shutting_down}
    node.driver.feed("default", TimerFired())
    assert await draining == result
    assert member.drain_phase("default") is None
