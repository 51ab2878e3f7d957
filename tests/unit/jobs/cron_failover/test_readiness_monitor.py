"""What the monitor of cron tells the elections, the log and an operator. Its detector and policy are real."""

import asyncio
import logging
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MINUTE_NS, SECOND_NS
from leader.base.event_bus import AgentEventBus
from leader.base.scheduling import CoalescingTimer, RedisHeartbeatSchedule
from leader.config.load import from_document
from leader.election.rules.calls import HandoverAnnouncement
from leader.election.rules.events import CandidateNode
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.jobs.cron_failover import readiness_monitor
from leader.jobs.cron_failover.policy import CronHandoverPolicy, OperatorChoseThisNode
from leader.jobs.cron_failover.readiness_monitor import CronReadinessMonitor
from leader.model.cron_readiness import CronHandoverBlockReason, CronReadiness, CronReadinessReport
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.model.schedule import Schedule

LEASE_NS = 5 * SECOND_NS
LINES = CrontabInventory((GuardedCrontabLine("backup", schedule=Schedule("0 0 * * *", 1, 1)),))


class Node:
    """Node a, which is also its monitor's elector, driver, inventory, registry and cluster."""

    def __init__(self, directory, **election):
        quorum = {"instances": ["redis://r1"], "lease": "5s"}
        document = {"cluster": "prod", "quorum": quorum, "elections": {"default": election}}
        self.term, self.role_since, self.fed, self.is_disk_full = 0, clock.now_ns(), [], False
        self.current, self.cron_daemon = NodeCronSnapshot("a", NodeCronStatus(cron_running=True), LINES), None
        self.policy, self.events = CronHandoverPolicy("default", "a", LEASE_NS), AgentEventBus("a")
        self.entries, self.connected, self.proposals = {}, [], []
        self.electors, self.workers, self.hooks = {"default": self}, {}, SimpleNamespace(elections=())
        self.guards = SimpleNamespace(of=lambda _: self.connected, has_other_than_services=lambda _: True)
        self.questions = SimpleNamespace(last_asked_at=lambda: 0)
        self.monitor = CronReadinessMonitor(
            from_document(document, "leader.toml", node="a"),
            driver=self,
            inventory=self,
            cluster=self,
            jobs=SimpleNamespace(runs=SimpleNamespace(running=lambda _election: ())),
            workers={},
            registry=self,
            event_bus=self.events,
            policies={"default": self.policy},
            unsuitable_nodes=lambda _election: frozenset(),
            is_disk_full=lambda: self.is_disk_full,
            runtime_directory=directory,
            make_timer=CoalescingTimer,
        )

    @property
    def tenure(self):
        return SimpleNamespace(holder=SimpleNamespace(term=self.term)) if self.term else None

    def leads(self, _now):
        return bool(self.term)

    def leading_term(self, _now):
        return self.term

    def feed(self, _election, event):
        self.fed.append(event)
        if proposal := self.policy.on_event(event, self.term, self.role_since, clock.now_ns()):
            self.proposals.append((clock.now_ns(), proposal.successor))
            self.term = 0

    def nodes(self):
        return self.entries

    def inventories(self):
        return {"a": self.current}

    def set_cron(self, *, is_running):
        self.current = replace(self.current, status=NodeCronStatus(cron_running=is_running))
        self.monitor.on_inventory_change()

    def see(self, node, state, ago_ns=0):
        """Read another node's registration."""
        report, at = CronReadinessReport(state), clock.now_ns() - ago_ns
        self.entries[node] = at, SimpleNamespace(readiness={"default": report})
        candidate = CandidateNode(
            node, 100, contends=True, sees_majority=True, seen_at=at, policy_report=report
        )
        self.policy.update_candidates((candidate,), clock.now_ns())

    def logged(self):
        return [event["event"] for event in self.events.recent]


@pytest.fixture
async def node(tmp_path, virtual_clock):  # noqa: ARG001 - the timers are virtual
    """Provide a follower whose cron works."""
    return Node(tmp_path)


@pytest.mark.parametrize(
    ("sender", "successors", "is_chosen"),
    [
        ("a", {"default": "a"}, True),
        ("b", {"default": "a"}, False),
        ("b", {"default": "b"}, False),
        ("a", {"x": "a"}, False),
    ],
)
async def test_only_an_operators_choice_keeps_a_leader_without_cron(node, sender, successors, is_chosen):
    """Such a message names the successor as its sender. An ordinary hand-over names the leader."""
    node.term = 7
    node.set_cron(is_running=False)
    node.monitor.on_announcement(HandoverAnnouncement(sender, successors))
    assert (OperatorChoseThisNode() in node.fed) == is_chosen
    assert node.policy.memory.pinned_term == (7 if is_chosen else 0)


async def test_each_change_of_cron_is_passed_on_and_logged_once(node, caplog):
    """The first good result is no recovery."""
    for is_running in (True, True, False, False, True, True):
        node.set_cron(is_running=is_running)
    assert [str(event.state) for event in node.fed] == ["ready", "no-daemon", "ready"]
    assert node.logged() == ["cron-not-ready", "cron-ready"]
    assert ("cron is not running on a", logging.WARNING) in [
        (it.message, it.levelno) for it in caplog.records
    ]


async def test_unknown_state_is_no_recovery(node):
    """A scan that fails shows nothing about cron."""
    node.set_cron(is_running=False)
    node.current = NodeCronSnapshot("a")
    node.monitor.on_inventory_change()
    assert node.logged() == ["cron-not-ready"]


async def test_leader_without_cron_hands_over_as_its_grace_period_ends(node):
    """No poll is due at that moment."""
    node.guards.has_other_than_services = lambda _: False
    for _ in range(40):
        node.see("b", CronReadiness.READY)
        await asyncio.sleep(1)
    node.term, failed_at = 7, clock.now_ns()
    node.set_cron(is_running=False)
    for _ in range(3):
        await asyncio.sleep(3.5)
        node.see("b", CronReadiness.READY)
    assert node.proposals == [(failed_at + 9 * SECOND_NS, "b")]


@pytest.mark.parametrize("election", [{"follow_cron": False}, {"priority": 0}])
async def test_observer_and_election_without_follow_cron_are_not_monitored(tmp_path, election):
    """Calls and queries about them are harmless."""
    node = Node(tmp_path, **election)
    node.term, request = 7, JobClaimRequest("backup", "n", "a", "default", 0, 0, 0)
    node.set_cron(is_running=False)
    node.monitor.on_call(request)
    node.monitor.on_decision(request, None)
    assert (node.fed, node.monitor.handover_block("default")) == ([], None)
    assert not node.monitor.external_jobs("default")


@pytest.mark.parametrize(("ago_ns", "nodes"), [(LEASE_NS - 1, ["a", "b"]), (LEASE_NS, ["a"])])
async def test_faults_are_this_nodes_and_then_those_of_live_nodes(node, ago_ns, nodes):
    """The node's own registration is older than its state."""
    node.see("a", CronReadiness.NO_COMMAND)
    node.see("b", CronReadiness.NO_DAEMON, ago_ns)
    node.set_cron(is_running=False)
    assert [fault.node for fault in node.monitor.faults()] == nodes


@pytest.mark.parametrize(
    ("term", "services", "is_blocked"), [(0, [""], False), (7, ["worker"], False), (7, ["worker", ""], True)]
)
async def test_only_a_connected_guard_other_than_a_service_blocks_the_leader(
    node, term, services, is_blocked
):
    """After a reload, the policy assumes a guard that may reconnect."""
    node.term, node.connected = term, [SimpleNamespace(service=name) for name in services]
    node.set_cron(is_running=True)
    block = node.monitor.handover_block("default")
    assert (getattr(block, "reason", None) is CronHandoverBlockReason.GUARD) == is_blocked


@pytest.mark.parametrize(
    ("state", "is_chosen", "warning"),
    [
        (CronReadiness.READY, True, ""),
        (CronReadiness.NO_DAEMON, False, "no cron job runs until a node that is ready takes over"),
        (CronReadiness.NO_SPACE, True, "jobs may fail until you fix that or run `leader step-down` there"),
    ],
)
async def test_successor_with_a_fault_gets_a_warning(node, monkeypatch, state, is_chosen, warning):
    """If the operator chose it, it is told to keep leading."""
    announced = []

    async def announce(_workers, _election, successor, _timeout_ns):
        announced.append(successor)

    monkeypatch.setattr(readiness_monitor, "announce_operator_choice", announce)
    node.see("b", state)
    result = await node.monitor.confirm_successor("default", "b", is_chosen=is_chosen)
    assert (result.partition(": ")[2], announced) == (warning, ["b"] if is_chosen and warning else [])


@pytest.mark.parametrize(("by_hand", "jobs"), [(False, ["sync"]), (True, [])])
async def test_only_scheduled_calls_make_a_job_recurring(node, virtual_clock, by_hand, jobs):
    """The job is in no crontab of this leader."""
    node.term = 7
    for _ in range(3):
        virtual_clock.elapsed_ns += MINUTE_NS
        request = JobClaimRequest("sync", "n", "a", "default", clock.wall_ms(), 0, clock.now_ns())
        node.monitor.on_call(replace(request, by_hand=by_hand))
        node.monitor.on_inventory_change()
    assert list(node.monitor.external_jobs("default")) == jobs


async def test_state_is_polled_and_survives_a_restart(node, tmp_path):
    """The node ranks last while another one's cron works."""
    node.see("b", CronReadiness.READY)
    asyncio.get_running_loop().call_later(0.5, setattr, node, "is_disk_full", True)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(8):
            node.policy._lease_ns = MINUTE_NS
            await node.monitor.run(RedisHeartbeatSchedule(clock.now_ns(), SECOND_NS))
    assert [str(event.state) for event in node.fed] == ["ready", "no-space"]
    assert Node(tmp_path).policy.ranks_last(clock.now_ns())
