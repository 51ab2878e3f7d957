"""When the local inventory scans, and what it publishes meanwhile. Scans take 3 s of virtual time."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MINUTE_MS, SECOND_NS
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.config.load import from_document
from leader.errors import ConfigurationError
from leader.jobs.crontab.daemon import CronDaemonMonitor, CronDaemonObservation
from leader.jobs.inventory import local_inventory
from leader.jobs.inventory.local_inventory import SCAN_FAILED, UNKNOWN_SCHEDULER, LocalCrontabInventory
from leader.jobs.inventory.scan_client import CrontabScanResult
from leader.jobs.inventory.wire import encode_inventory
from leader.model.inventory import SCANNER_UNREACHABLE, CrontabInventory, CrontabIssue, GuardedCrontabLine
from tests.support.inventories import CrontabTree

LINES = CrontabInventory((GuardedCrontabLine("job"),))
CONFIG = from_document({"cluster": "prod", "quorum": {"instances": ["redis://127.0.0.1"]}}, "", node="a")


def make_inventory(directory):
    """Return an inventory that polls every second."""
    heartbeats = RedisHeartbeatSchedule(clock.now_ns(), SECOND_NS)
    return LocalCrontabInventory(CONFIG, directory / "leader.sock", heartbeats, directory)


@pytest.fixture
async def machine(tmp_path, monkeypatch, virtual_clock):
    """Provide a machine whose agent has just started. Its `found` is the next scan's result or error."""
    machine = SimpleNamespace(tree=CrontabTree(tmp_path), found=LINES, scans=[], cron_pid=100, suspended_ns=0)

    async def scan(_root, _request):
        machine.scans.append(virtual_clock.elapsed_ns // SECOND_NS)
        await asyncio.sleep(3.2)
        if isinstance(machine.found, OSError):
            raise machine.found
        return CrontabScanResult(machine.found, encode_inventory(machine.found), changed_ms=1000)

    async def run_here(function):
        return function()

    def observe_cron(monitor):
        monitor.daemon = CronDaemonObservation(machine.cron_pid, 0, 0) if machine.cron_pid else None
        return bool(machine.cron_pid)

    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(local_inventory, "scan", scan)
    monkeypatch.setattr(local_inventory, "run_in_thread", run_here)
    monkeypatch.setattr(CronDaemonMonitor, "is_running", observe_cron)
    monkeypatch.setattr(clock, "monotonic_ns", lambda: clock.now_ns() - machine.suspended_ns)
    monkeypatch.setattr(local_inventory, "RESCAN_INTERVAL_NS", 30 * SECOND_NS)
    monkeypatch.setattr(local_inventory, "RETRY_INTERVAL_NS", 10 * SECOND_NS)
    machine.inventory = make_inventory(tmp_path)
    task = asyncio.create_task(machine.inventory.run())
    yield machine
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_first_scan_is_awaited_and_dated_by_the_files(machine, virtual_clock):
    """A later change is dated by the clock, since a new user or time zone can change old lines."""
    inventory = machine.inventory
    assert inventory.last_scan() is None
    await inventory.wait_first_scan(60)
    assert (virtual_clock.elapsed_ns, inventory.current.status.changed_ms) == (3_200_000_000, 1000)
    assert (await inventory.is_scan_pending(), inventory.last_scan()) == (False, LINES)
    machine.found = CrontabInventory()
    machine.tree.write("")
    await asyncio.sleep(4.5)
    assert inventory.current.status.changed_ms == clock.wall_ms() - 500


async def test_edit_is_pending_at_once_and_stale_until_its_scan_has_ended(machine):
    """Listeners hear of each change, and of nothing else."""
    await asyncio.sleep(5.5)
    inventory, changes = machine.inventory, []
    inventory.listeners.append(lambda: changes.append(inventory.last_scan()))
    machine.tree.write("")
    assert (await inventory.is_scan_pending(), inventory.last_scan()) == (True, LINES)
    await asyncio.sleep(0.7)
    assert (await inventory.is_scan_pending(), changes) == (True, [None])
    await asyncio.sleep(10)
    assert (machine.scans, changes) == ([0, 6], [None, LINES])


@pytest.mark.parametrize(
    ("found", "scans"),
    [
        (LINES, [0, 34]),
        (OSError(), [0, 14, 28]),
        (replace(LINES, findings=(CrontabIssue("crontab-syntax"),)), [0, 14, 28]),
        (replace(LINES, scan_errors=(SCANNER_UNREACHABLE,)), [0, 14, 28]),
        (replace(LINES, jobs_without_program=(("job", "default"),)), [0, 14, 28]),
    ],
)
async def test_scan_is_repeated_sooner_after_a_fault(machine, found, scans):
    """The repair may change no crontab."""
    machine.found = found
    await asyncio.sleep(40)
    assert machine.scans == scans


async def test_failed_scan_keeps_the_lines_and_is_logged_once(machine, caplog):
    """They are no longer reliable."""
    await asyncio.sleep(5)
    machine.found = OSError(5, "Input/output error")
    await asyncio.sleep(50)
    assert machine.inventory.current.inventory == replace(LINES, scan_errors=(SCAN_FAILED,))
    assert caplog.text.count("could not be scanned: Input/output error") == 1


async def test_crontab_behind_a_link_is_not_scanned_while_it_is_unchanged(machine):
    """Only the check moves to a thread."""
    target = machine.tree.write("", "/release/jobs")
    (machine.tree.root / "etc/cron.d/jobs").symlink_to(target)
    await asyncio.sleep(20.5)
    scans = list(machine.scans)
    target.write_text("# edited\n")
    await asyncio.sleep(5)
    assert (max(scans) < 10, machine.scans[len(scans) :]) == (True, [21])


async def test_cron_that_starts_or_restarts_causes_a_scan(machine):
    """The new daemon may have another time zone. A stop causes none."""
    running = []
    for machine.cron_pid in (0, 100, 101, 0):
        await asyncio.sleep(6.1)
        running.append((machine.inventory.current.status.cron_running, machine.inventory.has_seen_cron))
    assert running == [(False, False), (True, True), (True, True), (False, True)]
    assert machine.scans == [0, 7, 13]


@pytest.mark.parametrize("found", [CrontabInventory(), replace(LINES, scan_errors=(UNKNOWN_SCHEDULER,))])
async def test_cron_is_not_checked_without_lines_or_for_an_unknown_scheduler(machine, found):
    """A missing daemon would mean nothing there."""
    machine.found = found
    await asyncio.sleep(5)
    assert machine.inventory.check_cron() is None


@pytest.mark.parametrize(("step_ms", "noted_ms"), [(4999, 0), (5000, 5000), (-5000, 5000)])
async def test_clock_step_of_five_seconds_is_noted_once(machine, virtual_clock, step_ms, noted_ms):
    """Smaller ones are ordinary corrections."""
    await asyncio.sleep(4.5)
    virtual_clock.wall_step_ms = step_ms
    await asyncio.sleep(3)
    assert machine.inventory.current.status.small_steps_ms == noted_ms


async def test_suspend_counts_as_a_step_that_begins_at_the_resume(machine, virtual_clock):
    """The runs that were due meanwhile are really missed."""
    await asyncio.sleep(4.5)
    machine.suspended_ns = 10 * MINUTE_MS * 1_000_000
    virtual_clock.elapsed_ns += machine.suspended_ns
    resumed_ms = clock.wall_ms()
    await asyncio.sleep(0.1)
    status = machine.inventory.current.status
    assert status.clock_stepped_ms == status.clock_step_start_ms == resumed_ms


@pytest.mark.usefixtures("virtual_clock")
async def test_scan_is_pending_before_the_first_one_begins(tmp_path, monkeypatch):
    """A call at the agent's start cannot rely on any line."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    assert await make_inventory(tmp_path).is_scan_pending()


async def test_nothing_is_pending_or_awaited_if_scanning_is_off(tmp_path, virtual_clock):
    """The tests' environment turns it off."""
    inventory = make_inventory(tmp_path)
    await inventory.run()
    await inventory.wait_first_scan(60)
    assert (await inventory.is_scan_pending(), inventory.last_scan()) == (False, CrontabInventory())
    assert not virtual_clock.elapsed_ns


def test_root_must_be_a_directory(tmp_path, monkeypatch):
    """Otherwise the node would seem to have no crontabs."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path / "missing"))
    with pytest.raises(ConfigurationError, match="which is not a directory"):
        make_inventory(tmp_path)
