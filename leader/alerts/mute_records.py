"""The one shared record that contains all mutes. Its decoder gets untrusted data.

A record for each job would not fit into the one reply that lists the stamps of all records.
"""

from contextlib import suppress
from dataclasses import asdict
from typing import Any

from leader.alerts.mute_policy import MAX_ENTRIES, MuteEntries, MuteEntry, merge_mutes
from leader.base.sanitize import printable
from leader.base.validators import require_list, require_name, require_string, require_timestamp_ms
from leader.model.job_status import MAX_REASON_CHARS
from leader.model.mutes import Mute
from leader.records.model import ReplicatedTableSchema

MAX_USER_CHARS = 32
MAX_ENTRY_CHARS = 3100
"""The JSON of the longest entry, whose texts need 12 characters for each of theirs."""


def _encode(entries: MuteEntries) -> object:
    return {"mutes": [asdict(e.mute) | {"version": e.version, "cancelled": e.is_cancelled} for e in entries]}


def _decode(document: dict[str, Any]) -> MuteEntries:
    entries = []
    for values in require_list(document["mutes"]):
        with suppress(KeyError, TypeError, ValueError):  # an unreadable mute mutes nothing
            entries.append(_decode_entry(values))
    return merge_mutes(entries, ())


def _decode_entry(values: Any) -> MuteEntry:  # noqa: ANN401 - JSON
    job = require_string(values["job"])
    mute = Mute(
        job and require_name(job),
        require_timestamp_ms(values["since_ms"]),
        require_timestamp_ms(values["until_ms"]),
        printable(require_string(values["reason"]))[:MAX_REASON_CHARS],
        printable(require_string(values["user"]))[:MAX_USER_CHARS],
    )
    return MuteEntry(mute, require_timestamp_ms(values["version"]), values["cancelled"] is not False)


MUTE_SCHEMA: ReplicatedTableSchema[MuteEntries] = ReplicatedTableSchema(
    "mutes", 1, MAX_ENTRIES * MAX_ENTRY_CHARS, _encode, _decode, merge=merge_mutes
)
