"""A crontab scan in a child process: its cancellation, and when it lacks the packaged scanner."""

import asyncio
import errno
import os
import socket
from pathlib import Path

import pytest

from leader.base.child_process import ChildProcess
from leader.jobs.inventory import scan_client
from leader.jobs.inventory.scan_client import CrontabScanResult, scan
from leader.jobs.inventory.wire import decode_inventory, encode_inventory
from leader.model.inventory import SCANNER_UNREACHABLE, CrontabInventory, CrontabIssue, CrontabScanSettings


async def test_cancellation_at_the_scanners_exit_is_not_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the scan loop would continue in an agent that is stopping."""
    wait = ChildProcess.wait

    async def cancel_at_exit(process: ChildProcess) -> int:
        exit_code = await wait(process)
        scanning.cancel()
        return exit_code

    monkeypatch.setattr(ChildProcess, "wait", cancel_at_exit)
    settings = CrontabScanSettings(str(tmp_path / "agent.sock"), ["default"], [], "leader", agent_uid=0)
    scanning = asyncio.create_task(scan(tmp_path, settings))
    with pytest.raises(asyncio.CancelledError):
        await scanning


@pytest.mark.parametrize(
    "case", ["stopped", "no service", "not installed", "masked", "other user", "all files are readable"]
)
async def test_scanner_is_missed_only_by_a_service_that_needs_it(tmp_path, monkeypatch, case) -> None:
    """The other nodes get the same error in the encoded inventory."""
    override, unit = tmp_path / "override.socket", tmp_path / "leader-scan.socket"
    if case != "not installed":
        unit.touch()
    if case == "masked":
        override.symlink_to(os.devnull)
    code = "malformed" if case == "all files are readable" else "unreadable"
    partial = CrontabInventory(scan_errors=(CrontabIssue(code, "/var/spool/cron/crontabs"),))

    async def scan_in_child(*_) -> CrontabScanResult:
        return CrontabScanResult(partial, encode_inventory(partial))

    monkeypatch.setattr(scan_client, "_scan_in_child", scan_in_child)
    monkeypatch.setattr(scan_client, "SCANNER_UNITS", (str(override), str(unit)))
    monkeypatch.setattr(scan_client, "is_systemd_service", lambda: case != "no service")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(
        socket.socket, "connect_ex", lambda *_: errno.EACCES if case == "other user" else errno.ENOENT
    )
    settings = CrontabScanSettings(str(tmp_path / "agent.sock"), ["default"], [], "leader", agent_uid=1000)
    result = await scan(Path("/"), settings)
    assert (SCANNER_UNREACHABLE in result.inventory.scan_errors) == (case == "stopped")
    assert decode_inventory(result.text).scan_errors == result.inventory.scan_errors
