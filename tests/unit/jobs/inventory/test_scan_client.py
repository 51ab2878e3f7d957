"""A crontab scan: the choice of the scanner, its reply, a timeout and a cancellation."""

import asyncio
import errno
import os
import socket
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.base.child_process import ChildProcess
from leader.base.codec import decode_json
from leader.jobs.crontab.container.scheduler_file import scheduler_file
from leader.jobs.inventory import scan_client
from leader.jobs.inventory.scan_client import CrontabScanResult, scan
from leader.jobs.inventory.wire import decode_inventory, encode_inventory
from leader.model.inventory import SCANNER_UNREACHABLE, CrontabInventory, CrontabIssue, CrontabScanSettings

SETTINGS = CrontabScanSettings("agent.sock", ["default"], [], "leader", agent_uid=1000)
TEXT = encode_inventory(CrontabInventory())
CHILD_MS, SERVICE_MS = 1, 2
"""The change times by which the two scanners' replies differ."""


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
    partial = CrontabInventory(scan_errors=(CrontabIssue("malformed"), CrontabIssue(code, "/var/spool/cron")))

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


@pytest.fixture
def child(tmp_path, monkeypatch):
    """Provide a stand-in for the child process. It sends its `reply`, or hangs if that is None."""
    child = SimpleNamespace(reply=f"{CHILD_MS}\n{TEXT}\n{{}}", steps=[])

    def start(_command, *, stdin, environment, **_):
        child.environment, child.connection = environment, socket.socket(fileno=os.dup(stdin))
        if child.reply is not None:
            child.connection.sendall(child.reply.encode())
            child.connection.shutdown(socket.SHUT_WR)
        return child

    async def wait():
        # This read ends only once the agent has closed its end.
        with child.connection, child.connection.makefile() as stream:
            child.request = stream.read()
        child.steps.append("wait")

    child.kill, child.wait = lambda: child.steps.append("kill"), wait
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(scan_client, "ChildProcess", start)
    monkeypatch.setattr(scan_client, "SCAN_SOCKET", "scan.sock")
    monkeypatch.setattr(scan_client, "SCANNER_UNITS", ())
    return child


async def test_child_gets_one_line_of_settings_and_no_leader_variables(child, tmp_path, monkeypatch):
    """The crontab lines that it interprets do not have the agent's variables either."""
    monkeypatch.setenv("LEADER_SECRET", "1")
    monkeypatch.setenv("OTHER", "1")
    assert await scan(tmp_path, SETTINGS) == CrontabScanResult(CrontabInventory(), TEXT, CHILD_MS)
    assert (decode_json(child.request, CrontabScanSettings), child.request[-1]) == (SETTINGS, "\n")
    assert (child.environment.keys() & {"LEADER_SECRET", "OTHER"}, child.steps) == ({"OTHER"}, ["wait"])


@pytest.mark.parametrize(
    "reply",
    ["", f"x\n{TEXT}\n{{}}", "1\nx\n{}", f"1\n{TEXT}"],
    ids=["empty", "time", "inventory", "versions"],
)
async def test_invalid_reply_fails_the_scan(child, tmp_path, reply):
    """A scanner that crashes must not look like empty crontabs."""
    child.reply = reply
    with pytest.raises(OSError, match="the scanner returned no valid inventory"):
        await scan(tmp_path, SETTINGS)


async def test_reply_is_not_read_beyond_its_size_limit(child, tmp_path, monkeypatch):
    """No crontab may enlarge the agent."""
    monkeypatch.setattr(scan_client, "CHUNK_BYTES", 10)
    monkeypatch.setattr(scan_client, "MAX_REPLY_BYTES", 20)
    child.wait = lambda: asyncio.sleep(0, child.connection.close())
    with pytest.raises(OSError, match="the scanner returned no valid inventory"):
        await scan(tmp_path, SETTINGS)


@pytest.mark.usefixtures("virtual_clock")
async def test_child_that_hangs_is_killed_at_the_timeout(child, tmp_path):
    """A crontab may be on a hung file system."""
    child.reply = None
    with pytest.raises(TimeoutError):
        await scan(tmp_path, SETTINGS)
    assert child.steps == ["kill", "wait"]


@pytest.mark.parametrize(
    ("case", "changed_ms"),
    [
        ("packaged", SERVICE_MS),
        *((case, CHILD_MS) for case in ("root", "other directory", "leader cron", "failed", "stopped")),
    ],
)
@pytest.mark.usefixtures("child")
async def test_service_scans_only_the_machines_crontabs_for_an_ordinary_user(
    tmp_path, monkeypatch, caplog, case, changed_ms
):
    """If it fails or is stopped, the child still scans the readable files."""

    async def serve(reader, writer):
        await reader.readline()
        writer.write(b"" if case == "failed" else f"{SERVICE_MS}\n{TEXT}\n{{}}".encode())
        writer.close()

    monkeypatch.setattr(os, "geteuid", lambda: 0 if case == "root" else 1000)
    if case == "leader cron":
        scheduler_file(SETTINGS.socket).touch()
    async with await asyncio.start_unix_server(serve, "other.sock" if case == "stopped" else "scan.sock"):
        result = await scan(tmp_path if case == "other directory" else Path("/"), SETTINGS)
    assert (result.changed_ms, "leader-scan@.service failed" in caplog.text) == (changed_ms, case == "failed")
