"""The stored formats of alerts, as tables of shared records. Decoders get untrusted data."""

import json
import re
from collections.abc import Iterable
from dataclasses import asdict, replace
from itertools import chain
from typing import Any

from leader.alerts.engine import AlertTables, SharedAlertEngineState
from leader.alerts.mute_policy import MuteEntries
from leader.alerts.notification_policy import MAX_DELIVERIES, Alert, AlertDeliveryRecord
from leader.base.capacity import MAX_JOBS, MAX_LINES
from leader.base.sanitize import printable
from leader.base.validators import clamp_int, require_name
from leader.model.cluster_state import DeliveryFailure, ScanHistory
from leader.problems.model import NEWER_KINDS, V3_ALERT_KINDS, V4_ALERT_KINDS, AlertResolution, Problem
from leader.records.model import ReplicatedTable, ReplicatedTableSchema
from leader.records.store import SharedRecordStore

MAX_FIELD_CHARS = 1200
MAX_ALERT_CHARS = 72_000
MAX_FAILURES_PER_NODE, MAX_ERROR_CHARS, MAX_FAILURES_CHARS = 10, 300, 50_000
KNOWN_COMMAND = re.compile(
    r"journalctl -u leader"
    r"|leader (?:status|doctor|history|jobs|config (?:check|show|test-alert))"
    r"|leader (?:jobs|job logs) (?:-- -|(?!-))[\w.-]*"
    r"|leader quorum(?: --ssh USER@[\w.-]+)+(?: \.\.\.)?",
    re.ASCII,
)
"""The commands that a stored alert may recommend: all that a `Problem` can have."""


class SplitAlertTable:
    """All alerts as one table. Each kind is stored where the versions that do not detect it cannot see it.

    Such a version would report the alert as resolved as soon as it became the sender.
    """

    def __init__(
        self,
        common: ReplicatedTable[Alert],
        node_faults: ReplicatedTable[Alert],
        v3: ReplicatedTable[Alert],
        v4: ReplicatedTable[Alert],
    ) -> None:
        self._common, self._node_faults, self._v3, self._v4 = common, node_faults, v3, v4

    def get(self, key: str, /) -> Alert | None:
        """Return the alert stored under `key`, or None."""
        return self._common.get(key) or self._node_faults.get(key) or self._v3.get(key) or self._v4.get(key)

    def values(self) -> Iterable[Alert]:
        """Return all alerts."""
        return chain(self._common.values(), self._node_faults.values(), self._v3.values(), self._v4.values())

    def put(self, key: str, value: Alert) -> None:
        """Store an alert in the table of its kind."""
        if value.problem.kind in V4_ALERT_KINDS:
            self._v4.put(key, value)
        elif value.problem.kind in V3_ALERT_KINDS:
            self._v3.put(key, value)
        else:
            (self._node_faults if value.problem.kind in NEWER_KINDS else self._common).put(key, value)


def open_alert_tables(records: SharedRecordStore, mutes: ReplicatedTable[MuteEntries]) -> AlertTables:
    """Create the replicated tables that hold the alerting state, and load their saved records."""
    return AlertTables(
        SplitAlertTable(*map(records.table, ALERT_SCHEMAS)),
        records.table(BASELINE_SCHEMA),
        records.table(DELIVERY_FAILURE_SCHEMA),
        mutes,
    )


def _encode_alert(alert: Alert) -> object:
    texts = alert.problem.message[:MAX_FIELD_CHARS], alert.problem.location[:MAX_FIELD_CHARS]
    return asdict(replace(alert, problem=replace(alert.problem, message=texts[0], location=texts[1])))


def _decode_alert(document: dict[str, Any]) -> Alert:
    deliveries = {
        require_name(receiver): AlertDeliveryRecord(
            clamp_int(episode), run and require_name(run), bool(final), clamp_int(at)
        )
        for receiver, (episode, run, final, at) in list(document["deliveries"].items())[:MAX_DELIVERIES]
    }
    problem = Problem.from_json(document["problem"])
    if not KNOWN_COMMAND.fullmatch(problem.command):
        # Anyone with the Redis password can store an alert, and its reader may paste the command as root.
        problem = replace(problem, command="")
    if problem.run:
        require_name(problem.run)
    if problem.at_ms < 0 or len(json.dumps(asdict(problem))) > MAX_ALERT_CHARS // 2:  # room for deliveries
        raise ValueError("invalid problem")
    return Alert(
        problem,
        clamp_int(document["raised_ms"]),
        clamp_int(document["episode"]),
        bool(document["is_flapping"]),
        AlertResolution(document["resolution"]) if document["resolution"] else None,
        clamp_int(document["resolved_ms"]),
        bool(document["is_closed"]),
        deliveries,
    )


def _decode_baseline(values: list[Any]) -> SharedAlertEngineState:
    since_ms, has_lines, senders = values
    return SharedAlertEngineState(clamp_int(since_ms), bool(has_lines), tuple(map(require_name, senders)))


def _encode_failures(failures: tuple[DeliveryFailure, ...]) -> object:
    return {"failures": [failure._asdict() for failure in failures]}


def _decode_failures(document: dict[str, Any]) -> tuple[DeliveryFailure, ...]:
    return tuple(
        DeliveryFailure(
            require_name(values["node"]),
            str(values["version"]),
            require_name(values["receiver"]),
            clamp_int(values["number"]),
            printable(str(values["error"]), MAX_ERROR_CHARS),
            None if values["oldest_ms"] is None else clamp_int(values["oldest_ms"]),
        )
        for values in document["failures"][:MAX_FAILURES_PER_NODE]
    )


def _decode_scan_history(document: dict[str, Any]) -> ScanHistory:
    since_ms = document["incomplete_since_ms"]
    return ScanHistory(str(document["version"]), None if since_ms is None else clamp_int(since_ms))


ALERT_SCHEMA = ReplicatedTableSchema(
    "alerts",
    3 * MAX_JOBS,
    MAX_ALERT_CHARS,
    _encode_alert,
    _decode_alert,
    is_pinned=lambda alert: not alert.is_closed,
    old_max_records=3000,
)
NODE_ALERT_SCHEMA = replace(ALERT_SCHEMA, name="node-alerts", max_records=1000 + MAX_LINES)
V3_ALERT_SCHEMA = replace(ALERT_SCHEMA, name="alerts-v3", max_records=50, old_max_records=None)
"""It is small because the stamps of all tables must fit into one Redis reply."""
V4_ALERT_SCHEMA = replace(V3_ALERT_SCHEMA, name="alerts-v4", max_records=300)
ALERT_SCHEMAS = (ALERT_SCHEMA, NODE_ALERT_SCHEMA, V3_ALERT_SCHEMA, V4_ALERT_SCHEMA)
SCAN_HISTORY_SCHEMA: ReplicatedTableSchema[ScanHistory] = ReplicatedTableSchema(
    "scan-histories", 1000, 1000, ScanHistory._asdict, _decode_scan_history
)
"""By node. Each node writes only its own record."""
BASELINE_SCHEMA: ReplicatedTableSchema[SharedAlertEngineState] = ReplicatedTableSchema(
    "alert-baseline", 1, 1000, list, _decode_baseline
)
DELIVERY_FAILURE_SCHEMA: ReplicatedTableSchema[tuple[DeliveryFailure, ...]] = ReplicatedTableSchema(
    "alert-delivery-failures", 1000, MAX_FAILURES_CHARS, _encode_failures, _decode_failures, is_pinned=bool
)
