"""The file in which an agent leaves its problems' timers, so that a reload or restart restarts no delay."""

import json
from pathlib import Path
from typing import Any

from leader.alerts.timers import ProblemKey, ProblemTimer, ProblemTimers
from leader.base.codec import decode_row
from leader.base.state_file import StateFile
from leader.base.validators import require_strings

FILE_NAME = "problem-timers.json"
MAX_FILE_BYTES = 10_000_000


def open_timer_file(
    runtime_directory: Path, scope: str, timers: ProblemTimers
) -> StateFile[dict[ProblemKey, ProblemTimer]]:
    """Return the file of these timers. They are valid only within `scope`: one boot and cluster."""

    def encode() -> str:
        rows = [(key, *timer) for key, timer in timers.export().items()]
        return json.dumps({"scope": scope, "timers": rows}) if rows else ""

    def decode(document: dict[str, Any]) -> dict[ProblemKey, ProblemTimer]:
        rows = document["timers"] if document["scope"] == scope else ()
        return {tuple(require_strings(key)): decode_row(ProblemTimer, times) for key, *times in rows}

    return StateFile(runtime_directory / FILE_NAME, encode, decode, max_bytes=MAX_FILE_BYTES, durably=False)
