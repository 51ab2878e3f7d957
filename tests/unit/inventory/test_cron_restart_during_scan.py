"""A restart of cron while the crontabs are being scanned."""

import asyncio
from pathlib import Path

import pytest

from leader.base import clock
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.config.load import from_document
from leader.cron.daemon import CronDaemonMonitor, CronDaemonObservation
from leader.inventory import local_inventory
from leader.inventory.scan_client import CrontabScanResult
from leader.inventory.wire import encode_inventory
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from tests.support.polling import eventually


async def test_cron_restart_during_scan_causes_another_scan(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The scan may have read the old daemon's time zone, and the next regular one is an hour away."""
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

    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(CronDaemonMonitor, "is_running", observe_cron)
    monkeypatch.setattr(local_inventory, "scan", scan_with_restart)
    config = from_document({"cluster": "prod", "quorum": {"instances": ["redis://127.0.0.1"]}}, "", node="a")
    heartbeats = RedisHeartbeatSchedule(clock.now_ns(), clock.SECOND_NS)
    inventory = local_inventory.LocalCrontabInventory(config, tmp_path / "leader.sock", heartbeats, tmp_path)
    task = asyncio.create_task(inventory.run())
    try:
        await eventually(lambda: bool(inventory.current.status.cron_running))
        cron_pid = 101  # starts the scan during which cron restarts again
        await eventually(lambda: 102 in scanned_pids)
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
    assert scanned_pids == [100, 101, 102]
