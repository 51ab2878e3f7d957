"""Missed runs are reported despite unrelated doubt, with real crontab scans and simulated time."""

import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.capacity import MAX_LINES
from leader.base.durations import HOUR_MS, MILLISECOND_NS, MINUTE_MS, SECOND_MS, SECOND_NS
from leader.base.steps import run_at_once
from leader.config.load import from_document
from leader.jobs.crontab.dialects import DEBIAN
from leader.jobs.crontab.host import local_host
from leader.jobs.crontab.scanner import CrontabScanner
from leader.jobs.inventory.local_inventory import LocalCrontabInventory
from leader.jobs.missed_runs.line_history import MAX_REMEMBERED_LINES, LineHistory, RememberedLine
from leader.jobs.missed_runs.records import LINE_HISTORY_SCHEMA, SCHEDULE_CHECK_SCHEMA
from leader.jobs.missed_runs.schedule_check import DueRun, MissedRunCheckpoint
from leader.model.inventory import CronGuardCommand, CrontabInventory, CrontabIssue
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.node_cron import NodeCronSnapshot
from leader.model.schedule import UTC
from leader.records.table import ReplicatedRecordTable
from tests.simulation.alert_cluster import START_MS, AlertCluster, CronEntry
from tests.support.inventories import CrontabTree

PAY, OTHER = CronEntry("pay", daily_at=60), CronEntry("other", daily_at=90)
HOST = replace(local_host(), cron=DEBIAN, socket="/run/leader/leader.sock")
ODD_CRONTABS = {
    "variable": "0 12 * * * root for DB in shop blog; do leader once backup-$DB -- true; done\n",
    "malformed": "61 12 * * * root leader once backup -- true\n",
    "too many lines": "".join(f"0 12 * * * root leader once job{n} -- true\n" for n in range(MAX_LINES)),
    "too many bytes": "#" * 2_100_000,
}


def notified_misses(cluster: AlertCluster, minutes: int) -> list[str]:
    """Run for a while; return the job of each notification of a missed run."""
    cluster.run(minutes)
    problems = (entry.alert.problem for _, entry in cluster.messages if entry.reports_problem)
    return [problem.job for problem in problems if problem.kind == "missed"]


def set_inventory(cluster: AlertCluster, names: str, inventory: CrontabInventory) -> None:
    """Replace the scan result of these machines."""
    for name in names:
        cluster.machines[name].inventory = replace(cluster.machines[name].inventory, inventory=inventory)


def set_status(cluster: AlertCluster, **fields: object) -> None:
    """Change the cron status of all machines."""
    for machine in cluster.machines.values():
        machine.inventory = replace(machine.inventory, status=replace(machine.inventory.status, **fields))


def outage(cluster: AlertCluster, hours: int) -> None:
    """Let time pass with all machines off, then boot them."""
    cluster.now_ms += hours * HOUR_MS
    cluster.boot("".join(cluster.machines))


@pytest.mark.parametrize(
    ("case", "is_cron_hung"), [*((case, True) for case in ODD_CRONTABS), ("variable", False)]
)
def test_uncalled_run_is_reported_although_another_crontab_is_not_understood(
    tmp_path: Path, case: str, *, is_cron_hung: bool
) -> None:
    """The other file is scanned first."""
    tree = CrontabTree(tmp_path)
    tree.write(ODD_CRONTABS[case], "/etc/cron.d/backup")
    tree.write("0 1 * * * root leader once pay -- true\n", "/etc/cron.d/pay")
    inventory = CrontabScanner(tree.root, HOST, ("default",), UTC, lambda *_: ()).scan()
    assert not inventory.is_complete
    cluster = AlertCluster([PAY], "a")
    set_inventory(cluster, "a", inventory)
    cluster.machines["a"].is_cron_hung = is_cron_hung
    cluster.now_ms += 55 * MINUTE_MS
    assert notified_misses(cluster, 8) == ["pay"] * is_cron_hung


def test_rescheduled_job_is_not_missed_if_leaders_scan_is_incomplete() -> None:
    """The leader ran its own version of the line two minutes earlier."""
    cluster = AlertCluster([PAY], "ab")
    cluster.install("a", [CronEntry("pay", daily_at=58)])
    inventory = cluster.machines["a"].inventory.inventory
    set_inventory(cluster, "a", replace(inventory, scan_errors=(CrontabIssue("unresolved"),)))
    cluster.machines["b"].is_cron_hung = True  # so that only the schedule check can report a miss
    assert notified_misses(cluster, 80) == []


def test_outage_is_reported_after_rescan_that_spans_first_check() -> None:
    """The check must not pass over the outage while all inventories are stale."""
    cluster = AlertCluster([PAY])
    outage(cluster, 10)
    set_status(cluster, is_stale=True)
    assert notified_misses(cluster, 5) == []
    set_status(cluster, is_stale=False)
    assert notified_misses(cluster, 5) == ["pay"]


def test_schedule_check_starts_in_the_minute_of_the_first_scan() -> None:
    """A check before the scan must not postpone it past the next minute's runs."""
    cluster = AlertCluster([PAY], "a")
    cluster.checkpoints.clear()
    cluster.now_ms += MINUTE_MS
    checker, state = cluster.machines["a"].schedule_checker, cluster.state("a")
    run_at_once(checker.check(replace(state, inventories={})))
    assert not cluster.checkpoints
    run_at_once(checker.check(state))
    assert "default" in cluster.checkpoints


@pytest.mark.parametrize("are_machines_new", [False, True])
def test_miss_is_found_again_after_crash_before_it_was_stored(*, are_machines_new: bool) -> None:
    """On new machines, only the line history shows that the run was due."""
    cluster = AlertCluster([PAY])
    outage(cluster, 3)
    if are_machines_new:
        replace_machines(cluster, [PAY])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cluster, "record", lambda *_: sys.exit())
        with pytest.raises(SystemExit):
            cluster.run(5)
    outage(cluster, 0)
    assert notified_misses(cluster, 15) == ["pay"]


@pytest.mark.parametrize(
    ("outage_hours", "step_s", "suspend_s", "expected"),
    [
        pytest.param(10, 60, 0, ["pay"], id="step after a long outage"),
        pytest.param(2, -60, 0, ["pay"], id="step after a short outage"),
        pytest.param(2, 6, 0, ["pay"], id="small step"),
        pytest.param(0, 0, 36_000, ["pay"], id="suspend"),
        pytest.param(0, 36_000, 0, [], id="step to a time that may be wrong"),
    ],
)
def test_clock_step_hides_only_runs_that_it_jumped_over(
    monkeypatch: pytest.MonkeyPatch, outage_hours: int, step_s: int, suspend_s: int, expected: list[str]
) -> None:
    """The real local inventory observes the step on injected clocks."""
    cluster = AlertCluster([PAY])
    outage(cluster, outage_hours)
    config = from_document({"cluster": "prod", "quorum": {"instances": ["redis://127.0.0.1"]}}, "", node="a")
    with monkeypatch.context() as patch:
        patch.setattr(clock, "wall_ns", lambda: cluster.now_ms * MILLISECOND_NS)
        patch.setattr(clock, "monotonic_ns", lambda: 0)
        patch.setattr(clock, "now_ns", lambda: 0)
        heartbeats = SimpleNamespace(interval_ns=SECOND_NS)
        local = LocalCrontabInventory(config, Path(HOST.socket), heartbeats, Path("/nonexistent"))
        cluster.now_ms += (step_s + suspend_s) * SECOND_MS
        patch.setattr(clock, "now_ns", lambda: suspend_s * SECOND_NS)
        local._check_clock()
    status = local.current.status
    assert status.any_step_ms == cluster.now_ms
    set_status(
        cluster, clock_stepped_ms=status.clock_stepped_ms, clock_step_start_ms=status.clock_step_start_ms
    )
    assert notified_misses(cluster, 5) == expected


def replace_machines(cluster: AlertCluster, crontab: list[CronEntry]) -> None:
    """Give all machines a crontab without any memory of earlier ones, as on new machines."""
    for name, machine in cluster.machines.items():
        machine.inventory = NodeCronSnapshot(name)
        cluster.install(name, crontab)


@pytest.mark.parametrize(
    ("first_crontab", "delay_minutes", "expected"),
    [
        pytest.param([PAY], 0, ["pay"], id="installed before the boot"),
        pytest.param([], 4, ["pay"], id="installed after the first check"),
        pytest.param([OTHER], 30, ["pay"], id="installed after another crontab"),
        pytest.param([OTHER], 70, [], id="removed and added again later"),
    ],
)
def test_run_due_while_scaled_to_zero_is_reported_by_new_machines(
    first_crontab: list[CronEntry], delay_minutes: int, expected: list[str]
) -> None:
    """The other job is new, so its run during the outage was not due."""
    cluster = AlertCluster([PAY])
    outage(cluster, 3)
    replace_machines(cluster, first_crontab)
    cluster.run(delay_minutes)
    cluster.install("abc", [PAY, OTHER])
    assert notified_misses(cluster, 15) == expected


def replace_machines_across_run(cluster: AlertCluster, arrival_minutes: dict[str, int]) -> None:
    """Turn all machines off before 1:00, and boot new ones. Each has its number of minutes after 1:00."""
    cluster.run(56)
    cluster.power_off("".join(arrival_minutes))
    for name in arrival_minutes:
        cluster.machines[name].inventory = NodeCronSnapshot(name)
    for name, minutes in arrival_minutes.items():
        cluster.run((START_MS + HOUR_MS - cluster.now_ms) // MINUTE_MS + minutes)
        cluster.install(name, [PAY])
        cluster.boot(name)


def minutes_until_miss_is_recorded(cluster: AlertCluster) -> int | None:
    """Run until 1:15; return how long after 1:00 that run was recorded as missed."""
    due_ms = START_MS + HOUR_MS
    while cluster.now_ms < due_ms + 15 * MINUTE_MS:
        cluster.run(1)
        if "missed" in cluster.calls.get(("pay", due_ms), ()):
            return (cluster.now_ms - due_ms) // MINUTE_MS
    return None


@pytest.mark.parametrize(
    ("arrival_minutes", "expected_minutes"),
    [
        pytest.param({"a": 0, "b": 0}, 2, id="together"),
        pytest.param({"a": 0, "b": 1}, 2, id="one after the other"),
        pytest.param({"a": 4, "b": 4}, 6, id="after the call timeout"),
    ],
)
def test_run_missed_during_replacement_is_recorded_without_waiting_for_a_rollout(
    arrival_minutes: dict[str, int], expected_minutes: int
) -> None:
    """Only the call timeout and a new agent's first minute must pass."""
    cluster = AlertCluster([PAY], "ab")
    replace_machines_across_run(cluster, arrival_minutes)
    assert minutes_until_miss_is_recorded(cluster) == expected_minutes


@pytest.mark.parametrize("has_crontab", [False, True])
def test_check_by_observer_without_live_candidates_hides_no_run(*, has_crontab: bool) -> None:
    """It checks at 1:00:40, after the old machines have left. If it has a crontab, that is new too."""
    cluster = AlertCluster([PAY], "ab")
    replace_machines_across_run(cluster, {"a": 0, "b": 0})
    cluster.machines["a"].inventory = NodeCronSnapshot("a")
    cluster.install("a", [PAY] if has_crontab else [])
    state = cluster.state("a")
    observer = replace(state.view.nodes[0], priority={})
    view, inventories = replace(state.view, nodes=(observer,)), {"a": state.inventories["a"]}
    run_at_once(
        cluster.machines["a"].schedule_checker.check(replace(state, view=view, inventories=inventories))
    )
    cluster.install("a", [PAY])
    assert minutes_until_miss_is_recorded(cluster) == 2


@pytest.mark.parametrize(("is_rolled_back", "expected_minutes"), [(False, None), (True, 10)])
def test_run_on_new_follower_waits_for_rollout_if_leader_lacked_the_line(
    *, is_rolled_back: bool, expected_minutes: int | None
) -> None:
    """A deploy removes the last job, beginning with the leader. The line history still has the line."""
    cluster = AlertCluster([PAY], "ab")
    cluster.machines["b"].is_cron_hung = True  # so that only the schedule check can report a miss
    cluster.run(56)
    cluster.install("a", [])
    cluster.machines["b"].inventory = NodeCronSnapshot("b")
    cluster.install("b", [PAY])
    cluster.run(4)
    cluster.install("ab", [PAY] if is_rolled_back else [])
    assert minutes_until_miss_is_recorded(cluster) == expected_minutes


@pytest.mark.parametrize("remaining", [[], [OTHER]], ids=len)
@pytest.mark.parametrize("absence_minutes", [3, 30, 300])
def test_run_due_while_line_was_removed_is_not_missed(
    remaining: list[CronEntry], absence_minutes: int
) -> None:
    """The line is removed just before its time."""
    cluster = AlertCluster([PAY, *remaining])
    cluster.run(56)
    cluster.install("abc", remaining)
    cluster.run(absence_minutes)
    cluster.install("abc", [PAY, *remaining])
    assert notified_misses(cluster, 15) == []


def test_rescheduled_line_on_new_machines_is_new() -> None:
    """Neither its old nor its new time during the outage is reported."""
    cluster = AlertCluster([PAY])
    outage(cluster, 3)
    replace_machines(cluster, [CronEntry("pay", daily_at=90)])
    assert notified_misses(cluster, 15) == []


def test_is_leader_line_on_new_machines_is_not_missed() -> None:
    """Its runs are in no job history, so the line history must not expect them."""

    def guard_with_is_leader() -> None:
        inventory = cluster.machines["a"].inventory.inventory
        lines = tuple(replace(line, guard=CronGuardCommand.IS_LEADER) for line in inventory.lines)
        set_inventory(cluster, "abc", replace(inventory, lines=lines))

    cluster = AlertCluster([PAY])
    guard_with_is_leader()
    cluster.line_histories.clear()
    cluster.run(1)
    outage(cluster, 3)
    replace_machines(cluster, [PAY])
    guard_with_is_leader()
    assert notified_misses(cluster, 15) == []


def test_line_history_record_holds_max_lines_and_ignores_unknown_data() -> None:
    """A later version may add keys, items and kinds of entries."""
    line = RememberedLine(clock.MAX_WALL_MS, clock.MAX_WALL_MS, clock.MAX_WALL_MS)
    history = LineHistory({f"{number:016x}": line for number in range(MAX_REMEMBERED_LINES)}, 1)
    writer, reader = ReplicatedRecordTable(LINE_HISTORY_SCHEMA), ReplicatedRecordTable(LINE_HISTORY_SCHEMA)
    writer.put("default", history)
    reader.receive(writer.records["default"])
    assert reader["default"] == history
    lines = {"a" * 16: [1, None, 0, "new"], "b" * 16: {"new": 1}, "new": [1, None, 0]}
    lines |= {character * 16: [1, None, 0] for character in 'é"'}
    decoded = LINE_HISTORY_SCHEMA.decode({"updated_ms": 2, "lines": lines, "new": 1})
    assert decoded == LineHistory({"a" * 16: RememberedLine(1)}, 2)


@pytest.mark.parametrize(("skips_running_lines", "expected"), [(False, ["missed"]), (True, None)])
def test_active_run_of_a_node_without_an_inventory_hides_a_miss_only_if_cron_skips_running_lines(
    expected: list[str] | None, *, skips_running_lines: bool
) -> None:
    """The node has died or just rebooted, so its cron is taken to be like that of the others."""
    cluster = AlertCluster([PAY], "a")
    inventory = cluster.machines["a"].inventory.inventory
    set_inventory(cluster, "a", replace(inventory, skips_running_lines=skips_running_lines))
    cluster.machines["a"].is_cron_hung = True
    due_ms, key = START_MS + HOUR_MS, ("pay", "default")
    run = JobHistoryEntry("earlier", "interrupted", "b", 1, START_MS, START_MS, 2 * HOUR_MS)
    cluster.jobs[key] = JobHistory(key, (run,))
    cluster.now_ms += 55 * MINUTE_MS
    cluster.run(8)
    assert cluster.calls.get(("pay", due_ms)) == expected


def use_is_leader(cluster: AlertCluster, names: str, *, is_claiming: bool) -> None:
    """Guard these machines' lines with `is-leader`, and let none of their calls arrive."""
    inventory = cluster.machines[names[0]].inventory.inventory
    fields = {"guard": CronGuardCommand.IS_LEADER, "is_claiming": is_claiming}
    lines = tuple(replace(line, **fields) for line in inventory.lines)
    set_inventory(cluster, names, replace(inventory, lines=lines))
    for name in names:
        cluster.machines[name].is_cron_hung = True


@pytest.mark.parametrize(
    ("claims_everywhere_in_minutes", "is_missed"), [(0, True), (50, True), (58, False), (70, False)]
)
def test_is_leader_line_counts_from_when_it_claims_on_all_candidates(
    claims_everywhere_in_minutes: int, *, is_missed: bool
) -> None:
    """It is due in 57 minutes, and has never started. Until then, the leader may run it on a mere yes."""
    cluster = AlertCluster([PAY], "ab")
    use_is_leader(cluster, "a", is_claiming=False)
    use_is_leader(cluster, "b", is_claiming=True)
    cluster.line_histories.clear()
    cluster.run(claims_everywhere_in_minutes)
    use_is_leader(cluster, "a", is_claiming=True)
    assert notified_misses(cluster, 80 - claims_everywhere_in_minutes) == ["pay"] * is_missed


def test_checkpoint_ignores_further_items_and_rejects_an_invalid_job() -> None:
    """A deferred run enters the job's history, which other nodes would then reject."""
    stored = [1, [["pay", 2, "new"]], "new"]
    assert SCHEDULE_CHECK_SCHEMA.decode(stored) == MissedRunCheckpoint(1, (DueRun("pay", 2),))
    with pytest.raises(ValueError, match="matching regex"):
        SCHEDULE_CHECK_SCHEMA.decode([1, [["a b", 2]]])
