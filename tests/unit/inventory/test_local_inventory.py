"""When the local inventory scans the crontabs again."""

import asyncio
from pathlib import Path

import pytest

from leader.base import clock
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.config.load import from_document
from leader.cron.daemon import CronDaemonMonitor, CronDaemonObservation
from leader.inventory import local_inventory
from leader.inventory.scan_client import scan
from tests.support.inventories import CrontabTree
from tests.support.polling import eventually


async def test_cron_restart_between_two_checks_causes_a_rescan(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The new daemon may have another time zone, although no check saw cron stopped."""
    cron_pid, scans = 100, []

    def observe_cron(monitor):
        monitor.daemon = CronDaemonObservation(cron_pid, 0, clock.wall_ms())
        return True

    async def counted_scan(root, request):
        scans.append(await scan(root, request))
        return scans[-1]

    socket = tmp_path / "leader.sock"
    CrontabTree(tmp_path).write(f"@daily root LEADER_SOCKET={socket} leader is-leader && true\n")
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(CronDaemonMonitor, "is_running", observe_cron)
    monkeypatch.setattr(local_inventory, "scan", counted_scan)
    config = from_document({"cluster": "prod", "quorum": {"instances": ["redis://127.0.0.1"]}}, "", node="a")
    heartbeats = RedisHeartbeatSchedule(clock.now_ns(), clock.SECOND_NS)
    inventory = local_inventory.LocalCrontabInventory(config, socket, heartbeats, tmp_path)
    task = asyncio.create_task(inventory.run())
    try:
        await eventually(lambda: bool(inventory.current.status.cron_running))
        cron_pid = 101
        await eventually(lambda: len(scans) == 2)
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_changed_command_is_published_but_does_not_date_the_crontab(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A recent change of the schedules excuses a missed run, but a new command must not."""
    socket, tree = tmp_path / "leader.sock", CrontabTree(tmp_path)
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    config = from_document({"cluster": "prod", "quorum": {"instances": ["redis://127.0.0.1"]}}, "", node="a")
    heartbeats = RedisHeartbeatSchedule(clock.now_ns(), clock.SECOND_NS)
    inventory, statuses = local_inventory.LocalCrontabInventory(config, socket, heartbeats, tmp_path), []
    for schedule, days in (("@daily", 3), ("@daily", 30), ("@hourly", 30)):
        tree.write(f"LEADER_SOCKET={socket}\n{schedule} root leader once clean -- purge {days}\n")
        await inventory._refresh(tmp_path)
        statuses.append(inventory.current.status)
    first, new_command, new_schedule = statuses
    assert first.digest != new_command.digest
    assert first.changed_ms == new_command.changed_ms < new_schedule.changed_ms


async def test_line_of_a_user_who_may_not_run_jobs_does_not_date_the_crontabs(tmp_path, monkeypatch):
    """Any user could otherwise keep all crontabs recently changed."""
    socket, tree = tmp_path / "leader.sock", CrontabTree(tmp_path)
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    config = from_document({"cluster": "prod", "quorum": {"instances": ["redis://127.0.0.1"]}}, "", node="a")
    heartbeats = RedisHeartbeatSchedule(clock.now_ns(), clock.SECOND_NS)
    inventory, statuses = local_inventory.LocalCrontabInventory(config, socket, heartbeats, tmp_path), []
    for user in ("root", "daemon"):
        line = f"@daily leader once clean --socket {socket} -- true\n"
        tree.write(line, f"/var/spool/cron/crontabs/{user}")
        await inventory._refresh(tmp_path)
        statuses.append(inventory.current.status)
    assert [line.may_claim for line in inventory.current.inventory.lines] == [True, False]
    assert statuses[0].changed_ms == statuses[1].changed_ms
