"""The JSON formats of start records and start reports. Decoders get untrusted data."""

from collections.abc import Mapping
from typing import Any

from leader.base.validators import require_name, require_timestamp_ms
from leader.jobs.catch_up.evidence import StartRecord, StartReport
from leader.records.model import ReplicatedTableSchema

MAX_NODES, MAX_REPORT_CHARS = 1000, 400_000


def encode_record(record: StartRecord) -> dict[str, object]:
    """Convert a node's start record to JSON values."""
    return _encode_times(record) | {
        "clock_stepped_ms": record.clock_stepped_ms,
        "large_step_ms": record.large_step_ms,
    }


def decode_record(document: Mapping[str, Any]) -> StartRecord:
    """Validate a start record; raise ValueError, KeyError or TypeError if it is invalid."""
    stepped_ms = _optional_time(document["clock_stepped_ms"])
    # Version 0.3 did not save the size of a step, so it may have been large.
    large_step_ms = _optional_time(document.get("large_step_ms", stepped_ms))
    return StartRecord(*_decode_times(document), stepped_ms, large_step_ms)


def _encode_report(report: StartReport) -> object:
    return _encode_times(report) | {"epochs": sorted(report.epochs)}


def _decode_report(document: Mapping[str, Any]) -> StartReport:
    return StartReport(frozenset(map(require_name, document["epochs"])), *_decode_times(document))


def _encode_times(source: StartRecord | StartReport) -> dict[str, object]:
    return {
        "last_starts": [(*key, at_ms) for key, at_ms in source.last_start_ms.items()],
        "candidates": [(*candidate, left_ms) for candidate, left_ms in source.candidates.items()],
    }


def _decode_times(
    document: Mapping[str, Any],
) -> tuple[dict[tuple[str, str], int], dict[tuple[str, str], int | None]]:
    return (
        {
            _names(job, election): require_timestamp_ms(at_ms)
            for job, election, at_ms in document["last_starts"]
        },
        {_names(election, node): _optional_time(at_ms) for election, node, at_ms in document["candidates"]},
    )


def _names(first: str, second: str) -> tuple[str, str]:
    return require_name(first), require_name(second)


def _optional_time(value: object) -> int | None:
    return None if value is None else require_timestamp_ms(value)


START_REPORT_SCHEMA: ReplicatedTableSchema[StartReport] = ReplicatedTableSchema(
    "start-reports", MAX_NODES, MAX_REPORT_CHARS, _encode_report, _decode_report
)
"""By node. Each node writes only its own record, which is empty while no run is missed."""
