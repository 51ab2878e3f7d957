"""When the local inventory scans, and what it publishes meanwhile. Scans take 3 s of virtual time."""

import asyncio
import logging
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS, SECOND_NS
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.config.load import from_document
from leader.errors import ConfigurationError
from leader.jobs.crontab.daemon import CronDaemonMonitor, CronDaemonObservation
from leader.jobs.crontab.file_access import CalledCommand, UserCredentials
from leader.jobs.inventory import local_inventory
from leader.jobs.inventory.cron_table_file import FILE_NAME
from leader.jobs.inventory.crontab_versions import CrontabVersion, CrontabVersions
from leader.jobs.inventory.local_inventory import (
    SCAN_FAILED,
    UNKNOWN_SCHEDULER,
    LocalCrontabInventory,
    configured_cron_root,
)
from leader.jobs.inventory.scan_client import CrontabScanResult
from leader.jobs.inventory.wire import decode_inventory, encode_inventory
from leader.model.inventory import (
    NOT_RELOADED,
    SCANNER_UNREACHABLE,
    USER_REFUSED,
    CrontabInventory,
    CrontabIssue,
    GuardedCrontabLine,
)
from leader.model.schedule import Schedule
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
    machine.versions, machine.commands, machine.threads, machine.hang_s = CrontabVersions(), (), 0, 0

    async def scan(_root, _request):
        machine.scans.append(virtual_clock.elapsed_ns // SECOND_NS)
        await asyncio.sleep(3.2)
        if isinstance(machine.found, OSError):
            raise machine.found
        return CrontabScanResult(
            machine.found, encode_inventory(machine.found), 1000, machine.versions, machine.commands
        )

    async def run_here(function):
        machine.threads += 1
        await asyncio.sleep(machine.hang_s)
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


@pytest.mark.parametrize(("has_link", "threads"), [(False, 0), (True, 4)])
async def test_idle_check_uses_a_thread_only_behind_a_link(machine, has_link, threads):
    """The link may lead to a hung file system. There are three polls and one question."""
    if has_link:
        (machine.tree.root / "etc/cron.d/jobs").symlink_to("target")
    await asyncio.sleep(10.5)
    machine.threads = 0
    await asyncio.sleep(3)
    assert (await machine.inventory.is_scan_pending(), machine.threads) == (False, threads)


async def test_lines_are_stale_while_a_check_hangs_and_are_scanned_afterwards(machine):
    """Only a scan makes them reliable again, even if no file has changed."""
    (machine.tree.root / "etc/cron.d/jobs").symlink_to("target")
    await asyncio.sleep(10.5)
    machine.hang_s = 2.2
    await asyncio.sleep(2)
    machine.hang_s = 0
    assert machine.inventory.last_scan() is None
    await asyncio.sleep(5)
    assert machine.inventory.last_scan() == LINES


async def test_cron_that_starts_or_restarts_causes_a_scan(machine):
    """The new daemon may have another time zone. A stop causes none."""
    running = []
    for machine.cron_pid in (0, 100, 101, 0):
        await asyncio.sleep(6.1)
        running.append((machine.inventory.current.status.cron_running, machine.inventory.has_seen_cron))
    assert running == [(False, False), (True, True), (True, True), (False, True)]
    assert machine.scans == [0, 7, 13]


async def test_cron_that_restarts_during_a_scan_causes_another(machine):
    """The scan may have read the time zone of the previous daemon."""
    await asyncio.sleep(5.5)
    machine.tree.write("")
    await asyncio.sleep(2)
    machine.cron_pid = 101
    await asyncio.sleep(10)
    assert machine.scans == [0, 6, 10]


async def test_slow_periodic_scan_makes_the_lines_stale_but_keeps_their_date(machine, caplog):
    """It may hang. Only a new result is logged."""
    caplog.set_level(logging.INFO)
    await asyncio.sleep(34.5)
    assert (machine.scans, machine.inventory.last_scan()) == ([0, 34], LINES)
    await asyncio.sleep(1)
    assert machine.inventory.last_scan() is None
    await asyncio.sleep(2)
    assert (machine.inventory.current.status.changed_ms, caplog.messages) == (1000, ["crontabs scanned"])


@pytest.mark.parametrize(
    ("change", "keeps_date"),
    [
        ({"jobs_without_program": (("job", "default"),)}, True),
        ({"findings": (CrontabIssue(USER_REFUSED),)}, True),
        ({"findings": (CrontabIssue("crontab-syntax"),)}, False),
    ],
)
async def test_missing_program_or_refused_user_does_not_date_the_crontabs(machine, change, keeps_date):
    """A recent change excuses some missed runs."""
    await asyncio.sleep(5)
    machine.found = replace(LINES, **change)
    machine.tree.write("")
    await asyncio.sleep(5)
    current = machine.inventory.current
    assert (current.inventory, current.status.changed_ms == 1000) == (machine.found, keeps_date)


async def test_removed_command_is_published_and_causes_a_scan(machine):
    """Cron may now find another `leader`, or none."""
    command = machine.tree.write("#!/bin/sh\nexec leader-python\n", "/bin/leader", 0o755)
    machine.commands = (CalledCommand((str(command),), UserCredentials()),)
    await asyncio.sleep(5.5)
    assert machine.inventory.current.missing_command is None
    command.unlink()
    await asyncio.sleep(1)
    assert machine.inventory.current.missing_command
    assert machine.scans == [0, 6]


@pytest.mark.parametrize(("cron_pid", "codes"), [(100, [NOT_RELOADED]), (0, [])])
async def test_unloaded_file_is_published_and_saved_while_cron_runs(machine, tmp_path, cron_pid, codes):
    """The file changed after cron's start, and nothing has made cron look at it."""
    machine.cron_pid, machine.found = cron_pid, CrontabInventory((GuardedCrontabLine("job", file="/jobs"),))
    machine.versions = CrontabVersions({"/jobs": CrontabVersion("id", clock.wall_ms())})
    await asyncio.sleep(4)
    assert [finding.code for finding in decode_inventory(machine.inventory.text).findings] == codes
    assert "/jobs" in (tmp_path / FILE_NAME).read_text()


async def test_late_call_is_overdue_unless_a_crontab_has_just_been_edited(machine):
    """The edit may have moved the job to the time of the call."""
    machine.found = CrontabInventory((GuardedCrontabLine("job", schedule=Schedule("0 0 * * *", 1, 1)),))
    key, due_ms = ("job", "default"), (clock.wall_ms() // DAY_MS + 1) * DAY_MS
    await asyncio.sleep(5.5)
    assert await machine.inventory.overdue_since_ms(key, due_ms + HOUR_MS) == due_ms
    machine.tree.write("")
    assert await machine.inventory.overdue_since_ms(key, due_ms + HOUR_MS) is None


@pytest.mark.parametrize(
    "found",
    [
        CrontabInventory(unguarded_lines=LINES.lines),
        CrontabInventory((GuardedCrontabLine("job", may_claim=False, is_claiming=True),)),
    ],
    ids=["unguarded", "personal"],
)
async def test_cron_is_checked_without_a_protected_line(machine, found):
    """Only a running cron starts these lines, which decides whether their runs are missed."""
    machine.found = found
    await asyncio.sleep(5)
    assert machine.inventory.check_cron() is True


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
    assert machine.inventory.current.status.any_step_ms is None
    virtual_clock.wall_step_ms = step_ms
    await asyncio.sleep(3)
    assert machine.inventory.current.status.small_steps_ms == noted_ms


async def test_pause_between_two_clock_readings_is_no_step(machine, virtual_clock, monkeypatch):
    """The process may be stopped at any instruction."""
    await asyncio.sleep(4.5)
    wall_ns = clock.wall_ns

    def read_after_pause():
        virtual_clock.elapsed_ns += 10 * SECOND_NS
        return wall_ns()

    with monkeypatch.context() as patch:
        patch.setattr(clock, "wall_ns", read_after_pause)
        await asyncio.sleep(1)
    assert machine.inventory.current.status.any_step_ms is None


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


def test_machines_own_crontabs_are_scanned_by_default(monkeypatch):
    """Only tests and containers set another root."""
    monkeypatch.delenv("LEADER_CRON_ROOT")
    assert configured_cron_root() == Path("/")
