"""The stored format of line histories. It is open: unknown keys, items and entries are ignored."""

from typing import Any

from leader.alerts.line_history import FINGERPRINT_CHARS, MAX_REMEMBERED_LINES, LineHistory, RememberedLine
from leader.base.clock import MAX_WALL_MS
from leader.records.model import ReplicatedTableSchema

MAX_ELECTIONS = 1000
MAX_CHARS_PER_LINE = 100


def _encode(history: LineHistory) -> object:
    return {"updated_ms": history.updated_ms, "lines": history.lines}


def _decode(document: dict[str, Any]) -> LineHistory:
    lines = {}
    for fingerprint, row in document["lines"].items():
        if len(fingerprint) != FINGERPRINT_CHARS or not fingerprint.isascii() or not fingerprint.isalnum():
            continue  # a long key could make the next version of the record too large to store
        match row:
            case [since_ms, until_ms, checked_ms, *_] if _is_time(since_ms) and _is_time(checked_ms):
                if until_ms is None or _is_time(until_ms):
                    lines[fingerprint] = RememberedLine(since_ms, until_ms, checked_ms)
    if not _is_time(document["updated_ms"]):
        raise ValueError("invalid time")
    return LineHistory(lines, document["updated_ms"])


def _is_time(value: object) -> bool:
    return type(value) is int and 0 <= value <= MAX_WALL_MS


LINE_HISTORY_SCHEMA = ReplicatedTableSchema(
    "line-history", MAX_ELECTIONS, MAX_REMEMBERED_LINES * MAX_CHARS_PER_LINE, _encode, _decode
)
