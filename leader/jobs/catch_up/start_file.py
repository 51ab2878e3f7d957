"""The file in the state directory that has this node's start record.

While the file lists a job, each start of that job is synced to the file before the command runs. Catch-up
takes a start that is missing from the file as proof that this node did not run the job (rule R11). So the
file belongs to the agent's core, and is written even while the catch-up feature is down.

A start that cannot be saved is refused. Otherwise node a could run the backup of 2:00 while its file still
shows yesterday's. If the Redis servers then lost their data, node a would report that it has not started the
run, and the backup could start late, for a second time. A refusal loses the run instead, but is reported.
"""

import asyncio
import json
from functools import partial
from pathlib import Path

from leader.base.files import MAX_STATE_FILE_BYTES, read_limited, replace
from leader.base.logs import log
from leader.base.scheduling import run_in_thread
from leader.errors import describe_error
from leader.jobs.catch_up.evidence import StartRecord
from leader.jobs.catch_up.start_reports import decode_record, encode_record
from leader.model.runs import JobKey

SAVE_TIMEOUT_S = 30.0


class StartRecordFile:
    """Keeps `record` on disk. It implements `SavedStarts` for the claims."""

    def __init__(self, directory: Path, cluster: str) -> None:
        """Load the record. An empty one is safe: it vouches for no tick before its jobs were added."""
        self._path = directory / f"starts-{cluster}.json"
        self.record = self._saved = self._load()
        self._jobs_on_disk = set(self._saved.last_start_ms)
        """The jobs that the file may list. A write that failed may still have replaced it."""
        self._write: asyncio.Task[bool] | None = None
        self._is_failing = False

    def _load(self) -> StartRecord:
        try:
            return decode_record(json.loads(read_limited(self._path, MAX_STATE_FILE_BYTES)))
        except FileNotFoundError:
            pass
        except (OSError, ValueError, KeyError, TypeError, RecursionError) as error:
            log.warning(
                "%s cannot be read and is ignored (%s)", self._path, describe_error(error, self._path)
            )
        return StartRecord()

    def requires_saving(self, key: JobKey) -> bool:
        """Return whether each start of the job must be on disk before its command runs."""
        # After a crash, a job that is still in the file would wrongly look as if it had not started.
        return key in self.record.last_start_ms or key in self._jobs_on_disk

    async def save_start(self, key: JobKey, tick_ms: int) -> bool:
        """Sync a start to disk, and return whether that succeeded in time."""
        self.record = self.record.with_start(key, tick_ms)
        return await self.save()

    async def save(self) -> bool:
        """Sync the current record to disk, and return whether that succeeded in time."""
        try:
            async with asyncio.timeout(SAVE_TIMEOUT_S):
                # A write that is under way has an older record.
                if self._write is not None:
                    await asyncio.shield(self._write)
                if self._write is None:
                    if self.record == self._saved and not self._is_failing:
                        return True
                    self._write = asyncio.create_task(self._write_record())
                # Concurrent starts share this write. A timeout must not let a second one begin beside it.
                return await asyncio.shield(self._write)
        except TimeoutError:
            return False

    async def _write_record(self) -> bool:
        record = self.record
        self._jobs_on_disk.update(record.last_start_ms)
        try:
            await run_in_thread(partial(replace, self._path, json.dumps(encode_record(record)), durably=True))
        except OSError as error:
            if not self._is_failing:
                log.warning(
                    "%s cannot be saved (%s), so jobs with LEADER_CATCH_UP may not start: "
                    "free up space, or make it writable",
                    self._path,
                    error.strerror,
                )
            self._is_failing = True
        else:
            self._saved, self._jobs_on_disk, self._is_failing = record, set(record.last_start_ms), False
        finally:
            self._write = None
        return not self._is_failing
