"""Today's readers decode every value in the stored samples of the released versions.

Encoding a decoded sample again shows that nothing was dropped. Named values show that nothing was misread.
"""

import json
import shutil
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest

from leader.alerts.engine import alert_key
from leader.alerts.notifications import AlertCommandRunner
from leader.alerts.records import ALERT_SCHEMA, BASELINE_SCHEMA, CHECKPOINT_SCHEMA
from leader.base import clock
from leader.cron_failover.state_file import CronFailoverStateFile
from leader.cron_failover.uncertain_run_file import UncertainRunFile
from leader.election.store import TermStore
from leader.inventory.schedule import HOUR_MS, MINUTE_MS
from leader.inventory.wire import decode_inventory, digest_of, encode_inventory
from leader.job_history.records import DISABLE_SCHEMA, HISTORY_SCHEMA, OUTPUT_SCHEMA
from leader.node import registry_entry as node_entry
from leader.records.file import ReplicatedRecordDiskCopy
from leader.records.model import ReplicatedTableSchema, SharedRecord
from leader.records.table import ReplicatedRecordTable
from leader.setup.files import staged_config
from leader.setup.tokens import decode_token
from tests.e2e.released import RELEASES_WITH_RECORDS, RELEASES_WITH_SETUP, VERSIONS
from tests.samples.stored import BOOT_ID, PASSWORD, SAMPLES, SERVER_ADDRESS, read_json, without_new_keys

SCHEMAS = (HISTORY_SCHEMA, DISABLE_SCHEMA, OUTPUT_SCHEMA, ALERT_SCHEMA, CHECKPOINT_SCHEMA, BASELINE_SCHEMA)


@pytest.fixture(params=RELEASES_WITH_RECORDS)
def commit(request: pytest.FixtureRequest) -> str:
    """Each release that has samples of a cluster's data."""
    return request.param


def redis_records(commit: str) -> list[SharedRecord]:
    """Return the shared records that the Redis server held."""
    hashes = read_json(commit, "redis.json")
    return [
        SharedRecord(path, hashes["record-stamps"][path], text) for path, text in hashes["records"].items()
    ]


def read_table(commit: str, schema: ReplicatedTableSchema[Any]) -> dict[str, Any]:
    """Decode one table's records as an agent does on receiving them."""
    table = ReplicatedRecordTable(schema)
    for record in redis_records(commit):
        if record.path.startswith(f"{schema.name}/"):
            table.receive(record)
    return dict(table)


def read_node_entry(commit: str, node: str) -> node_entry.NodeRegistryEntry:
    """Decode a node's entry in the registry."""
    entry = node_entry.decode(node, read_json(commit, "redis.json")["about"][node])
    assert entry is not None
    return entry


def bit_mask(*values: int) -> int:
    """Return a schedule field that matches these values."""
    return sum(1 << value for value in values)


def assert_same_json(value: object, stored: object) -> None:
    """Check that a value, as JSON, has everything that was stored."""
    assert without_new_keys(json.loads(json.dumps(value)), stored) == stored


def test_record_file_loads_the_newest_version_of_each_record(commit: str) -> None:
    """The file also holds older versions, and the server held only the newest ones."""
    path = SAMPLES / commit / "state/records-test.log"
    file = ReplicatedRecordDiskCopy(path, list)
    records = list(filter(None, file.load()))
    assert sorted(records) == sorted(redis_records(commit))
    assert len(records) < len(path.read_text().splitlines())
    assert file.problem == ""


def test_every_shared_record_survives_decoding_and_encoding(commit: str) -> None:
    """The samples cover every table."""
    encoded = {
        f"{schema.name}/{key}": schema.encode(value)
        for schema in SCHEMAS
        for key, value in read_table(commit, schema).items()
    }
    assert_same_json(encoded, {record.path: json.loads(record.text) for record in redis_records(commit)})
    assert {path.partition("/")[0] for path in encoded} == {schema.name for schema in SCHEMAS}


def test_released_job_histories_decode_to_expected_values(commit: str) -> None:
    """Runs and totals are stored by position."""
    histories = read_table(commit, HISTORY_SCHEMA)
    failed, done = histories["backup:default"].runs
    assert (failed.state, failed.node, failed.code, failed.gap_ms) == ("failed", "a", 3, 1)
    assert failed.term == read_node_entry(commit, "a").ended[0].term
    assert histories["backup:default"].longest_success_ms == done.duration_ms > 0
    assert histories["archive:default"].skipped_total == 1
    assert [run.state for run in histories["archive:default"].runs] == ["disabled", "done"]
    assert histories["export:default"].cleared_ms > histories["export:default"].runs[0].tick_ms
    assert [run.is_manual for run in histories["sync:default"].runs] == [True, False]
    assert histories["minutely:default"].runs[0].state == "missed"
    assert histories["cleanup:reports"].key == ("cleanup", "reports")
    assert (failed.in_crontab, histories["timer:default"].runs[0].in_crontab) == (True, False)


def test_released_disabled_jobs_decode_to_expected_values(commit: str) -> None:
    """One is disabled indefinitely, one for an hour, and one was enabled again."""
    disables = read_table(commit, DISABLE_SCHEMA)
    archive, limited = disables["archive:default"], disables["import:default"]
    assert (archive.until_ms, archive.reason) == (None, "moving the storage")
    assert (archive.user, archive.node) == ("root", "a")
    assert limited.until_ms - limited.since_ms == HOUR_MS
    assert disables["backup:default"] is None


def test_released_job_output_decodes_to_original_bytes(commit: str) -> None:
    """The output of `seq 2000` was cut to its last 8 KiB."""
    outputs = read_table(commit, OUTPUT_SCHEMA)
    backup, export = outputs["backup:default"], outputs["export:default"]
    assert (backup.data, backup.truncated, backup.user) == (b"no such table\n\x1b[0m", False, "root")
    assert backup.run == read_table(commit, HISTORY_SCHEMA)["backup:default"].runs[0]
    assert export.data == "".join(f"{number}\n" for number in range(1, 2001)).encode()[-8192:]
    assert export.truncated


def test_alerts_keep_their_keys_and_deliveries(commit: str) -> None:
    """A changed key or a lost delivery would repeat every open alert after an upgrade."""
    alerts = read_table(commit, ALERT_SCHEMA)
    assert [alert_key(alert.problem) for alert in alerts.values()] == list(alerts)
    by_job = {alert.problem.job: alert for alert in alerts.values()}
    backup, sync = by_job["backup"], by_job["sync"]
    assert (backup.problem.kind, backup.resolution, backup.is_closed) == ("failed", None, False)
    (delivery,) = backup.deliveries.values()
    assert (delivery.episode, delivery.run, delivery.is_final) == (1, backup.problem.run, False)
    assert delivery.at_ms > backup.raised_ms
    assert list(backup.deliveries) == [AlertCommandRunner("true", {}).name]
    assert (sync.resolution, sync.is_closed) == ("recovered", True)
    assert [delivery.is_final for delivery in sync.deliveries.values()] == [True]
    assert by_job["minutely"].problem.kind == "missed"


def test_released_alert_baseline_and_schedule_checks_decode_to_expected_values(commit: str) -> None:
    """One run was due while b led, whose crontab lacks the line."""
    baseline = read_table(commit, BASELINE_SCHEMA)["cluster"]
    assert baseline.has_lines is True
    assert baseline.outage_senders[:2] == ("a", "b")
    checkpoint = read_table(commit, CHECKPOINT_SCHEMA)["default"]
    (deferred,) = checkpoint.deferred
    assert (deferred.job, deferred.due_ms % MINUTE_MS) == ("minutely", 0)
    assert baseline.since_ms < deferred.due_ms < checkpoint.checked_ms


def test_every_inventory_survives_decoding_and_encoding(commit: str) -> None:
    """An agent deletes an inventory whose digest it cannot confirm."""
    hashes = read_json(commit, "redis.json")
    digests = {read_node_entry(commit, node).cron.digest for node in "abc"}
    assert hashes["inventories"].keys() == hashes["inventory-index"].keys() == digests
    for digest, text in hashes["inventories"].items():
        assert digest_of(text) == digest
        assert_same_json(json.loads(encode_inventory(decode_inventory(text))), json.loads(text))


def test_released_inventory_decodes_to_expected_values(commit: str) -> None:
    """Lines, schedules, time zones and issues are stored by position."""
    digest = read_node_entry(commit, "c").cron.digest
    inventory = decode_inventory(read_json(commit, "redis.json")["inventories"][digest])
    (line,) = inventory.lines
    assert (line.job, line.election, line.guard, line.user) == ("invoices", "default", "once", "nobody")
    assert (line.location, line.may_claim, line.is_predictable) == ("/etc/cron.d/jobs:3", False, True)
    schedule = line.schedule
    assert (schedule.text, schedule.matches_either_day) == ("15,45 9-17 1 * 1-5", True)
    assert (schedule.minutes, schedule.hours) == (bit_mask(15, 45), bit_mask(*range(9, 18)))
    assert (schedule.days_of_month, schedule.days_of_week) == (bit_mask(1), bit_mask(*range(1, 6)))
    assert line.zone.name == "Europe/Berlin"
    assert {offset_ms for _, offset_ms in line.zone.changes} == {HOUR_MS, 2 * HOUR_MS}
    assert [(issue.code, issue.number) for issue in inventory.findings] == [("crontab-user-refused", 3)]
    assert [(issue.code, issue.number) for issue in inventory.scan_errors] == [("unresolved", 4)]


def test_every_node_entry_survives_decoding_and_encoding(commit: str) -> None:
    """The nodes are a leader, a candidate and an observer."""
    for node, text in read_json(commit, "redis.json")["about"].items():
        assert_same_json(json.loads(node_entry.encode(read_node_entry(commit, node))), json.loads(text))


def test_released_node_entries_decode_to_expected_values(commit: str) -> None:
    """The cron of a is silent, and an operator has made a the leader nevertheless."""
    a, b = read_node_entry(commit, "a"), read_node_entry(commit, "b")
    assert a.version.startswith(VERSIONS[commit])
    assert {node_entry.JOB_CONTROL, node_entry.NOTIFICATIONS} <= set(a.features)
    assert (a.cron.cron_running, a.cron.is_stale) == (True, False)
    report = a.readiness["default"]
    assert (report.state, report.ranks_last, report.blocker) == ("silent", True, "operator")
    assert (a.ended[0].cause, a.ended[0].term) == ("unfit", report.silent_term)
    assert a.readiness["reports"].state == b.readiness["default"].state == "ready"


def test_cron_failover_state_loads_in_the_same_boot(commit: str, tmp_path: Path) -> None:
    """Its times are on the boot clock, so another boot must ignore it."""
    directory = SAMPLES / commit / "runtime"
    states = CronFailoverStateFile(directory, BOOT_ID).load()
    stored = read_json(commit, "runtime/cron-memory.json")["elections"]
    CronFailoverStateFile(tmp_path, BOOT_ID).save(states)
    assert_same_json(json.loads((tmp_path / "cron-memory.json").read_text())["elections"], stored)
    evidence, handovers = states["default"].evidence, states["default"].handovers
    assert evidence.silent_at > 0
    assert list(evidence.external_jobs) == ["timer"]
    assert handovers.pinned_term > handovers.silent_term > 0
    assert CronFailoverStateFile(directory, "another boot").load() == {}


def test_uncertain_runs_file_loads_leaders_and_reports(commit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The reader limits times to the present, so the clock is set after them."""
    monkeypatch.setattr(clock, "wall_ms", lambda: clock.MAX_WALL_MS)
    leaders, reports = UncertainRunFile(SAMPLES / commit / "state", "test").load()
    stored = read_json(commit, "state/uncertain-runs.json")
    assert_same_json({election: asdict(leader) for election, leader in leaders.items()}, stored["leaders"])
    assert_same_json([asdict(report) for report in reports], stored["reports"])
    assert (leaders["default"].node, reports[0].previous, reports[0].successor) == ("a", "a", "b")


def test_term_file_loads_the_highest_term(commit: str, tmp_path: Path) -> None:
    """The uncertain runs file names the same term."""
    shutil.copy(SAMPLES / commit / "state/terms.json", tmp_path)
    leaders = read_json(commit, "state/uncertain-runs.json")["leaders"]
    assert TermStore(tmp_path, "test").highest("default") == leaders["default"]["term"]


@pytest.mark.parametrize("release", RELEASES_WITH_SETUP)
def test_join_token_decodes_to_the_setup_files(release: str) -> None:
    """That includes the keys that a token hides from older versions."""
    files = {path.name: path.read_text() for path in (SAMPLES / release / "setup").iterdir()}
    assert decode_token(files.pop("token")) == files
    assert files.keys() == {"leader.toml", "password", "server.pem"}


@pytest.mark.parametrize("release", RELEASES_WITH_SETUP)
def test_setup_files_load_as_a_configuration(release: str) -> None:
    """`leader setup` enables `keep_output` from version 0.2 on."""
    files = decode_token((SAMPLES / release / "setup/token").read_text())
    with staged_config(files) as config:
        quorum = config.quorum
        assert (config.cluster, quorum.lease_ms, quorum.username) == ("prod", 5000, "agent")
        assert [instance.name for instance in quorum.instances] == [f"{SERVER_ADDRESS}:7380/0"]
        assert Path(quorum.password_file).read_text() == PASSWORD
        assert Path(quorum.tls.pinned_file).read_text() == files["server.pem"]
        assert config.jobs.keep_output == (release in RELEASES_WITH_RECORDS)
