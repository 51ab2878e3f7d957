"""Readers for the data that each release stored in `tests/samples`."""

import json
from typing import Any

from leader.alerts.mute_records import MUTE_SCHEMA
from leader.alerts.records import (
    ALERT_SCHEMA,
    BASELINE_SCHEMA,
    DECLARED_ALERT_SCHEMA,
    DELIVERY_FAILURE_SCHEMA,
    NODE_ALERT_SCHEMA,
    SCAN_HISTORY_SCHEMA,
    SECOND_START_SCHEMA,
    SLOW_RUN_SCHEMA,
    V3_ALERT_SCHEMA,
    V4_ALERT_SCHEMA,
)
from leader.alerts.safeguard_service import CRON_FAILOVER_CHECK_SCHEMA
from leader.jobs.catch_up.owed_line_records import OWED_LINES_SCHEMA
from leader.jobs.catch_up.start_reports import START_REPORT_SCHEMA
from leader.jobs.history.disable_carry_over import DISABLED_LINE_SCHEMA
from leader.jobs.history.durations import COMMAND_DURATION_SCHEMA
from leader.jobs.history.records import (
    DISABLE_ALL_SCHEMA,
    DISABLE_SCHEMA,
    HISTORY_SCHEMA,
    OUTPUT_DELETION_SCHEMA,
    OUTPUT_SCHEMA,
    STOP_REQUEST_SCHEMA,
)
from leader.jobs.history.removed_jobs import REMOVAL_SCHEMA
from leader.jobs.history.run_control import RUN_DETAILS_SCHEMA
from leader.jobs.history.tickets import TICKET_SCHEMA
from leader.jobs.inventory.wire import decode_inventory
from leader.jobs.missed_runs.records import (
    LINE_HISTORY_SCHEMA,
    SCHEDULE_CHECK_SCHEMA,
)
from leader.membership import entry as node_entry
from leader.model.inventory import CrontabInventory
from leader.model.job_history import JobHistoryEntry
from leader.model.run_details import RunTicket
from leader.node.candidate_recorder import FORGOTTEN_NODES_SCHEMA, KNOWN_CANDIDATES_SCHEMA
from leader.records.model import ReplicatedTableSchema, SharedRecord
from leader.records.table import ReplicatedRecordTable
from tests.e2e.released import (
    RELEASES_WITH_RUN_TICKETS,
)
from tests.samples.stored import (
    JOB_CONTROLS,
    SAMPLES,
    read_json,
    without_new_keys,
)

FIRST_SCHEMAS = (
    HISTORY_SCHEMA,
    DISABLE_SCHEMA,
    OUTPUT_SCHEMA,
    ALERT_SCHEMA,
    SCHEDULE_CHECK_SCHEMA,
    BASELINE_SCHEMA,
)
SCHEMAS_0_3 = (
    *FIRST_SCHEMAS,
    CRON_FAILOVER_CHECK_SCHEMA,
    DELIVERY_FAILURE_SCHEMA,
    LINE_HISTORY_SCHEMA,
    NODE_ALERT_SCHEMA,
    REMOVAL_SCHEMA,
    RUN_DETAILS_SCHEMA,
    SCAN_HISTORY_SCHEMA,
    START_REPORT_SCHEMA,
    STOP_REQUEST_SCHEMA,
)
SCHEMAS_0_4 = (*SCHEMAS_0_3, OWED_LINES_SCHEMA, MUTE_SCHEMA, V3_ALERT_SCHEMA)
SCHEMAS_0_5 = (*SCHEMAS_0_4, KNOWN_CANDIDATES_SCHEMA, V4_ALERT_SCHEMA)
SCHEMAS_0_6 = (*SCHEMAS_0_5, DECLARED_ALERT_SCHEMA)
SCHEMAS_0_7 = (
    *SCHEMAS_0_6,
    TICKET_SCHEMA,
    DISABLE_ALL_SCHEMA,
    OUTPUT_DELETION_SCHEMA,
    SLOW_RUN_SCHEMA,
    SECOND_START_SCHEMA,
)
SCHEMAS_0_8 = (*SCHEMAS_0_7, COMMAND_DURATION_SCHEMA)
SCHEMAS = {
    "0.2.0": FIRST_SCHEMAS,
    "0.3.0": SCHEMAS_0_3,
    "0.4.0": SCHEMAS_0_4,
    "0.5.0": SCHEMAS_0_5,
    "0.6.0": SCHEMAS_0_6,
    "0.7.0": SCHEMAS_0_7,
    "0.8.0": SCHEMAS_0_8,
    "0.9.0": SCHEMAS_0_8,
    "0.10.0": (*SCHEMAS_0_8, DISABLED_LINE_SCHEMA, FORGOTTEN_NODES_SCHEMA),
}
"""The tables of shared records in each version."""
REMOVED_KIND = "uncertain-runs"
"""Versions 0.2 to 0.9 stored alerts of this kind."""
JOB_CONTROL_CLUSTERS = [
    "job-controls-1",
    *(f"{commit}/{JOB_CONTROLS}" for commit in RELEASES_WITH_RUN_TICKETS),
]


def redis_records(sample: str) -> list[SharedRecord]:
    """Return the shared records that the Redis server held."""
    hashes = read_json(sample, "redis.json")
    return [
        SharedRecord(path, hashes["record-stamps"][path], text) for path, text in hashes["records"].items()
    ]


def read_table(sample: str, schema: ReplicatedTableSchema[Any]) -> dict[str, Any]:
    """Decode one table's records as an agent does on receiving them."""
    table = ReplicatedRecordTable(schema)
    for record in redis_records(sample):
        if record.path.startswith(f"{schema.name}/"):
            table.receive(record)
    return dict(table)


def read_node_entry(sample: str, node: str) -> node_entry.NodeRegistryEntry:
    """Decode a node's entry in the registry."""
    entry = node_entry.decode(node, read_json(sample, "redis.json")["about"][node])
    assert entry is not None
    return entry


def read_inventory(sample: str, node: str) -> CrontabInventory:
    """Decode a node's current inventory."""
    digest = read_node_entry(sample, node).cron.digest
    return decode_inventory(read_json(sample, "redis.json")["inventories"][digest])


def last_term(sample: str) -> int:
    """Return the highest term of node a, from the line of its file that has the higher sequence number."""
    lines = (
        line.split(maxsplit=2) for line in (SAMPLES / sample / "state/terms.json").read_text().splitlines()
    )
    *_, text = max(lines, key=lambda fields: int(fields[0]))
    return json.loads(text)["test"]["default"]


def assert_same_json(value: object, stored: object) -> None:
    """Check that a value, as JSON, has everything that was stored."""
    assert without_new_keys(json.loads(json.dumps(value)), stored) == stored


def only_run(sample: str, job: str) -> JobHistoryEntry:
    """Return the run of a job that has just one."""
    (run,) = read_table(sample, HISTORY_SCHEMA)[f"{job}:default"].runs
    return run


def ticket_of(sample: str, job: str) -> RunTicket:
    """Return a job's only ticket, after checking that it belongs to the latest run."""
    (ticket,) = read_table(sample, TICKET_SCHEMA)[f"{job}:default:a"]
    run = read_table(sample, HISTORY_SCHEMA)[f"{job}:default"].runs[0]
    assert (ticket.nonce, ticket.called_ms) == (run.nonce, run.started_ms)
    return ticket
