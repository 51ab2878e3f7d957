"""The shared records in the state directory: one `path stamp JSON` per line, where the last line wins.

Changes are appended on a thread, so a hung disk blocks nothing. The file is rewritten when most of it is
outdated, and after any failure. Only the agent's user may read it, because it can hold the output of jobs.
"""

import asyncio
import contextlib
import os
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path

from leader.base import clock
from leader.base.files import open_regular_file, replace
from leader.base.logs import log
from leader.base.scheduling import run_in_thread, wait_for_event
from leader.records.model import SharedRecord

FILE_MODE = 0o600
MAX_FILE_BYTES, MAX_LINE_BYTES = 256_000_000, 4_000_000
MIN_COMPACTION_BYTES = 262_144
WRITE_DELAY_S = 0.5
RETRY_DELAY_S = 5.0
DAMAGE_REPORT_NS = 60 * clock.MINUTE_NS
"""How long a damaged file is reported. It is replaced at once, but records may have been lost."""


class ReplicatedRecordDiskCopy:
    """The local on-disk copy of the records that all agents share, such as job histories.

    Its directory must be locked before use.
    """

    def __init__(self, path: Path, snapshot: Callable[[], Iterable[SharedRecord]]) -> None:
        """Set up the file. `snapshot` returns all current records."""
        self._path = path
        self._snapshot = snapshot
        self._pending: dict[str, SharedRecord] = {}
        self._spare_bytes = 0
        """The bytes that may be appended before a rewrite. The first write drops any torn line this way."""
        self._changed, self._urgent, self._attempted = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._attempted.set()
        self._write_error = self._damage = ""
        self._loaded_at = clock.now_ns()

    @property
    def problem(self) -> str:
        """The reason why records cannot be saved or could not be loaded, or an empty string."""
        is_recent = clock.now_ns() - self._loaded_at < DAMAGE_REPORT_NS
        return self._write_error or (self._damage if is_recent else "")

    def load(self) -> list[SharedRecord]:
        """Return the last intact version of each record."""
        records: dict[str, SharedRecord] = {}
        try:
            with os.fdopen(open_regular_file(self._path, os.O_RDONLY), "rb") as file:
                if os.fstat(file.fileno()).st_size > MAX_FILE_BYTES:
                    self._report_damage("is too large")
                    return []
                for line in iter(partial(file.readline, MAX_LINE_BYTES), b""):
                    record = SharedRecord.from_line(line.decode(errors="replace").removesuffix("\n"))
                    if record.is_intact():
                        records[record.path] = record
                    elif line.endswith(b"\n") or not records:  # a crash may tear the last append
                        self._report_damage("is corrupt")
        except FileNotFoundError:
            pass
        except OSError as error:
            self._report_damage(f"cannot be read ({error.strerror})")
        return list(records.values())

    def _report_damage(self, cause: str) -> None:
        if not self._damage:
            self._damage = (
                f"the job history in {self._path} {cause}, so the other nodes' copies replace it: "
                "check the disk"
            )
            log.warning("%s", self._damage)
            self._changed.set()

    def add(self, record: SharedRecord) -> None:
        """Queue a record for saving."""
        self._pending[record.path] = record
        self._attempted.clear()
        self._changed.set()

    async def flush(self) -> None:
        """Save the queued records now, and wait until the write has succeeded or failed."""
        if not self._attempted.is_set():
            self._urgent.set()
            await self._attempted.wait()

    async def run(self) -> None:
        """Write changes to the replicated records to disk in batches, until cancelled."""
        while True:
            await self._changed.wait()
            await wait_for_event(self._urgent, RETRY_DELAY_S if self._write_error else WRITE_DELAY_S)
            self._changed.clear()
            try:
                await self._write()
            except OSError as error:
                self._on_write_error(error)
            else:
                self._write_error = ""
            if not self._pending:
                self._urgent.clear()
                self._attempted.set()

    async def _write(self) -> None:
        records, self._pending = list(self._pending.values()), {}
        self._spare_bytes -= sum(map(len, _lines(records)))
        if self._spare_bytes > 0:
            with contextlib.suppress(FileNotFoundError):
                await run_in_thread(partial(self._append, records))
                return
        records = list(self._snapshot())
        await run_in_thread(partial(replace, self._path, _lines(records), durably=True, mode=FILE_MODE))
        self._spare_bytes = max(sum(map(len, _lines(records))), MIN_COMPACTION_BYTES)

    def _append(self, records: Iterable[SharedRecord]) -> None:
        with os.fdopen(open_regular_file(self._path, os.O_WRONLY | os.O_APPEND), "ab") as file:
            file.writelines(map(str.encode, _lines(records)))
            file.flush()
            os.fsync(file.fileno())

    def _on_write_error(self, error: OSError) -> None:
        message = (
            f"the job history in {self._path} cannot be saved ({error.strerror}): "
            "free up space, or make it writable"
        )
        if not self._write_error:
            log.warning("%s", message)
        self._write_error, self._spare_bytes = message, 0
        self._changed.set()


def _lines(records: Iterable[SharedRecord]) -> Iterator[str]:
    return (f"{' '.join(record)}\n" for record in records)
