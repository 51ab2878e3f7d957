"""Today's readers give the meaning that was stored to each format that version 0.5 introduced.

`test_stored_formats.py` shows that decoding drops nothing from the records, inventories and node entries.
"""

import fcntl
import json
import os
import struct
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path

import pytest

from leader.alerts.records import DECLARED_ALERT_SCHEMA, V4_ALERT_SCHEMA
from leader.alerts.tables import alert_key
from leader.base.documents import decode_document
from leader.guards.service_lock import FLOCK_LAYOUT, ServiceLock
from leader.jobs.inventory.cron_table_file import open_cron_table_file
from leader.jobs.inventory.crontab_versions import CrontabVersions
from leader.jobs.inventory.reload_tracker import CronReloadTracker, CronTableState
from leader.jobs.service_failover.monitor import PIN_FILE_NAME, _decode_pins
from leader.jobs.service_failover.registry import LocalServiceRegistry
from leader.model.inventory import SHELL_OVERRIDDEN
from leader.model.services import ServiceStatus
from leader.node.candidate_recorder import KNOWN_CANDIDATES_SCHEMA, RECORD_KEY
from tests.e2e.released import RELEASES_WITH_RUN_LOG, RELEASES_WITH_SERVICES
from tests.samples.deploy import OLD_CRONTAB
from tests.samples.stored import BOOT_ID, DEPLOY, OUTAGE, SAMPLES, read_json
from tests.support.inventories import CrontabTree
from tests.unit.jobs.crontab.crontab_tree import scan, tree  # noqa: F401 - a fixture
from tests.unit.stored_samples import assert_same_json, read_inventory, read_node_entry, read_table

pytestmark = pytest.mark.parametrize("commit", RELEASES_WITH_SERVICES)
CRONTAB = "/etc/cron.d/jobs"


@pytest.fixture
def outage(commit: str) -> str:
    """The samples in which only node a has the service, and it fails there."""
    return f"{commit}/{OUTAGE}"


@pytest.fixture
def deploy(commit: str) -> str:
    """The samples in which the service has moved from a to b, whose crontabs were then broken."""
    return f"{commit}/{DEPLOY}"


def read_cron_table(sample: str, boot: str = BOOT_ID) -> CronTableState:
    """Load the saved knowledge of cron's table."""
    state = open_cron_table_file(SAMPLES / sample / "runtime", boot, CronTableState).load()
    assert state is not None
    return state


def test_known_candidates_include_a_stopped_node_but_no_observer(commit: str, outage: str) -> None:
    """The first cluster has the observer c. In the outage, b has left."""
    for sample in (commit, outage):
        assert read_table(sample, KNOWN_CANDIDATES_SCHEMA) == {RECORD_KEY: {"default": {"a": 1, "b": 1}}}


def test_cron_table_survives_loading_and_saving(commit: str, deploy: str, tmp_path: Path) -> None:
    """An unreadable file would load as nothing."""
    for sample in (commit, deploy):
        open_cron_table_file(tmp_path, BOOT_ID, lambda sample=sample: read_cron_table(sample)).flush()
        saved = json.loads((tmp_path / "cron-table.json").read_text())
        assert_same_json(saved, read_json(sample, "runtime/cron-table.json"))


def test_cron_table_keeps_an_overlooked_change_within_the_boot(deploy: str) -> None:
    """The deploy replaced a job, and kept the file's modification time."""
    state = read_cron_table(deploy)
    file = state.files[CRONTAB]
    (loaded,) = file.outdated_lines(state.process.started_ms, file.version.changed_ms)
    assert (loaded.jobs, file.lines.jobs, state.unloaded) == (("backup",), ("archive",), {CRONTAB})
    assert loaded.mtime_ns == file.lines.mtime_ns == file.version.mtime_ns
    assert state.process.started_ms < file.version.changed_ms == file.version.trigger_ms
    assert read_cron_table(deploy, "another boot") == CronTableState()


def test_tracker_computes_the_released_digest_of_loaded_lines(deploy: str, tree: CrontabTree) -> None:  # noqa: F811
    """Otherwise a deploy of the same lines during an upgrade would look like an overlooked change."""
    state, tracker = read_cron_table(deploy), CronReloadTracker(None)
    file = state.files[CRONTAB]
    tree.write(OLD_CRONTAB)
    tracker.update(
        scan(tree), CrontabVersions({CRONTAB: file.version}), state.process, file.version.changed_ms
    )
    assert (tracker.state.files[CRONTAB].lines,) == file.earlier


def test_inventory_keeps_unloaded_ignored_and_unguarded_lines_apart(deploy: str) -> None:
    """Each kind is in a file of its own."""
    inventory = read_inventory(deploy, "b")
    (unloaded,), (ignored,), (unguarded,) = (
        inventory.lines,
        inventory.ignored_lines,
        inventory.unguarded_lines,
    )
    assert (unloaded.job, inventory.unloaded_path(unloaded)) == ("archive", CRONTAB)
    assert (ignored.job, ignored.schedule.text) == ("ignored", "5 3 29 2 *")
    assert inventory.ignored_paths == {ignored.file} == {"/etc/cron.d/ignored"}
    assert (unguarded.job, unguarded.location) == ("unguarded", "/etc/cron.d/unguarded:3")
    assert (SHELL_OVERRIDDEN, 2) in [(finding.code, finding.number) for finding in inventory.findings]


def test_service_reports_in_node_entries_decode_to_expected_values(
    commit: str, deploy: str, outage: str
) -> None:
    """Between them, they give each field a value other than its default."""
    a, b = (read_node_entry(deploy, node) for node in "ab")
    (failing,), (running,), (blocked,) = a.services, b.services, read_node_entry(outage, "a").services
    assert (failing.election, failing.name) == ("default", "worker")
    assert (failing.state, failing.exit_code, failing.is_healthy) == ("failing", 3, False)
    assert failing.is_down == (commit not in RELEASES_WITH_RUN_LOG)  # later versions forgive the failure
    assert failing.failed_ms > a.started_ms
    assert (running.state, running.is_stable, running.is_down) == ("running", True, False)
    assert (blocked.state, blocked.blocker) == ("failing", "no-successor")


def test_service_list_survives_decoding_and_matches_the_node_entries(deploy: str) -> None:
    """The public document has the same reports as the registry."""
    (stored,) = read_json(deploy, "api.json")["/v1/services"]["services"]
    status = decode_document(ServiceStatus, stored)
    assert_same_json(asdict(status), stored)
    assert (status.name, status.leader, status.is_leader_reporting) == ("worker", "b", True)
    assert status.nodes == {node: read_node_entry(deploy, node).services[0] for node in "ab"}


def test_service_pin_decodes_to_its_term_and_services(outage: str) -> None:
    """An operator chose node a although its service fails. A clock step has ended that term since."""
    ((election, pin),) = _decode_pins(read_json(outage, f"runtime/{PIN_FILE_NAME}")).items()
    assert (election, pin.services) == ("default", {"worker"})
    assert pin.term in [ended.term for ended in read_node_entry(outage, "a").ended]


def test_each_lock_of_a_released_service_blocks_a_second_copy(deploy: str, tmp_path: Path) -> None:
    """The service outlives an upgrade, so both versions must lock the same byte of the same directories."""
    locks, socket = read_json(deploy, "service-locks.json"), tmp_path / "leader.sock"
    _, private = locks
    (tmp_path / private).mkdir(parents=True)
    assert LocalServiceRegistry(tmp_path, socket).lock_directory() == private
    lock = ServiceLock(str(socket), "default", "worker")
    lock.set_private_directory(private)
    for directory, (first, last) in locks.items():
        with ExitStack() as stack:
            descriptor = os.open(tmp_path / directory, os.O_RDONLY)
            stack.callback(os.close, descriptor)
            request = struct.pack(FLOCK_LAYOUT, fcntl.F_RDLCK, os.SEEK_SET, first, last - first + 1, 0)
            fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, request)
            assert not lock.try_acquire()
    assert lock.try_acquire()
    lock.release()


def test_service_alerts_keep_their_table_keys_and_kinds(commit: str, outage: str, deploy: str) -> None:
    """A changed key would repeat the alert after an upgrade."""
    schema = DECLARED_ALERT_SCHEMA if commit in RELEASES_WITH_RUN_LOG else V4_ALERT_SCHEMA
    by_kind = {}
    for sample in (outage, deploy):
        alerts = read_table(sample, schema)
        assert [alert_key(alert.problem) for alert in alerts.values()] == list(alerts)
        by_kind |= {alert.problem.kind: alert for alert in alerts.values()}
    down, moved = by_kind["service-down"], by_kind["service-moved"]
    assert (down.problem.subject, down.problem.node, down.resolution) == ("worker", "a", None)
    assert (moved.problem.subject, moved.problem.node, moved.is_closed) == ("worker", "b", True)
    assert moved.problem.at_ms == read_node_entry(deploy, "a").services[0].failed_ms
