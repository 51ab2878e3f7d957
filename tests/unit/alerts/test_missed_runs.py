"""Missed runs are reported despite unrelated doubt, with real crontab scans and simulated time."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.config.load import from_document
from leader.cron.dialects import DEBIAN
from leader.cron.host import local_host
from leader.cron.scanner import CrontabScanner
from leader.inventory.local_inventory import LocalCrontabInventory
from leader.inventory.model import MAX_LINES, CrontabInventory, CrontabIssue
from leader.inventory.schedule import HOUR_MS, MINUTE_MS, UTC
from tests.simulation.alert_cluster import AlertCluster, CronEntry
from tests.support.inventories import CrontabTree

PAY = CronEntry("pay", daily_at=60)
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


@pytest.mark.parametrize(
    ("outage_hours", "step_s", "suspend_s", "expected"),
    [
        pytest.param(10, 6, 0, ["pay"], id="small step after a long outage"),
        pytest.param(2, -6, 0, ["pay"], id="small step after a short outage"),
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
        patch.setattr(clock, "wall_ns", lambda: cluster.now_ms * clock.MILLISECOND_NS)
        patch.setattr(clock, "monotonic_ns", lambda: 0)
        patch.setattr(clock, "now_ns", lambda: 0)
        local = LocalCrontabInventory(config, Path(HOST.socket), SimpleNamespace(interval_ns=clock.SECOND_NS))
        cluster.now_ms += (step_s + suspend_s) * clock.SECOND_MS
        patch.setattr(clock, "now_ns", lambda: suspend_s * clock.SECOND_NS)
        local._check_clock()
    status = local.current.status
    assert status.clock_stepped_ms == cluster.now_ms
    set_status(cluster, clock_stepped_ms=cluster.now_ms, clock_step_start_ms=status.clock_step_start_ms)
    assert notified_misses(cluster, 5) == expected
