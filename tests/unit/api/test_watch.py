"""`Client.run_while_leader`: timely notification of a lost leadership, and a clean exit."""

import threading
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from leader.api import watch
from leader.api.client import Client
from leader.api.transport import LeadershipResponse
from leader.base.clock import now_ns
from leader.errors import AgentUnreachable, LeadershipLost, UnknownElection, UsageError
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, always, until
from tests.unit.api.fakes import MUST_END, FakeSource, not_leader_response, thread
from tests.unit.api.lease_clock import (
    GRACE_S,
    LEASE_S,
    LONG_LEASE,
    QUERY_INTERVAL_S,
    RECONNECT_INTERVAL_S,
    REMAINING_S,
    LeaseClock,
    long_lease_source,
)


def test_leader_block_exposes_term_and_advancing_deadline(path: Path, clock: LeaseClock) -> None:
    """Each renewal extends the deadline, and the guard is registered while the block runs."""
    with thread(path, long_lease_source()) as served:
        with Client(path).run_while_leader() as lead:
            assert (lead.election, lead.node, lead.term, lead.reason) == ("default", "web-1", 4610, "")
            assert served.guards() == 1
            assert 0 < lead.remaining() <= REMAINING_S
            deadline = lead.deadline
            assert 0 <= deadline - clock.now_ns() / NS_PER_S <= REMAINING_S
            clock.advance(QUERY_INTERVAL_S)
            until(lambda: lead.deadline > deadline, "the deadline moves on")
            assert not lead.lost.is_set()
        until(lambda: served.guards() == 0, "the agent knows that the work has ended")


@pytest.mark.parametrize(
    ("error", "is_lost", "is_finished"),
    [
        (None, False, True),
        (SystemExit(0), False, True),
        (SystemExit(1), False, False),
        (OSError(), False, False),
        (None, True, False),
    ],
)
def test_block_reports_only_a_normal_end(path: Path, error, is_lost, is_finished) -> None:
    """The agent takes any other end for a crash."""
    with thread(path, long_lease_source()) as served:
        with suppress(SystemExit, OSError, LeadershipLost), Client(path).run_while_leader() as lead:
            if is_lost:
                served.notify_guards(MUST_END)
                assert lead.lost.wait(WAIT_TIMEOUT_S)
            if error:
                raise error
        until(lambda: served.guards() == 0, "the guard is closed")
        assert served.source.unfinished_blocks == (set() if is_finished else {"default"})


def test_block_does_not_start_if_only_its_grace_period_is_left(path: Path) -> None:
    """It would be told to stop at once, again and again in a loop."""
    with thread(path, long_lease_source()) as served:
        served.source.remaining_ms = int(GRACE_S * 1000)
        client = Client(path, timeout=WAIT_TIMEOUT_S)
        with pytest.raises(TimeoutError), client.run_while_leader(timeout=0, grace=GRACE_S):
            pass
        until(lambda: served.guards() == 0, "the guard is closed")


def test_handover_notifies_block_immediately_and_waits_for_its_exit(path: Path) -> None:
    """`on_loss` is called once, well before the deadline. The block then raises when it exits."""
    reasons: list[str] = []
    with thread(path, long_lease_source()) as served:
        with pytest.raises(
            LeadershipLost,
            match=r"term 4610 was lost: this node hands .*; leave the rest of the work to the next leader",
        ) as caught:
            with Client(path).run_while_leader(on_loss=reasons.append) as lead:
                served.notify_guards(MUST_END)
                assert lead.lost.wait(WAIT_TIMEOUT_S)
                assert lead.remaining() > 0
                until(lambda: reasons, "it is told")
                always(lambda: served.guards() == 1, "the hand-over waits", 0.2)
        until(lambda: served.guards() == 0, "the hand-over goes on")
    assert reasons == [lead.reason]
    assert caught.value.exit_code == 75


def test_block_is_notified_before_deadline_when_agent_exits(path: Path, clock: LeaseClock) -> None:
    """The connection closes, and no agent is left to confirm the lease."""
    client = Client(path)
    with thread(path, long_lease_source()):
        block = client.run_while_leader(grace=GRACE_S)
        lead = block.__enter__()
    clock.advance(REMAINING_S - 2 * GRACE_S)
    always(lambda: not lead.lost.is_set(), "the block continues until the grace period", 0.1)
    clock.advance(GRACE_S)
    assert lead.lost.wait(WAIT_TIMEOUT_S)
    assert 0 < lead.remaining() <= GRACE_S
    with pytest.raises(LeadershipLost, match="no longer certain"):
        block.__exit__(None, None, None)


def test_leader_block_survives_quick_agent_restart(path: Path, clock: LeaseClock) -> None:
    """The guard reconnects, so a handover still waits for the block."""
    with thread(path, long_lease_source()):
        block = Client(path).run_while_leader()
        lead = block.__enter__()
    with thread(path, long_lease_source()) as served:
        clock.advance(RECONNECT_INTERVAL_S)
        until(lambda: served.guards() == 1, "the guard reconnects to the new agent")
        for _ in range(LEASE_S // GRACE_S):
            clock.advance(GRACE_S)
            until(lambda: lead.remaining() > REMAINING_S - QUERY_INTERVAL_S, "the lease is renewed")
        assert not lead.lost.is_set()
        block.__exit__(None, None, None)
        until(lambda: served.guards() == 0, "the agent knows that the work has ended")


class AgentRestartingClient(Client):
    """Restarts the agent between a failed guard reconnect and the next query, which gets "not leader"."""

    def __init__(self, path: Path, stack: ExitStack, late_clock: LeaseClock | None) -> None:
        super().__init__(path)
        self.path = path
        self.agent_is_down = False
        self._stack = stack
        self._late_clock = late_clock

    async def _query_leadership(self, election: str, deadline_ns: int, query: str = "") -> LeadershipResponse:
        if not self.agent_is_down:
            return await super()._query_leadership(election, deadline_ns, query)
        self.agent_is_down = False
        self._stack.enter_context(thread(self.path, long_lease_source()))
        if self._late_clock:  # the response arrives just as the query's timeout expires
            self._late_clock.advance((deadline_ns - self._late_clock.now_ns()) / NS_PER_S)
        return not_leader_response(election)


@pytest.mark.parametrize("is_late", [False, True])
def test_leader_block_ignores_not_leader_from_just_restarted_agent(
    path: Path, clock: LeaseClock, *, is_late: bool
) -> None:
    """The agent has not resumed its lease yet, and the guard has had no chance to reconnect.

    The response is late if the restarted agent first answers the requests that were queued for it.
    """
    with ExitStack() as stack:
        client = AgentRestartingClient(path, stack, clock if is_late else None)
        with thread(path, long_lease_source()):
            block = client.run_while_leader()
            lead = block.__enter__()
            client.agent_is_down = True
        until(lambda: not client.agent_is_down, "the agent has restarted")
        until(lambda: lead._policy._has_guard or lead.lost.is_set(), "the guard reconnects or gives up")
        assert not lead.lost.is_set()
        block.__exit__(None, None, None)


def test_new_term_ends_leader_block(path: Path, clock: LeaseClock) -> None:
    """This holds although the same node still leads."""
    with (
        thread(path, long_lease_source()) as served,
        pytest.raises(LeadershipLost, match="with term 4611 now"),
    ):
        with Client(path).run_while_leader() as lead:
            served.source.term = 4611
            clock.advance(QUERY_INTERVAL_S)
            assert lead.lost.wait(WAIT_TIMEOUT_S)


def test_not_leader_response_ends_block_only_near_deadline(path: Path, clock: LeaseClock) -> None:
    """This applies while the guard is connected."""
    with (
        thread(path, long_lease_source()) as served,
        pytest.raises(LeadershipLost, match="no longer certain"),
    ):
        with Client(path).run_while_leader(grace=GRACE_S) as lead:
            deadline = lead.deadline
            served.source.leads = False
            clock.advance(REMAINING_S - 2 * GRACE_S)
            always(lambda: not lead.lost.is_set(), "the block continues until the grace period", 0.1)
            clock.advance(GRACE_S)
            assert lead.lost.wait(WAIT_TIMEOUT_S)
            assert lead.deadline >= deadline
            assert 0 < lead.remaining() <= GRACE_S


def test_exception_in_leader_block_propagates_unchanged(path: Path) -> None:
    """This holds whether or not leadership was lost."""
    with thread(path, long_lease_source()) as served:
        with pytest.raises(ZeroDivisionError), Client(path).run_while_leader():
            raise ZeroDivisionError
        until(lambda: served.guards() == 0, "it has left")
        with pytest.raises(ZeroDivisionError), Client(path).run_while_leader() as lead:
            served.notify_guards(MUST_END)
            assert lead.lost.wait(WAIT_TIMEOUT_S)
            raise ZeroDivisionError


def test_exception_in_on_loss_goes_to_thread_excepthook(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It is reported immediately, and the block still raises LeadershipLost."""
    reported: list[str] = []
    monkeypatch.setattr(threading, "excepthook", lambda report: reported.append(report.exc_type.__name__))

    def fail(_reason: str) -> None:
        raise ZeroDivisionError

    with thread(path, long_lease_source()) as served, pytest.raises(LeadershipLost):
        with Client(path).run_while_leader(on_loss=fail):
            served.notify_guards(MUST_END)
            until(lambda: reported, "it is reported")
    assert reported == ["ZeroDivisionError"]


def test_lease_monitor_crash_raises_leadership_lost(
    path: Path, clock: LeaseClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Work must not continue unmonitored."""
    reported: list[object] = []
    monkeypatch.setattr(threading, "excepthook", reported.append)
    client = Client(path)
    with (
        thread(path, long_lease_source()),
        pytest.raises(LeadershipLost, match="monitoring the lease failed"),
    ):
        with client.run_while_leader() as lead:
            monkeypatch.setattr(lead._policy, "record_response", None)
            clock.advance(QUERY_INTERVAL_S)
            assert lead.lost.wait(WAIT_TIMEOUT_S)
    # The thread sets `lost` first, and reports its exception afterwards.
    until(lambda: reported, "the exception is reported")
    assert len(reported) == 1


def test_run_while_leader_times_out_on_follower(path: Path, clock: LeaseClock) -> None:
    """A zero timeout tries once, and no guard stays registered."""
    with thread(path, long_lease_source(leads=False)) as served:
        client = Client(path)
        clock.advance_after_each_response(client, 60)
        for timeout in (0, 100):
            with pytest.raises(
                TimeoutError, match=f"did not lead default within {timeout} s: web-2 leads it"
            ):
                client.run_while_leader(timeout=timeout).__enter__()
        assert served.guards() == 0


def test_run_while_leader_without_timeout_waits_for_leadership(path: Path) -> None:
    """It also waits for an agent that is down."""
    terms: list[int] = []

    def work() -> None:
        with Client(path).run_while_leader() as lead:
            terms.append(lead.term)

    worker = threading.Thread(target=work)
    worker.start()
    with thread(path, long_lease_source(leads=False)) as served:
        served.source.term = 5000
        served.source.leads = True
        worker.join(30)
    assert terms == [5000]


def test_run_while_leader_reports_missing_agent_and_unknown_election(path: Path) -> None:
    """A timeout without any response does not mean "not leader"."""
    with pytest.raises(AgentUnreachable, match="start `leader agent`"):
        Client(path).run_while_leader(timeout=0.2).__enter__()
    with thread(path), pytest.raises(UnknownElection, match="there is: default, reports"):
        Client(path).run_while_leader("nope").__enter__()


def test_grace_outside_zero_to_half_lease_is_rejected(path: Path) -> None:
    """As in `leader run`, a late renewal needs the other half. No guard stays registered."""
    with thread(path, long_lease_source()) as served:
        for grace in (-0.001, LEASE_S / 2 + 0.001, float("nan"), float("inf")):
            with pytest.raises(UsageError, match="half of the lease, 10m"):
                Client(path).run_while_leader(grace=grace).__enter__()
        until(lambda: served.guards() == 0, "it has left")


def expire_lease_at_exit(monkeypatch: pytest.MonkeyPatch, deadline_s: float) -> None:
    """Make the deadline appear to have passed, for the calling thread only.

    The final leadership query counts its timeout from that time, so it cannot time out under load.
    """
    caller, late_ns = threading.current_thread(), int((deadline_s + 1) * NS_PER_S)
    monkeypatch.setattr(
        watch, "now_ns", lambda: late_ns if threading.current_thread() is caller else now_ns()
    )


@pytest.mark.parametrize("still_leader", [True, False])
def test_block_ending_after_deadline_rechecks_leadership(
    path: Path, monkeypatch: pytest.MonkeyPatch, *, still_leader: bool
) -> None:
    """Another node may have led while the program stalled, unless the agent kept renewing the lease."""
    with thread(path, long_lease_source()) as served:
        block = Client(path).run_while_leader()
        lead = block.__enter__()
        served.source.leads = still_leader
        # Only the end of the block sees the deadline pass, not the monitoring thread.
        expire_lease_at_exit(monkeypatch, lead.deadline)
        if still_leader:
            block.__exit__(None, None, None)
        else:
            with pytest.raises(LeadershipLost, match="the deadline passed"):
                block.__exit__(None, None, None)


def test_work_does_not_start_on_an_expired_confirmation(path: Path, clock: LeaseClock) -> None:
    """Leadership is confirmed after the guard is open, and that response may be late too (rule R6)."""

    class LateConfirmation(FakeSource):
        def leadership(self, election):
            status = super().leadership(election)
            return replace(status, remaining_ms=0) if self.guards.get(election) else status

    client = Client(path)
    clock.advance_after_each_response(client, 60)
    with thread(path, LateConfirmation(**LONG_LEASE)), pytest.raises(TimeoutError):
        with client.run_while_leader(timeout=230):
            pytest.fail("the block started")
