"""The file that carries the knowledge of cron's table across a restart of the agent, within one boot."""

import json
from collections.abc import Callable, Sequence
from dataclasses import astuple
from pathlib import Path
from typing import Any

from leader.base.state_file import StateFile
from leader.base.validators import require_strings
from leader.jobs.inventory.reload_tracker import CronProcess, CronTableState, LoadedLines, TrackedCrontab
from leader.jobs.inventory.wire import decode_version

FILE_NAME = "cron-table.json"
MAX_BYTES = 10_000_000


def open_cron_table_file(
    runtime: Path, boot: str, state: Callable[[], CronTableState]
) -> StateFile[CronTableState]:
    """Return the file that saves the result of `state`. After a reboot it loads as empty."""

    def encode() -> str:
        current = state()
        files = {
            name: {"version": astuple(file.version), "lines": file.lines, "earlier": file.earlier}
            for name, file in current.files.items()
        }
        document = {"boot": boot, "process": current.process, "unloaded": sorted(current.unloaded)}
        return json.dumps(document | {"files": files}) if files else ""

    def decode(saved: dict[str, Any]) -> CronTableState:
        if saved["boot"] != boot:
            return CronTableState()
        identity, started_ms, *_ = saved["process"]
        files = {
            name: TrackedCrontab(
                decode_version(file["version"]), _lines(file["lines"]), tuple(map(_lines, file["earlier"]))
            )
            for name, file in saved["files"].items()
        }
        process = CronProcess(str(identity), int(started_ms))
        return CronTableState(process, files, frozenset(require_strings(saved["unloaded"])))

    return StateFile(runtime / FILE_NAME, encode, decode, max_bytes=MAX_BYTES, durably=False)


def _lines(row: Sequence[Any]) -> LoadedLines:
    mtime_ns, digest, jobs, *_ = row
    return LoadedLines(None if mtime_ns is None else int(mtime_ns), str(digest), tuple(require_strings(jobs)))
