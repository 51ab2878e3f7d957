"""`once` blocks in threads and asyncio: the claim request, the tick, and the reported result."""

import asyncio
import socket
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

import leader
from leader.api import async_client, claims
from leader.api.async_client import AsyncClient
from leader.api.client import Client
from leader.api.once import ClaimedTick, JobClaimOptions, classify_exit
from leader.base.clock import now_ns, utc_iso
from leader.errors import AgentUnreachable, LeadershipLost, Refused, Undecided, UnknownElection, UsageError
from leader.jobs.claims.tick_claim import JobClaimDecision
from leader.model.runs import RunState
from tests.support.blocks import BLOCKS, Block
from tests.support.fake_server import canned_response
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, always, eventually, until
from tests.unit.api.fakes import FakeSource, serving, thread


@pytest.fixture(params=BLOCKS)
def block(request: pytest.FixtureRequest) -> Block:
    """Return a sync or an async block runner."""
    return BLOCKS[request.param]


def deciding_source(decision: JobClaimDecision | None = JobClaimDecision.YOURS) -> FakeSource:
    """Return a fake agent that makes this decision immediately."""
    source = FakeSource(decision=decision)
    source.decides.set()
    return source


def do_nothing(_tick: ClaimedTick | None) -> None:
    """Do nothing."""


def fail_if_entered(_tick: ClaimedTick | None) -> None:
    """Fail the test, since the block must not run."""
    raise AssertionError("the block was entered")


def test_claimed_tick_yields_fencing_token_and_reports_result(path: Path, block: Block) -> None:
    """The agent receives the claim, tracks the run, and receives its result."""
    ticks: list[ClaimedTick | None] = []
    with thread(path, deciding_source()) as served:

        def work(tick: ClaimedTick | None) -> None:
            ticks.append(tick)
            until(lambda: served.source.connected, "the agent knows that it runs")

        block(path, work)
        until(lambda: not served.source.connected, "the agent knows that it has ended")
    (claim,), (run,) = served.source.wishes, served.source.ended
    assert ticks == [ClaimedTick("report", "default", "web-1", 4610, utc_iso(claim.tick_ms))]
    assert (claim.job, claim.election, claim.gap_ms, claim.wait_ms) == ("report", "default", 45_000, 30_000)
    assert (claim.overlaps, claim.reruns_interrupted, claim.has_catch_up) == (True, False, False)
    assert (run.state, run.code, run.nonce, run.term) == (RunState.DONE, 0, claim.nonce, 4610)
    assert 0 <= run.duration_ms <= run.age_ms < 30_000


def test_once_options_are_sent_in_claim_request(path: Path, block: Block) -> None:
    """Durations are in milliseconds, and the agent gets only the remaining wait time."""
    with thread(path, deciding_source()) as served:
        said = {"gap": 3600.5, "wait": 90, "election": "reports", "overlap": "skip"}
        block(path, do_nothing, "mail", rerun_interrupted=True, **said)
    (claim,) = served.source.wishes
    assert (claim.job, claim.election, claim.gap_ms) == ("mail", "reports", 3_600_500)
    assert 80_000 < claim.wait_ms <= 90_000
    assert (claim.overlaps, claim.reruns_interrupted) == (False, True)


@pytest.mark.parametrize("decision", [JobClaimDecision.TAKEN, JobClaimDecision.OVERLAPS])
def test_taken_or_overlapping_tick_yields_none(path: Path, block: Block, decision: JobClaimDecision) -> None:
    """No result is reported."""
    ticks: list[ClaimedTick | None] = []
    with thread(path, deciding_source(decision)) as served:
        block(path, ticks.append)
    assert ticks == [None]
    assert not served.source.ended


@pytest.mark.parametrize(
    ("decision", "told"),
    [(JobClaimDecision.MISSED, "nobody leads default"), (None, "the agent stops or restarts")],
)
def test_undecided_tick_raises_without_entering_block(
    path: Path, block: Block, decision: JobClaimDecision | None, told: str
) -> None:
    """The error carries the agent's message."""
    with thread(path, deciding_source(decision)), pytest.raises(Undecided, match=told) as caught:
        block(path, fail_if_entered, wait=0)
    assert caught.value.exit_code == 75


def test_undecided_claim_is_retried_with_same_nonce(path: Path, block: Block) -> None:
    """Retries continue until the wait time is over."""
    with thread(path, deciding_source(None)) as served:
        caller = threading.Thread(target=block, args=(path, do_nothing))
        caller.start()
        # The fake agent records a claim before it decides, so only a retry proves an undecided response.
        until(lambda: len(served.source.wishes) > 1, "the claim is retried")
        served.source.decision = JobClaimDecision.YOURS
        caller.join()
    first, *more = served.source.wishes
    assert {claim.nonce for claim in more} == {first.nonce}
    assert len(served.source.ended) == 1


@pytest.mark.parametrize("cut", [b"", b"HTTP/1.1 200 OK\r\nLeader-Claim: yours"])
def test_lost_claim_response_is_retried_with_restarted_agent(path: Path, block: Block, cut: bytes) -> None:
    """The retry keeps the nonce, and happens even with a wait time of zero."""
    with canned_response(path, cut):
        caller = threading.Thread(target=block, args=(path, do_nothing), kwargs={"wait": 0})
        caller.start()
    path.unlink()
    with thread(path, deciding_source()) as served:
        caller.join()
    (claim,), (run,) = served.source.wishes, served.source.ended
    assert (claim.nonce, run.state) == (run.nonce, RunState.DONE)


def test_once_without_agent_fails_after_wait_time(
    path: Path, block: Block, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It waits no longer: no request was sent, so the tick cannot have been claimed."""
    # A long retry period cannot be confused with a stall of the machine.
    monkeypatch.setattr(claims, "LOST_RESPONSE_RETRY_NS", int(WAIT_TIMEOUT_S * NS_PER_S))
    asked_ns = now_ns()
    with pytest.raises(AgentUnreachable, match="start `leader agent`"):
        block(path, fail_if_entered, wait=0.2)
    assert 0.2 <= (now_ns() - asked_ns) / NS_PER_S < WAIT_TIMEOUT_S


def patch_claim_timeouts(monkeypatch: pytest.MonkeyPatch, silence_ns: int, agent_wait_ms: int) -> None:
    """Set the liveness timeout and the time to wait for a missing agent."""
    for module in (claims, async_client):
        monkeypatch.setattr(module, "LIVENESS_TIMEOUT_NS", silence_ns)
    for timeout in ("DEFAULT_AGENT_WAIT_MS", "MIN_DEFAULT_WAIT_MS"):
        monkeypatch.setattr(claims, timeout, agent_wait_ms)
    monkeypatch.setattr(claims, "LOST_RESPONSE_RETRY_NS", 0)


def test_once_reports_hung_agent_despite_long_gap(
    path: Path, block: Block, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As with a stopped process, the kernel accepts the request and no response follows."""
    patch_claim_timeouts(monkeypatch, NS_PER_S // 10, agent_wait_ms=0)
    with socket.socket(socket.AF_UNIX) as hung:
        hung.bind(str(path))
        hung.listen()
        with pytest.raises(AgentUnreachable, match="did not answer in time: check whether it is hung"):
            block(path, fail_if_entered, gap=3600)


@pytest.mark.parametrize(
    ("gap_s", "wait_s", "is_lost", "limit_s"),
    [
        (45, None, False, 20),
        (45, None, True, 30),
        (3600, None, True, 30),
        (45, 12, True, 12),
        (45, 0, True, 5),
    ],
)
def test_caller_whose_response_was_lost_waits_as_long_as_the_other_nodes(
    monkeypatch: pytest.MonkeyPatch, *, gap_s: int, wait_s: int | None, is_lost: bool, limit_s: int
) -> None:
    """Its agent may have stored the claim, and is then unreachable."""
    call = claims.JobInvocation("socket", "report", "default")
    attempt = JobClaimOptions(gap=gap_s, wait=wait_s).create_attempt(call)
    attempt.should_give_up((claims.AgentResponseLostError if is_lost else AgentUnreachable)("gone"))
    for elapsed_s in (limit_s - 1, limit_s):
        monkeypatch.setattr(claims, "now_ns", lambda s=elapsed_s: call.called_ns + s * NS_PER_S)
        assert attempt.should_give_up(AgentUnreachable("gone")) == (elapsed_s == limit_s)


def test_claim_deadline_allows_for_hung_redis_server(path: Path) -> None:
    """It exceeds a tenth of the max lease even with a zero wait, since the claim may yet succeed."""
    asking = JobClaimOptions(wait=0).create_attempt(claims.JobInvocation(str(path), "report", "default"))
    assert asking.deadline_ns - now_ns() > claims.MAX_LEASE_MS // 10 * claims.MILLISECOND_NS


class LivenessCountingSource(FakeSource):
    """Counts liveness checks."""

    liveness_checks = 0

    def alive(self) -> bool:
        self.liveness_checks += 1
        return super().alive()


def extend_liveness_deadlines(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give each liveness check a long timeout. Otherwise it equals the short interval between the checks."""
    for module in (claims, async_client):

        def exchange(path: str, request: bytes, deadline_ns: int, *more, send=module.exchange) -> object:
            if request == claims.LIVENESS_REQUEST:
                deadline_ns += int(WAIT_TIMEOUT_S * NS_PER_S)
            return send(path, request, deadline_ns, *more)

        monkeypatch.setattr(module, "exchange", exchange)


def test_slow_claim_does_not_time_out_while_agent_is_alive(
    path: Path, block: Block, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The agent answers liveness checks while it waits for a leader."""
    patch_claim_timeouts(monkeypatch, NS_PER_S // 10, agent_wait_ms=3_600_000)
    extend_liveness_deadlines(monkeypatch)
    source, ticks = LivenessCountingSource(), list[ClaimedTick | None]()
    with thread(path, source) as served:
        caller = threading.Thread(target=block, args=(path, ticks.append), kwargs={"gap": 3600})
        caller.start()
        until(lambda: source.liveness_checks > 1, "it was asked whether it is there")
        assert not ticks
        served.loop.call_soon_threadsafe(source.decides.set)
        caller.join()
    assert [tick is not None for tick in ticks] == [True]


def test_once_rejects_malformed_claim_response(path: Path, block: Block) -> None:
    """The peer may be another program, or an agent without job support."""
    with canned_response(path, b"hello\r\n\r\n"), pytest.raises(AgentUnreachable):
        block(path, fail_if_entered, wait=0)


def test_unauthorized_claim_raises_refused_with_remedy(path: Path, block: Block) -> None:
    """The agent's message is raised without a retry."""
    source = deciding_source()
    source.forbidden = "usermod -aG leader www-data"
    with thread(path, source), pytest.raises(Refused, match="usermod -aG leader www-data"):
        block(path, fail_if_entered)


def test_once_with_unknown_election_lists_existing_elections(path: Path, block: Block) -> None:
    """All other requests do the same."""
    with thread(path, deciding_source()), pytest.raises(UnknownElection, match="there is: default, reports"):
        block(path, fail_if_entered, election="nope")


@pytest.mark.parametrize(
    ("said", "told"),
    [
        ({"job": "a/b"}, "cannot be a name"),
        ({"job": ""}, "cannot be a name"),
        ({"election": "ü"}, "cannot be a name"),
        ({"gap": -1}, "gap is -1"),
        ({"gap": float("nan")}, "gap is nan"),
        ({"gap": float("inf")}, "gap is inf"),
        ({"wait": -0.5}, "wait is -0.5"),
        ({"wait": 40}, "wait 40 is more than gap minus 10 s, 35: a late caller"),
        ({"gap": 5, "wait": 0.1}, "a late caller could start the run again"),
        ({"overlap": "maybe"}, "use allow or skip"),
    ],
)
def test_invalid_once_option_raises_one_line_usage_error(
    path: Path, block: Block, said: dict[str, object], told: str
) -> None:
    """The error is raised before any request."""
    with pytest.raises(UsageError, match=told) as caught:
        block(path, fail_if_entered, **said)
    assert "\n" not in str(caught.value)


def test_option_rejected_by_agent_raises_usage_error(path: Path, block: Block) -> None:
    """A gap of years is an example. The error carries the agent's message."""
    with thread(path, deciding_source()), pytest.raises(UsageError, match="gap_ms must be"):
        block(path, fail_if_entered, gap=10.0**9)


@pytest.mark.parametrize(
    ("error", "state", "code"),
    [
        (ZeroDivisionError(), RunState.FAILED, 1),
        (KeyboardInterrupt(), RunState.FAILED, 1),
        (SystemExit(3), RunState.FAILED, 3),
        (LeadershipLost("lost"), RunState.STOPPED, 75),
    ],
)
def test_exception_in_once_block_is_reported_and_propagates(
    path: Path, error: BaseException, state: RunState, code: int
) -> None:
    """The exception is not wrapped."""
    with thread(path, deciding_source()) as served:
        with pytest.raises(type(error)) as caught, Client(path).once("report"):
            raise error
        assert caught.value is error
    assert [(run.state, run.code) for run in served.source.ended] == [(state, code)]


@pytest.mark.parametrize(
    ("error", "told"),
    [
        (None, ("done", 0)),
        (SystemExit(), ("done", 0)),
        (SystemExit(0), ("done", 0)),
        (SystemExit(255), ("failed", 255)),
        (SystemExit(256), ("failed", 1)),
        (SystemExit(-1), ("failed", 1)),
        (SystemExit("why"), ("failed", 1)),
        (asyncio.CancelledError(), ("failed", 1)),
    ],
)
def test_classify_exit_maps_exception_to_state_and_exit_code(
    error: BaseException | None, told: tuple[str, int]
) -> None:
    """SystemExit gives the exit code that a shell would see."""
    assert classify_exit(error) == told


def test_running_block_reconnects_to_restarted_agent(path: Path, block: Block) -> None:
    """The block continues, and reports its result to the new agent."""
    agents: list[FakeSource] = []

    def restart_agent() -> None:
        stack.close()
        agents.append(stack.enter_context(thread(path, deciding_source())).source)

    def work(_tick: ClaimedTick | None) -> None:
        until(lambda: agents[0].connected, "the first agent knows")
        restart_agent()
        until(lambda: agents[1].connected, "the second agent knows")

    with ExitStack() as stack:
        restart_agent()
        block(path, work)
    (claim,), (run,) = agents[0].wishes, agents[1].ended
    assert (run.nonce, run.term, run.state) == (claim.nonce, 4610, RunState.DONE)
    assert not agents[0].ended


def test_result_report_is_retried_until_agent_returns(path: Path, block: Block) -> None:
    """The retries last some seconds."""
    left = threading.Event()

    def work(_tick: ClaimedTick | None) -> None:
        stack.close()
        left.set()

    with ExitStack() as stack:
        stack.enter_context(thread(path, deciding_source()))
        told = threading.Thread(target=block, args=(path, work))
        told.start()
        assert left.wait(WAIT_TIMEOUT_S)
        always(told.is_alive, "it goes on trying", 0.3)
        with thread(path, deciding_source()) as second:
            told.join()
    assert [run.state for run in second.source.ended] == [RunState.DONE]


async def test_cancelled_once_block_is_reported_as_failed(path: Path) -> None:
    """The cancellation propagates."""
    async with serving(path, deciding_source()) as served:

        async def work() -> None:
            async with leader.AsyncClient(path).once("report"):
                await asyncio.Event().wait()

        task = asyncio.create_task(work())
        await eventually(lambda: bool(served.connected))
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()
        assert [(run.state, run.code) for run in served.ended] == [(RunState.FAILED, 1)]


async def test_pending_async_claim_does_not_block_event_loop(path: Path) -> None:
    """The claim can also be cancelled."""
    async with serving(path) as served:
        block = AsyncClient(path).once("report", gap=3600, wait=1800)
        task = asyncio.create_task(block.__aenter__())
        await eventually(lambda: len(served.wishes) == 1)
        assert not task.done()
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()


async def test_async_once_block_without_await_leaks_no_task_or_connection(path: Path) -> None:
    """The result is still reported."""
    async with serving(path, deciding_source()) as served:
        async with AsyncClient(path).once("report") as tick:
            assert tick is not None
        assert [run.state for run in served.ended] == [RunState.DONE]
        assert not [task for task in asyncio.all_tasks() if task.get_name() == "leader-once"]
        await eventually(lambda: not served.connected)


def test_once_block_leaks_no_thread(path: Path) -> None:
    """The thread that holds the run's connection exits before the result is reported."""
    with thread(path, deciding_source()), Client(path).once("report"):
        assert any(one.name == "leader-once" for one in threading.enumerate())
    assert not any(one.name == "leader-once" for one in threading.enumerate())
