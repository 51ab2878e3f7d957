"""The shared checkpoint reports each `is-leader` run that no leader confirmed, and no other run."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.capacity import MAX_LINES
from leader.base.durations import DAY_MS, SECOND_NS
from leader.election.rules.events import LeadershipEndCause
from leader.jobs.missed_runs import service
from leader.jobs.missed_runs.gaps import MAX_CALL_DELAY_MS, LeaderlessPeriod, find_uncertain_runs
from leader.jobs.missed_runs.lease_check import IsLeaderCheckpoint, date_lines
from leader.jobs.missed_runs.records import IS_LEADER_LINES_SCHEMA, LEASE_CHECK_SCHEMA
from leader.model.cron_readiness import CronReadiness
from leader.model.inventory import CronGuardCommand, CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import CronDaemonObservation, NodeCronSnapshot, NodeCronStatus
from leader.model.schedule import Schedule
from leader.records.table import ReplicatedRecordTable

START_MS = 20_000 * DAY_MS
LEASE_S, STEP_S = 5, 0.5
LINE = GuardedCrontabLine("report", guard=CronGuardCommand.IS_LEADER)
EVERY_MINUTE = CrontabInventory((LINE,))
OTHER_LINE = replace(LINE, job="other")


def at_ms(seconds: float) -> int:
    """Return the wall time of a second of the test."""
    return START_MS + round(seconds * 1000)


class VirtualCluster:
    """One shared table, and leaders that use it in turn. A run is due every 60 s."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.now_s = 0.0
        self.table = ReplicatedRecordTable(LEASE_CHECK_SCHEMA)
        self.line_dates = ReplicatedRecordTable(IS_LEADER_LINES_SCHEMA)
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
        observed: Sequence[LeaderlessPeriod] = (),
    ) -> None:
        """Run one agent process as the leader. By default it crashes at `until_s`."""
        cron = None if cron_started_s is None else CronDaemonObservation(1, at_ms(cron_started_s), 0)
        status = NodeCronStatus(changed_ms=at_ms(installed_s), cron_running=cron is not None)
        node = NodeCronSnapshot("a", status, inventory)
        config = SimpleNamespace(
            cluster="prod",
            node=SimpleNamespace(name="a"),
            quorum=SimpleNamespace(held_lease_ms=lease_s * 1000),
            elections={"default": SimpleNamespace(follow_cron=follow_cron)},
        )
        view = SimpleNamespace(
            leading_term=lambda _election: term,
            alive=lambda: self.alive,
        )
        elector = SimpleNamespace(role_since=round(since_s * SECOND_NS))
        recorder = service.PossiblyMissedRunRecorder(
            config,
            self._directory,
            checkpoints=self.table,
            line_histories=self.line_dates,
            cluster=view,
            cron=SimpleNamespace(current=node, cron_daemon=cron, check_cron=lambda: None),
            driver=SimpleNamespace(electors={"default": elector}),
            registry=None,
            event_bus=SimpleNamespace(publish=lambda *_, **_fields: None),
            is_synced=lambda: self.is_synced,
            is_restart=False,
        )
        recorder.gaps.pending.extend(("default", period) for period in observed)
        for step in range(int((until_s - since_s) / STEP_S) + 1):
            self.now_s = since_s + step * STEP_S
            recorder.update()
        if reloads:
            recorder.update(is_final=True)
        if hands_over:
            cause = LeadershipEndCause.HANDED_OVER
            recorder.on_event({"event": "lost", "election": "default", "term": term, "cause": cause})

    def find_uncertain_runs(
        self, node: NodeCronSnapshot, election: str, since_ms: int, until_ms: int
    ) -> list[GuardedCrontabLine]:
        """Find the lines of a report, and note the due times, which the report lacks."""
        due_times = node.surely_due_times(LINE, since_ms - MAX_CALL_DELAY_MS, until_ms)
        self.reported_s += [(due_ms - START_MS) // 1000 for due_ms in due_times]
        return find_uncertain_runs(node, election, since_ms, until_ms)


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> VirtualCluster:
    """A cluster in virtual time."""
    cluster = VirtualCluster(tmp_path)
    monkeypatch.setattr(service, "find_uncertain_runs", cluster.find_uncertain_runs)
    monkeypatch.setattr(clock, "wall_ms", lambda: at_ms(cluster.now_s))
    monkeypatch.setattr(clock, "now_ns", lambda: round(cluster.now_s * SECOND_NS))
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


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param((), (OTHER_LINE,), id="added"),
        pytest.param((OTHER_LINE,), (), id="removed"),
        pytest.param(
            (OTHER_LINE,), (replace(OTHER_LINE, schedule=Schedule("0-59 * * * *")),), id="rescheduled"
        ),
    ],
)
def test_edit_of_another_line_during_outage_hides_no_run(cluster, before, after):
    """The edit changes the date of the whole file."""
    cluster.lead(1, 10, 100, inventory=CrontabInventory((LINE, *before)))
    cluster.lead(2, 190, 230, inventory=CrontabInventory((LINE, *after)), installed_s=185)
    assert cluster.reported_s == [120, 180]


def test_line_added_while_cron_is_down_is_reported_only_from_its_installation(cluster):
    """The checkpoint stays behind meanwhile, although it has the new line's digest."""
    cluster.lead(1, 10, 100, cron_started_s=None, inventory=CrontabInventory((OTHER_LINE,)))
    cluster.lead(1, 10, 130, cron_started_s=None, installed_s=100)
    cluster.lead(2, 190, 230, installed_s=185)
    assert cluster.reported_s == [180]


@pytest.mark.parametrize(
    ("older_lines", "reported_s"), [((LINE,), [120, 180]), ((OTHER_LINE,), [])], ids=["same", "different"]
)
def test_only_the_digest_counts_after_an_older_leader_changed_the_lines(cluster, older_lines, reported_s):
    """Version 0.3 writes the checkpoint, but not the dates."""
    cluster.lead(1, 10, 40, inventory=CrontabInventory((LINE, OTHER_LINE)))
    outdated = cluster.line_dates["default"]
    cluster.lead(2, 41, 100, inventory=CrontabInventory(older_lines))
    cluster.line_dates.put("default", outdated)
    cluster.lead(3, 190, 230, installed_s=185)
    assert cluster.reported_s == reported_s


def test_dates_are_not_rewritten_while_the_lines_are_unchanged(cluster):
    """The record may be large. The second leader's file is newer."""
    cluster.lead(1, 10, 40)
    record = cluster.line_dates.records["default"]
    cluster.lead(2, 41, 200, installed_s=35)
    assert cluster.line_dates.records["default"] == record


def test_dates_of_max_lines_fit_into_their_record():
    """The record also has the digest for which they are valid."""
    lines = tuple(replace(LINE, job=f"job-{number}") for number in range(MAX_LINES))
    node = NodeCronSnapshot("a", NodeCronStatus(changed_ms=clock.MAX_WALL_MS), CrontabInventory(lines))
    writer, reader = (
        ReplicatedRecordTable(IS_LEADER_LINES_SCHEMA),
        ReplicatedRecordTable(IS_LEADER_LINES_SCHEMA),
    )
    writer.put("default", date_lines(node, "default", None, None, 0)[1])
    reader.receive(writer.records["default"])
    assert len(reader["default"].lines) == MAX_LINES
    assert reader["default"] == writer["default"]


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
    cluster.lead(2, 70, 100, observed=[LeaderlessPeriod(at_ms(50), at_ms(70), "b", "a", 2)])
    cluster.lead(3, 130, 160)
    assert cluster.reported_s == [60, 120]


@pytest.mark.parametrize(("ended_s", "reported_s"), [(100, [120, 180]), (135, [180])])
def test_observed_gap_is_left_to_the_checkpoint(cluster, ended_s, reported_s):
    """The new leader's observations may have a hole, in which the previous one confirmed a minute."""
    cluster.lead(1, 10, ended_s)
    cluster.lead(2, 190, 230, observed=[LeaderlessPeriod(at_ms(100), at_ms(190), "b", "a", 2)])
    assert cluster.reported_s == reported_s


@pytest.mark.parametrize(("since_s", "reported_s"), [(110, [120, 180]), (170, [180, 120, 180])])
def test_report_with_cause_replaces_checkpoint_report_only_if_complete(cluster, since_s, reported_s):
    """The new leader has learned that the previous leader's cron failed at `since_s`."""
    cluster.lead(1, 10, 100)
    period = LeaderlessPeriod(at_ms(since_s), at_ms(190), "b", "a", 2, CronReadiness.NO_DAEMON)
    cluster.lead(2, 190, 230, observed=[period])
    assert cluster.reported_s == reported_s


@pytest.mark.parametrize(
    "change", [{"term": "1"}, {"checked_ms": -1}, {"checked_ms": 2**60}, {"node": "\x1b"}]
)
def test_malformed_checkpoint_is_rejected(change):
    """A Redis server may return anything. Unknown keys are ignored, because a later version may add some."""
    values = {"term": 1, "node": "a", "checked_ms": 2, "lines_digest": "0f", "new": 3}
    assert LEASE_CHECK_SCHEMA.decode(values) == IsLeaderCheckpoint(1, "a", 2, "0f")
    with pytest.raises(ValueError, match="invalid"):
        LEASE_CHECK_SCHEMA.decode(values | change)


def test_covered_span_outlasts_a_change_of_leader_but_not_a_leader_of_0_8(cluster: VirtualCluster) -> None:
    """Such a leader writes the checkpoint without the field. The displays trust nothing before the span."""
    cluster.lead(1, 20, 100)
    cluster.lead(2, 101, 160)
    checkpoint = cluster.table.get("default")
    assert checkpoint.covered_since_ms == at_ms(20)
    released = LEASE_CHECK_SCHEMA.encode(checkpoint)
    del released["covered_since_ms"]
    cluster.table.put("default", LEASE_CHECK_SCHEMA.decode(released))
    cluster.lead(3, 161, 220)
    assert cluster.table.get("default").covered_since_ms == checkpoint.checked_ms
