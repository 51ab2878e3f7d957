"""`Client.run_while_leader`: timely notification of a lost leadership, and a clean exit."""

import threading
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from leader import fastpath
from leader.api import watch
from leader.api.client import Client
from leader.api.transport import LeadershipResponse
from leader.base.clock import now_ns
from leader.errors import AgentUnreachable, LeadershipLost, UnknownElection, UsageError
from tests.support.polling import NS_PER_S, always, until
from tests.unit.api.fakes import FakeSource, not_leader_response, thread

LEASE_MS = 1000
MUST_END = {"event": "ends", "election": "default", "term": 4610}


def short_lease_source(**settings: object) -> FakeSource:
    """Return a fake agent with a short lease, most of which is always left."""
    return FakeSource(lease_ms=LEASE_MS, remaining_ms=900, **settings)


def test_leader_block_exposes_term_and_advancing_deadline(path: Path) -> None:
    """Each renewal extends the deadline, and the guard is registered while the block runs."""
    with thread(path, short_lease_source()) as served:
        with Client(path).run_while_leader() as lead:
            assert (lead.election, lead.node, lead.term, lead.reason) == ("default", "web-1", 4610, "")
            assert served.guards() == 1
            assert 0 < lead.remaining() <= 0.9
            deadline = lead.deadline
            assert abs(deadline - lead.remaining() - now_ns() / NS_PER_S) < 0.5
            until(lambda: lead.deadline > deadline, "the deadline moves on")
            assert not lead.lost.is_set()
        until(lambda: served.guards() == 0, "the agent knows that the work has ended")


def test_handover_notifies_block_immediately_and_waits_for_its_exit(path: Path) -> None:
    """`on_loss` is called once, well before the deadline. The block then raises when it exits."""
    reasons: list[str] = []
    with thread(path, short_lease_source()) as served:
        with pytest.raises(
            LeadershipLost,
            match=r"term 4610 was lost: this node hands .*; leave the rest of the work to the next leader",
        ) as caught:
            with Client(path, timeout=5).run_while_leader(on_loss=reasons.append) as lead:
                served.notify_guards(MUST_END)
                assert lead.lost.wait(10)
                assert lead.remaining() > 0
                until(lambda: reasons, "it is told")
                always(lambda: served.guards() == 1, "the hand-over waits", 0.2)
        until(lambda: served.guards() == 0, "the hand-over goes on")
    assert reasons == [lead.reason]
    assert caught.value.exit_code == 75


def test_block_is_notified_before_deadline_when_agent_exits(path: Path) -> None:
    """The connection closes, and no agent is left to confirm the lease."""
    client = Client(path)
    with thread(path, short_lease_source()):
        block = client.run_while_leader(grace=0.2)
        lead = block.__enter__()
    assert not lead.lost.is_set()
    assert lead.lost.wait(10)
    assert 0 < lead.remaining() <= 0.2
    with pytest.raises(LeadershipLost, match="no longer certain"):
        block.__exit__(None, None, None)


def test_leader_block_survives_quick_agent_restart(path: Path) -> None:
    """The guard reconnects, so a handover still waits for the block."""
    with thread(path, short_lease_source()):
        block = Client(path).run_while_leader(grace=0.1)
        lead = block.__enter__()
    with thread(path, short_lease_source()) as served:
        until(lambda: served.guards() == 1, "the new agent knows of the work")
        always(lambda: not lead.lost.is_set(), "the work goes on", 1.5 * LEASE_MS / 1000)
        block.__exit__(None, None, None)
        until(lambda: served.guards() == 0, "the agent knows that the work has ended")


class AgentRestartingClient(Client):
    """Restarts the agent between a failed guard reconnect and the next query, which gets "not leader"."""

    def __init__(self, path: Path, stack: ExitStack) -> None:
        super().__init__(path)
        self.path = path
        self.agent_is_down = False
        self._stack = stack

    async def _query_leadership(self, election: str, deadline_ns: int) -> LeadershipResponse:
        if not self.agent_is_down:
            return await super()._query_leadership(election, deadline_ns)
        self.agent_is_down = False
        self._stack.enter_context(thread(self.path, short_lease_source()))
        return not_leader_response(election)


def test_leader_block_ignores_not_leader_from_just_restarted_agent(path: Path) -> None:
    """The agent has not resumed its lease yet, and the guard has had no chance to reconnect."""
    with ExitStack() as stack:
        client = AgentRestartingClient(path, stack)
        with thread(path, short_lease_source()):
            block = client.run_while_leader(grace=0.1)
            lead = block.__enter__()
            client.agent_is_down = True
        until(lambda: not client.agent_is_down, "it has come back")
        always(lambda: not lead.lost.is_set(), "the work goes on", LEASE_MS / 1000)
        block.__exit__(None, None, None)


class DelayedResponseClient(AgentRestartingClient):
    """Receives "not leader" just as the query's timeout expires, which is `late_ns` later."""

    late_ns = 0

    async def _query_leadership(self, election: str, deadline_ns: int) -> LeadershipResponse:
        was_down, answer = self.agent_is_down, await super()._query_leadership(election, deadline_ns)
        if was_down:
            self.late_ns = deadline_ns - now_ns()
        return answer


def test_guard_can_reconnect_after_late_not_leader_response(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A restarted agent first answers the requests that were queued for it."""
    with ExitStack() as stack:
        client = DelayedResponseClient(path, stack)
        for module in (fastpath, watch):
            monkeypatch.setattr(module, "now_ns", lambda: now_ns() + client.late_ns)
        with thread(path, FakeSource(lease_ms=600_000, remaining_ms=540_000)):
            block = client.run_while_leader()
            lead = block.__enter__()
            client.agent_is_down = True
        until(lambda: client.late_ns, "it has come back")
        always(lambda: not lead.lost.is_set(), "the work goes on", LEASE_MS / 1000)
        block.__exit__(None, None, None)


def test_new_term_ends_leader_block(path: Path) -> None:
    """This holds although the same node still leads."""
    with (
        thread(path, short_lease_source()) as served,
        pytest.raises(LeadershipLost, match="with term 4611 now"),
    ):
        with Client(path).run_while_leader() as lead:
            served.source.term = 4611
            assert lead.lost.wait(10)


def test_not_leader_response_ends_block_only_near_deadline(path: Path) -> None:
    """This applies while the guard is connected."""
    with (
        thread(path, short_lease_source()) as served,
        pytest.raises(LeadershipLost, match="no longer certain"),
    ):
        with Client(path).run_while_leader(grace=0.2) as lead:
            deadline = lead.deadline
            served.source.leads = False
            assert lead.lost.wait(10)
            assert lead.deadline >= deadline
            assert lead.remaining() <= 0.2


def test_exception_in_leader_block_propagates_unchanged(path: Path) -> None:
    """This holds whether or not leadership was lost."""
    with thread(path, short_lease_source()) as served:
        with pytest.raises(ZeroDivisionError), Client(path).run_while_leader():
            raise ZeroDivisionError
        until(lambda: served.guards() == 0, "it has left")
        with pytest.raises(ZeroDivisionError), Client(path).run_while_leader() as lead:
            served.notify_guards(MUST_END)
            assert lead.lost.wait(10)
            raise ZeroDivisionError


def test_exception_in_on_loss_goes_to_thread_excepthook(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It is reported immediately, and the block still raises LeadershipLost."""
    reported: list[str] = []
    monkeypatch.setattr(threading, "excepthook", lambda report: reported.append(report.exc_type.__name__))

    def fail(_reason: str) -> None:
        raise ZeroDivisionError

    with thread(path, short_lease_source()) as served, pytest.raises(LeadershipLost):
        with Client(path).run_while_leader(on_loss=fail):
            served.notify_guards(MUST_END)
            until(lambda: reported, "it is reported")
    assert reported == ["ZeroDivisionError"]


def test_lease_monitor_crash_raises_leadership_lost(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Work must not continue unmonitored."""
    reported: list[object] = []
    monkeypatch.setattr(threading, "excepthook", reported.append)
    client = Client(path)
    with (
        thread(path, short_lease_source()),
        pytest.raises(LeadershipLost, match="monitoring the lease failed"),
    ):
        with client.run_while_leader() as lead:
            monkeypatch.setattr(lead._policy, "record_response", None)
            assert lead.lost.wait(10)
    assert len(reported) == 1


def test_run_while_leader_times_out_on_follower(path: Path) -> None:
    """A zero timeout tries once, and no guard stays registered."""
    with thread(path, short_lease_source(leads=False)) as served:
        for timeout in (0, 0.2):
            with pytest.raises(TimeoutError, match=r"did not lead default within 0\S* s: web-2 leads it"):
                Client(path).run_while_leader(timeout=timeout).__enter__()
        assert served.guards() == 0


def test_run_while_leader_without_timeout_waits_for_leadership(path: Path) -> None:
    """It also waits for an agent that is down."""
    terms: list[int] = []

    def work() -> None:
        with Client(path).run_while_leader() as lead:
            terms.append(lead.term)

    worker = threading.Thread(target=work)
    worker.start()
    with thread(path, short_lease_source(leads=False)) as served:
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
    with thread(path, short_lease_source()) as served:
        for grace in (-0.001, 0.501, float("nan"), float("inf")):
            with pytest.raises(UsageError, match="half of the lease, 1s"):
                Client(path).run_while_leader(grace=grace).__enter__()
        until(lambda: served.guards() == 0, "it has left")


@pytest.mark.parametrize("still_leader", [True, False])
def test_block_ending_after_deadline_rechecks_leadership(path: Path, *, still_leader: bool) -> None:
    """Another node may have led while the program stalled, unless the agent kept renewing the lease."""
    slow = FakeSource(lease_ms=60_000, remaining_ms=50_000)
    with thread(path, slow) as served:
        block = Client(path).run_while_leader()
        lead = block.__enter__()
        served.source.leads = still_leader
        lead._policy.until_ns = now_ns() - 1
        if still_leader:
            block.__exit__(None, None, None)
        else:
            with pytest.raises(LeadershipLost, match="the deadline passed"):
                block.__exit__(None, None, None)


def test_work_does_not_start_on_an_expired_confirmation(path: Path) -> None:
    """Leadership is confirmed after the guard is open, and that response may be late too (rule R6)."""

    class LateConfirmation(FakeSource):
        def leadership(self, election):
            status = super().leadership(election)
            return replace(status, remaining_ms=0) if self.guards.get(election) else status

    with thread(path, LateConfirmation()), pytest.raises(TimeoutError):
        with Client(path).run_while_leader(timeout=1):
            pytest.fail("the block started")
