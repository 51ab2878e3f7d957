"""When the local inventory scans the crontabs again, and when it dates them."""

import asyncio

import pytest

from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.config.load import from_document
from leader.jobs.crontab.daemon import CronDaemonMonitor, CronDaemonObservation
from leader.jobs.inventory import local_inventory
from leader.jobs.inventory.scan_client import CrontabScanResult
from leader.jobs.inventory.wire import encode_inventory
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from tests.support.inventories import CrontabTree
from tests.support.polling import eventually

pytestmark = pytest.mark.stage("process")  # starts many processes


@pytest.fixture
def inventory(tmp_path, monkeypatch):
    """Return the inventory of the crontabs below `tmp_path`, before its first scan."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    config = from_document({"cluster": "prod", "quorum": {"instances": ["redis://127.0.0.1"]}}, "", node="a")
    heartbeats = RedisHeartbeatSchedule(clock.now_ns(), SECOND_NS)
    return local_inventory.LocalCrontabInventory(config, tmp_path / "leader.sock", heartbeats, tmp_path)


async def test_cron_restart_between_two_checks_or_during_a_scan_causes_a_rescan(inventory, monkeypatch):
    """The new daemon may have another time zone, and the next regular scan is an hour away."""
    cron_pid, scanned_pids = 100, []
    lines = CrontabInventory((GuardedCrontabLine("job"),))

    def observe_cron(monitor):
        monitor.daemon = CronDaemonObservation(cron_pid, 0, clock.wall_ms())
        return True

    async def scan_with_restart(_root, _request):
        nonlocal cron_pid
        scanned_pids.append(cron_pid)
        if cron_pid == 101:
            cron_pid = 102
        return CrontabScanResult(lines, encode_inventory(lines))

    monkeypatch.setattr(CronDaemonMonitor, "is_running", observe_cron)
    monkeypatch.setattr(local_inventory, "scan", scan_with_restart)
    task = asyncio.create_task(inventory.run())
    try:
        await eventually(lambda: bool(inventory.current.status.cron_running))
        cron_pid = 101  # starts the scan during which cron restarts again
        await eventually(lambda: 102 in scanned_pids)
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
    assert scanned_pids == [100, 101, 102]


async def test_changed_command_is_published_but_does_not_date_the_crontab(inventory, tmp_path):
    """A recent change of the schedules excuses a missed run, but a new command must not."""
    socket, tree = tmp_path / "leader.sock", CrontabTree(tmp_path)
    statuses = []
    for schedule, days in (("@daily", 3), ("@daily", 30), ("@hourly", 30)):
        tree.write(f"LEADER_SOCKET={socket}\n{schedule} root leader once clean -- purge {days}\n")
        await inventory._refresh(tmp_path)
        statuses.append(inventory.current.status)
    first, new_command, new_schedule = statuses
    assert first.digest != new_command.digest
    assert first.changed_ms == new_command.changed_ms < new_schedule.changed_ms


async def test_line_of_a_user_who_may_not_run_jobs_does_not_date_the_crontabs(inventory, tmp_path):
    """Any user could otherwise keep all crontabs recently changed."""
    socket, tree = tmp_path / "leader.sock", CrontabTree(tmp_path)
    statuses = []
    for user in ("root", "daemon"):
        line = f"@daily leader once clean --socket {socket} -- true\n"
        tree.write(line, f"/var/spool/cron/crontabs/{user}")
        await inventory._refresh(tmp_path)
        statuses.append(inventory.current.status)
    assert [line.may_claim for line in inventory.current.inventory.lines] == [True, False]
    assert statuses[0].changed_ms == statuses[1].changed_ms


async def test_new_wrapper_in_path_of_a_line_causes_a_scan_that_ends_its_claims(inventory, tmp_path):
    """Its runs would otherwise be reported as missed until the next regular scan."""
    socket, wrapper = tmp_path / "leader.sock", tmp_path / "leader"
    CrontabTree(tmp_path).write(
        f"LEADER_SOCKET={socket}\nPATH={tmp_path}\n@daily root leader is-leader && job\n"
    )
    await inventory._refresh(tmp_path)
    assert inventory.current.inventory.claiming_jobs
    wrapper.write_text("#!/bin/sh\n")
    wrapper.chmod(0o755)
    assert not inventory._snapshot.is_current()
    await inventory._refresh(tmp_path)
    assert [line.ask_reason for line in inventory.current.inventory.lines] == ["other-command"]
    assert inventory._snapshot.is_current()


def test_cron_is_checked_if_all_lines_have_lost_their_guard(inventory, monkeypatch):
    """Only a running cron starts them, which decides whether their runs are missed."""
    monkeypatch.setattr(CronDaemonMonitor, "is_running", lambda _monitor: False)
    lines = CrontabInventory(unguarded_lines=(GuardedCrontabLine("job"),))
    inventory.current = inventory.current.updated(inventory.current.status, lines)
    assert inventory.check_cron() is False
