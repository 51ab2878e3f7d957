"""The shared checkpoint reports each `is-leader` run that no leader confirmed, and no other run."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.cron_failover.uncertain_run_checkpoint import CHECKPOINT_SCHEMA, IsLeaderCheckpoint
from leader.cron_failover.uncertain_run_checkpointer import IsLeaderCheckpointer
from leader.cron_failover.uncertain_runs import MAX_CALL_DELAY_MS, LeaderlessPeriod
from leader.inventory.cron_interruptions import CronDaemonObservation
from leader.inventory.model import (
    CronGuardCommand,
    CrontabInventory,
    GuardedCrontabLine,
    NodeCronSnapshot,
    NodeCronStatus,
)
from leader.inventory.schedule import DAY_MS
from leader.node.registry_entry import FEATURES
from leader.records.table import ReplicatedRecordTable

START_MS = 20_000 * DAY_MS
LEASE_S, STEP_S = 5, 0.5
LINE = GuardedCrontabLine("report", guard=CronGuardCommand.IS_LEADER)
EVERY_MINUTE = CrontabInventory((LINE,))


def at_ms(seconds: float) -> int:
    """Return the wall time of a second of the test."""
    return START_MS + round(seconds * 1000)


class VirtualCluster:
    """One shared table, and leaders that use it in turn. A run is due every 60 s."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.table = ReplicatedRecordTable(CHECKPOINT_SCHEMA)
        self.features = {"other": FEATURES}
        self.alive = {"other"}
        self.is_synced = True
        self.reported_s: list[int] = []
        """The due times of the reported runs."""

    def lead(  # noqa: PLR0913 - keyword arguments
        self,
        term: int,
        since_s: float,
        until_s: float,
        *,
        cron_started_s: float | None = -1000,
        inventory: CrontabInventory | None = EVERY_MINUTE,
        installed_s: float = -1000,
        follow_cron: bool = True,
        reloads: bool = False,
        hands_over: bool = False,
        lease_s: int = LEASE_S,
    ) -> IsLeaderCheckpointer:
        """Run one agent process as the leader. By default it crashes at `until_s`."""
        cron = None if cron_started_s is None else CronDaemonObservation(1, at_ms(cron_started_s), 0)
        status = NodeCronStatus(changed_ms=at_ms(installed_s), cron_running=cron is not None)
        node = NodeCronSnapshot("a", status, inventory)
        config = SimpleNamespace(
            node=SimpleNamespace(name="a"),
            quorum=SimpleNamespace(held_lease_ms=lease_s * 1000),
            elections={"default": SimpleNamespace(follow_cron=follow_cron)},
        )
        elector = SimpleNamespace(
            leads=lambda _: True, leading_term=lambda _: term, role_since=round(since_s * clock.SECOND_NS)
        )
        entries = {name: (0, SimpleNamespace(features=names)) for name, names in self.features.items()}
        checkpointer = IsLeaderCheckpointer(
            config,
            self.table,
            electors={"default": elector},
            inventory=SimpleNamespace(current=node, cron_daemon=cron, check_cron=lambda: None),
            registry=SimpleNamespace(nodes=lambda: entries),
            alive=lambda: self.alive,
            is_synced=lambda: self.is_synced,
        )
        for step in range(int((until_s - since_s) / STEP_S) + 1):
            self.now_s = since_s + step * STEP_S
            checkpointer.update(self._report, clock.wall_ms())
        if reloads:
            checkpointer.update(self._report, clock.wall_ms(), is_final=True)
        if hands_over:
            checkpointer.on_planned_handover(self._report, "default", term, clock.wall_ms())
        return checkpointer

    def _report(self, node: NodeCronSnapshot, _election: str, period: LeaderlessPeriod) -> None:
        due_times = node.surely_due_times(LINE, period.since_ms - MAX_CALL_DELAY_MS, period.until_ms)
        self.reported_s += [(due_ms - START_MS) // 1000 for due_ms in due_times]


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> VirtualCluster:
    """A cluster in virtual time."""
    cluster = VirtualCluster()
    monkeypatch.setattr(clock, "wall_ms", lambda: at_ms(cluster.now_s))
    monkeypatch.setattr(clock, "now_ns", lambda: round(cluster.now_s * clock.SECOND_NS))
    return cluster


@pytest.mark.parametrize(
    ("ended_s", "next_s", "reported_s"),
    [
        pytest.param(100, 310, [120, 180, 240, 300], id="long outage"),
        pytest.param(122, 128, [120], id="crash while cron may still call"),
        pytest.param(129.5, 135, [120], id="crash while the cron of a busy machine may still call"),
        pytest.param(130, 135, [], id="crash after the calls"),
        pytest.param(119, 120.5, [120], id="successor too late"),
        pytest.param(117, 117.5, [], id="successor in time"),
    ],
)
@pytest.mark.parametrize("term", [1, 2], ids=["resumed", "new term"])
def test_next_leader_reports_unconfirmed_runs_once(cluster, term, ended_s, next_s, reported_s):
    """The next leader has observed nothing, as after a reboot."""
    cluster.lead(1, 10, ended_s)
    cluster.lead(term, next_s, 500)
    assert cluster.reported_s == reported_s


@pytest.mark.parametrize(
    ("ended_s", "reported_s"), [(117, []), (122, [120]), (129.9, [120]), (130, []), (135, [])]
)
def test_planned_handover_confirms_minute_only_after_its_wait(cluster, ended_s, reported_s):
    """A forced hand-over does not wait, and a busy cron may call after it."""
    cluster.lead(1, 10, ended_s, hands_over=True)
    cluster.lead(2, ended_s + 0.5, 200)
    assert cluster.reported_s == reported_s


@pytest.mark.parametrize(
    ("resumed_s", "cron_started_s"),
    [(121, -1000), (119.5, 121), (119.5, None)],
    ids=["agent was down", "cron was down", "cron is down"],
)
def test_planned_handover_does_not_hide_preceding_fault(cluster, resumed_s, cron_started_s):
    """The hand-over waits for the due line, which the fault has already lost."""
    cluster.lead(1, 10, 119)
    cluster.lead(1, resumed_s, 130, cron_started_s=cron_started_s, hands_over=True)
    cluster.lead(2, 130.5, 200)
    assert cluster.reported_s == [120]


@pytest.mark.parametrize(
    "inventory", [EVERY_MINUTE, None, CrontabInventory()], ids=["lines", "unscanned", "empty"]
)
def test_outage_is_reported_if_first_leader_after_it_crashes(cluster, inventory):
    """That leader had no time to report it, or no lines."""
    cluster.lead(1, 10, 100)
    cluster.lead(2, 190, 192, inventory=inventory)
    cluster.lead(3, 200, 230)
    assert cluster.reported_s == [120, 180]


@pytest.mark.parametrize(("old_job", "reported_s"), [("report", [120, 180]), ("another", [])])
def test_new_crontab_file_hides_outage_only_if_its_lines_are_new(cluster, old_job, reported_s):
    """The next leader is a new machine, or rewrites its crontab at boot."""
    cluster.lead(1, 10, 100, inventory=CrontabInventory((replace(LINE, job=old_job),)))
    cluster.lead(2, 190, 230, installed_s=185)
    assert cluster.reported_s == reported_s


def test_successor_confirms_minute_right_after_taking_over(cluster):
    """The wait for the cause of a loss must not delay confirmations."""
    cluster.lead(1, 10, 118)
    cluster.lead(2, 119, 130, hands_over=True, lease_s=30)
    cluster.lead(3, 130.5, 150)
    assert cluster.reported_s == []


@pytest.mark.parametrize(("follow_cron", "reported_s"), [(True, [60, 120]), (False, [])])
def test_leader_without_visible_cron_confirms_only_without_follow_cron(cluster, follow_cron, reported_s):
    """It crashes before any other node learns that its cron is down."""
    cluster.lead(1, 10, 130, cron_started_s=None, follow_cron=follow_cron)
    cluster.lead(2, 140, 170)
    assert cluster.reported_s == reported_s


def test_leader_without_cron_reports_earlier_outage(cluster):
    """The alert must not wait for the repair of its cron."""
    cluster.lead(1, 10, 100)
    cluster.lead(2, 130, 200, cron_started_s=None)
    assert cluster.reported_s == [120]


def test_run_due_before_leaders_cron_started_is_reported(cluster):
    """At boot the agent may lead before cron runs."""
    cluster.lead(1, 10, 100)
    cluster.lead(2, 119, 150, cron_started_s=120.2)
    assert cluster.reported_s == [120]


@pytest.mark.parametrize(
    ("ended_s", "resumed_s", "reported_s"),
    [(116.5, 117.5, []), (130, 133, []), (116.5, 121, [120])],
    ids=["before the minute", "after the calls", "slow, into the minute"],
)
def test_reload_is_reported_only_if_it_spans_a_due_time(cluster, ended_s, resumed_s, reported_s):
    """A reload waits while a line is due. If it is slow, the lease file may expire before it ends."""
    cluster.lead(1, 10, ended_s, reloads=True)
    cluster.lead(1, resumed_s, 200)
    assert cluster.reported_s == reported_s


def test_reload_does_not_hide_preceding_crash(cluster):
    """All three processes lead in the same term."""
    cluster.lead(1, 10, 119)
    cluster.lead(1, 123, 130, reloads=True)
    cluster.lead(1, 131, 200)
    assert cluster.reported_s == [120]


@pytest.mark.parametrize(
    ("alive", "reported_s"), [({"other"}, []), (set(), [120, 180])], ids=["alive", "dead"]
)
def test_checkpoint_is_unused_while_older_agent_is_alive(cluster, alive, reported_s):
    """It may have led between the two terms, without confirming anything."""
    cluster.lead(1, 10, 70)
    cluster.features, cluster.alive = {"other": ()}, alive
    cluster.lead(1, 71, 100)
    cluster.features = {"other": FEATURES}
    cluster.lead(3, 200, 230)
    assert cluster.reported_s == reported_s


@pytest.mark.parametrize(
    "inventory",
    [None, CrontabInventory((replace(LINE, guard=CronGuardCommand.ONCE),))],
    ids=["scanning is off", "only once lines"],
)
def test_runs_under_leader_that_cannot_confirm_are_not_reported(cluster, inventory):
    """Its cron may well have started the jobs."""
    cluster.lead(1, 10, 70)
    cluster.lead(2, 71, 250, inventory=inventory)
    cluster.lead(3, 251, 280)
    assert cluster.reported_s == []


def test_no_checkpoint_is_written_before_first_sync(cluster):
    """It would replace the one that shows the outage."""
    cluster.is_synced = False
    cluster.lead(1, 10, 70)
    assert not cluster.table


def test_checkpoint_from_future_is_ignored_and_replaced(cluster):
    """The leader reports from its own observations instead, and later outages are found again."""
    cluster.table.put("default", IsLeaderCheckpoint(1, "b", at_ms(86_400), "digest"))
    checkpointer = cluster.lead(2, 70, 70, inventory=None)
    assert not checkpointer.has_checked("default", LeaderlessPeriod(at_ms(50), at_ms(70), "b", "a", 2))
    cluster.lead(2, 71, 100)
    cluster.lead(3, 130, 160)
    assert cluster.reported_s == [120]


@pytest.mark.parametrize(("since_s", "reported_s"), [(110, []), (170, [120, 180])])
def test_report_with_cause_replaces_checkpoint_report_only_if_complete(cluster, since_s, reported_s):
    """The new leader has learned that the previous leader's cron failed at `since_s`."""
    cluster.lead(1, 10, 100)
    period = LeaderlessPeriod(at_ms(since_s), at_ms(190), "b", "a", 2)
    cluster.lead(2, 190, 191).on_reported("default", period, NodeCronSnapshot("a", inventory=EVERY_MINUTE))
    cluster.lead(2, 190, 230)
    assert cluster.reported_s == reported_s


@pytest.mark.parametrize(
    "change", [{"term": "1"}, {"checked_ms": -1}, {"checked_ms": 2**60}, {"node": "\x1b"}]
)
def test_malformed_checkpoint_is_rejected(change):
    """A Redis server may return anything. Unknown keys are ignored, because a later version may add some."""
    values = {"term": 1, "node": "a", "checked_ms": 2, "lines_digest": "0f", "new": 3}
    assert CHECKPOINT_SCHEMA.decode(values) == IsLeaderCheckpoint(1, "a", 2, "0f")
    with pytest.raises(ValueError, match="invalid"):
        CHECKPOINT_SCHEMA.decode(values | change)
