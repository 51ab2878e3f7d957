"""Cancellation of a crontab scan in a child process."""

import asyncio
from pathlib import Path

import pytest

from leader.jobs.inventory.scan_client import scan
from leader.model.inventory import CrontabScanSettings


async def test_cancellation_at_the_scanners_exit_is_not_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the scan loop would continue in an agent that is stopping."""
    wait = asyncio.subprocess.Process.wait

    async def cancel_at_exit(process: asyncio.subprocess.Process) -> int:
        exit_code = await wait(process)
        scanning.cancel()
        return exit_code

    monkeypatch.setattr(asyncio.subprocess.Process, "wait", cancel_at_exit)
    settings = CrontabScanSettings(str(tmp_path / "agent.sock"), ["default"], [], "leader", agent_uid=0)
    scanning = asyncio.create_task(scan(tmp_path, settings))
    with pytest.raises(asyncio.CancelledError):
        await scanning
