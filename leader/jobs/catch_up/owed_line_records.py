"""The stored format of the owed lines. It is open: unknown keys and items are ignored."""

from typing import Any

from leader.base.capacity import MAX_LINES
from leader.base.validators import require_int, require_timestamp_ms
from leader.jobs.catch_up.owed_lines import FINGERPRINT_CHARS, OwedLine, OwedLines, Revision
from leader.records.model import ReplicatedTableSchema

MAX_ELECTIONS = 1000
MAX_CHARS_PER_LINE = 100


def _encode(record: OwedLines) -> object:
    return {"revision": record.revision, "lines": record.lines}


def _decode(document: dict[str, Any]) -> OwedLines:
    revision, lines = _decode_revision(document["revision"]), {}
    for key, (added, since_ms, *_) in document["lines"].items():
        entry = OwedLine(_decode_revision(added), require_timestamp_ms(since_ms))
        # An entry from beyond its record's revision would survive every erasure.
        if len(key) == FINGERPRINT_CHARS and key.isascii() and key.isalnum() and entry.added <= revision:
            lines[key] = entry
    # The limit keeps the next version small enough to store.
    return OwedLines(revision, dict(sorted(lines.items())[:MAX_LINES]))


def _decode_revision(values: list[object]) -> Revision:
    term, number, *_ = values
    return Revision(require_int(term), require_int(number))


OWED_LINES_SCHEMA: ReplicatedTableSchema[OwedLines] = ReplicatedTableSchema(
    "owed-lines", MAX_ELECTIONS, MAX_LINES * MAX_CHARS_PER_LINE, _encode, _decode, merge=OwedLines.merge
)
"""By election."""
