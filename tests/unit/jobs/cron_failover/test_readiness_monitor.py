"""What the monitor of cron tells the elections, the log and an operator. Its detector and policy are real."""

import asyncio
import logging
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS, MINUTE_MS, MINUTE_NS, SECOND_NS
from leader.base.event_bus import AgentEventBus
from leader.base.scheduling import CoalescingTimer, RedisHeartbeatSchedule
from leader.config.load import from_document
from leader.election.rules.calls import HandoverAnnouncement
from leader.election.rules.events import CandidateNode
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.jobs.cron_failover import readiness_monitor
from leader.jobs.cron_failover.policy import CronHandoverPolicy, OperatorChoseThisNode
from leader.jobs.cron_failover.readiness_monitor import CronReadinessMonitor
from leader.jobs.cron_failover.waiting_calls import CallAnnouncement, WaitingCall
from leader.model.cron_readiness import CronHandoverBlockReason, CronReadiness, CronReadinessReport
from leader.model.inventory import CronGuardCommand, CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import CronDaemonObservation, NodeCronSnapshot, NodeCronStatus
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
        self.others, self.running, self.holder = {}, [], None
        self.election_state = SimpleNamespace(current_holder=lambda _now: self.holder)
        self.electors, self.workers, self.hooks = {"default": self}, {}, SimpleNamespace(elections=())
        self.guards = SimpleNamespace(of=lambda _: self.connected, has_other_than_services=lambda _: True)
        self.questions = SimpleNamespace(last_asked_at=lambda: 0)
        self.monitor = CronReadinessMonitor(
            from_document(document, "leader.toml", node="a"),
            driver=self,
            inventory=self,
            cluster=self,
            jobs=SimpleNamespace(runs=SimpleNamespace(running=lambda _election: self.running)),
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
        return {"a": self.current, **self.others}

    def set_cron(self, *, is_running):
        self.current = replace(self.current, status=NodeCronStatus(cron_running=is_running))
        self.monitor.on_inventory_change()

    def install(self, line, **inventory):
        """Give this node and node b the same crontab."""
        self.current = replace(self.current, inventory=CrontabInventory((line,), **inventory))
        self.others["b"] = replace(self.current, node="b")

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


EVERY_MINUTE = GuardedCrontabLine("sync")
CLAIMING = replace(EVERY_MINUTE, guard=CronGuardCommand.IS_LEADER, is_claiming=True)
PERSONAL = replace(CLAIMING, may_claim=False)


async def wait_for_next_minute(node, seconds):
    """Poll every second until that many seconds into the next minute, and return the minute's start."""
    minute_ms = clock.wall_ms() - clock.wall_ms() % MINUTE_MS + MINUTE_MS
    while clock.wall_ms() < minute_ms + seconds * 1000:
        await asyncio.sleep(1 - clock.wall_ms() % 1000 / 1000)
        node.monitor.on_inventory_change()
    return minute_ms


async def test_missing_call_is_noticed_at_second_15_and_saved(node, tmp_path):
    """No poll is due at that moment. A restarted agent still knows it."""
    node.install(EVERY_MINUTE)
    await wait_for_next_minute(node, 12)
    await asyncio.sleep(3.5)
    restarted = Node(tmp_path)
    restarted.monitor.on_inventory_change()
    assert node.fed[-1].state is restarted.fed[-1].state is CronReadiness.SILENT


@pytest.mark.parametrize(("new_pid", "state"), [(1, CronReadiness.SILENT), (2, CronReadiness.READY)])
async def test_restarted_daemon_is_not_expected_to_call_in_that_minute(node, new_pid, state):
    """A restart shows in its process ID."""
    node.install(EVERY_MINUTE)
    node.cron_daemon = CronDaemonObservation(1, 0, 0)
    await wait_for_next_minute(node, 10)
    node.cron_daemon = CronDaemonObservation(new_pid, clock.wall_ms(), 0)
    await asyncio.sleep(5.5)
    assert node.fed[-1].state is state


async def test_running_job_is_not_expected_to_be_called_by_a_cron_that_skips_it(node):
    """The runs come from the job coordinator."""
    node.install(EVERY_MINUTE, skips_running_lines=True)
    node.running = [SimpleNamespace(job="sync")]
    await wait_for_next_minute(node, 20)
    assert node.logged() == []


@pytest.mark.parametrize(("change_h", "is_silent"), [(-4, True), (-2, False), (2, False), (4, True)])
async def test_missing_call_is_no_evidence_within_three_hours_of_summer_time(
    node, monkeypatch, change_h, is_silent
):
    """The machine's time zone counts, whatever the scan has found."""
    change_s = (clock.wall_ms() + change_h * HOUR_MS) // 1000
    zone = SimpleNamespace(localtime=lambda at_s: SimpleNamespace(tm_gmtoff=3600 * (at_s >= change_s)))
    monkeypatch.setattr(readiness_monitor, "time", zone)
    node.install(EVERY_MINUTE)
    await wait_for_next_minute(node, 15)
    assert (node.fed[-1].state is CronReadiness.SILENT) == is_silent


@pytest.mark.parametrize(
    ("sender", "election", "has_asked", "callers"),
    [
        ("b", "default", False, {"b"}),
        ("b", "default", True, None),
        ("a", "default", False, None),
        ("unknown", "default", False, None),
        ("b", "other", False, None),
    ],
)
async def test_registered_nodes_waiting_call_shows_a_silent_cron_at_once(
    node, sender, election, has_asked, callers
):
    """It is second 25, and the line is `is-leader`. After a question on this node, it may have run here."""
    node.install(CLAIMING)
    node.questions.last_asked_at = clock.now_ns if has_asked else int
    minute_ms = await wait_for_next_minute(node, 25)
    node.monitor.on_calls_announced(CallAnnouncement(sender, election, (WaitingCall("sync", minute_ms),)))
    assert [event.callers for event in node.fed if event.state.is_fault] == ([callers] if callers else [])


async def test_end_of_a_silence_is_logged_as_a_recovery_without_a_scan_too(node):
    """The state is then unknown, and never ready."""
    node.install(EVERY_MINUTE)
    await wait_for_next_minute(node, 15)
    assert node.logged() == ["cron-not-ready"]
    node.term, node.current = 7, NodeCronSnapshot("a")
    node.monitor.on_call(JobClaimRequest("sync", "n", "a", "default", clock.wall_ms(), 0, 0))
    node.monitor.on_inventory_change()
    assert (node.fed[-1].state, node.logged()) == (CronReadiness.UNKNOWN, ["cron-not-ready", "cron-ready"])


@pytest.mark.parametrize(
    ("leader", "decision", "announced"),
    [
        pytest.param("b", {}, [], id="answered"),
        pytest.param("", {}, [(1, "external")], id="no leader has the job"),
        pytest.param("b", {"by_hand": True}, [(s, "waiting") for s in range(10, 26)], id="unanswered"),
    ],
)
async def test_follower_announces_a_call_that_waits_or_that_the_leader_lacks(
    tmp_path, monkeypatch, virtual_clock, leader, decision, announced
):
    """A waiting call is repeated every second. The end of a manual call does not answer it."""
    seen = []

    def encode(announcement):
        seen.append(
            (virtual_clock.elapsed_ns // SECOND_NS, "waiting" if announcement.waiting else "external")
        )

    monkeypatch.setattr("leader.jobs.cron_failover.call_announcer.encode_calls", encode)
    node = Node(tmp_path)
    node.install(EVERY_MINUTE)
    node.holder = SimpleNamespace(node=leader) if leader else None
    task = asyncio.create_task(node.monitor.announce_calls())
    request = JobClaimRequest("sync", "n", "a", "default", clock.wall_ms(), 0, 0)
    node.monitor.on_call(request)
    node.monitor.on_decision(replace(request, **decision), None)
    await asyncio.sleep(30)
    assert (task.cancel(), seen) == (True, announced)


@pytest.mark.parametrize(
    ("other", "is_disk_full", "state"),
    [
        ("b", False, CronReadiness.READY),
        ("b", True, CronReadiness.NO_SPACE),
        ("unscanned", True, CronReadiness.UNKNOWN),
    ],
)
async def test_personal_lines_decide_if_every_live_candidate_has_one(node, other, is_disk_full, state):
    """A full disk matters only to a cron that is otherwise ready."""
    node.install(PERSONAL)
    node.see(other, CronReadiness.READY)
    node.is_disk_full = is_disk_full
    node.set_cron(is_running=False)
    node.set_cron(is_running=True)
    assert ([CronReadiness.UNKNOWN] + [event.state for event in node.fed])[-1] is state


async def test_hooks_block_the_hand_over(node):
    """It would run them."""
    node.term, node.hooks.elections = 7, ("default",)
    node.set_cron(is_running=True)
    assert node.monitor.handover_block("default").reason is CronHandoverBlockReason.HOOKS


@pytest.mark.parametrize(("term", "levels"), [(0, [logging.INFO]), (7, [logging.INFO, logging.WARNING])])
async def test_missing_crontab_is_a_warning_only_on_a_leader_that_cannot_hand_over(
    node, caplog, term, levels
):
    """A follower may lack it on purpose."""
    caplog.set_level(logging.INFO, logger="leader")
    node.term, node.current = term, replace(node.current, inventory=CrontabInventory())
    node.see("b", CronReadiness.READY)
    node.monitor.on_inventory_change()
    await asyncio.sleep(10)
    assert [record.levelno for record in caplog.records] == levels


@pytest.mark.parametrize(("state", "seconds"), [("ready", [0, 7, 14]), ("no-daemon", [0, 7, 8, 12, 16])])
async def test_polling_is_faster_during_a_fault_and_ends_with_the_task(node, virtual_clock, state, seconds):
    """The end of a fault raises no event."""
    polls = []
    node.questions.last_asked_at = lambda: polls.append(virtual_clock.elapsed_ns / SECOND_NS) or 0
    virtual_clock.wall_step_ms = 20_000 - clock.wall_ms() % MINUTE_MS  # between the checks of due calls
    node.current = replace(node.current, status=NodeCronStatus(cron_running=state == "ready"))
    task = asyncio.create_task(node.monitor.run(RedisHeartbeatSchedule(clock.now_ns(), SECOND_NS)))
    await asyncio.sleep(17)
    task.cancel()
    await asyncio.sleep(60)
    assert polls == seconds
