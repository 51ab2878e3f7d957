"""The history file: one JSON object per line, where the last line about an entry wins.

Nothing depends on it, so appends are delayed and not synced: a crash may lose the last lines, and a torn
line is skipped. The file is compacted once most of it is outdated. A full disk costs only the history and
one log line.
"""

import asyncio
import os
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from pathlib import Path

from leader.base.append_only_file import AppendOnlyFile
from leader.base.codec import decode_json, encode_json
from leader.base.logs import log
from leader.base.scheduling import run_in_thread
from leader.base.state_file import FLUSH_TIMEOUT_S, SaveFailureLog

FILE = "history.jsonl"
WRITE_DELAY_S = 0.5
"""Writes are delayed by this long, so that lines are batched."""
MAX_PARSED_LINES = 5000
"""Twice the length at which a full history is compacted. A longer file must not delay the agent's start."""
MAX_READ_BYTES = 2_000_000
"""Only this much of the file's end is read, for the same reason. A full history of usual lines is shorter."""

type HistoryLine = Mapping[str, object]


class LeadershipHistoryFile:
    """The JSON Lines file that stores the leadership history. Its directory must be locked before use."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE
        self._file = AppendOnlyFile(self._path)
        self._pending: list[HistoryLine] = []
        self.snapshot: Callable[[], list[HistoryLine]] = list
        """Returns all current lines, for a rewrite of the file."""
        self._needs_rewrite = False
        self.length = 0
        """The number of lines in the file, including pending ones."""
        self._writes: deque[Callable[[], object]] = deque()
        self._lock = threading.Lock()
        self._wakeup = asyncio.Event()
        self._failures = SaveFailureLog(f"the history in {self._path}")

    def read(self) -> list[HistoryLine]:
        """Return the valid lines in order, without the oldest ones of an oversized file."""
        try:
            content = self._read_end()
        except FileNotFoundError:
            return []
        except OSError as error:
            self._failures.on_failure(error)
            return []
        if content and not content.endswith(b"\n"):
            log.warning(
                "the leadership history in %s is truncated, as after a crash: its last entries are lost",
                self._path,
            )
        texts = content.decode(errors="replace").splitlines()
        self.length = len(texts)
        return [line for text in texts[-MAX_PARSED_LINES:] if (line := _parse_line(text)) is not None]

    def _read_end(self) -> bytes:
        """Return the end of the file. Its first line may be incomplete, and is then skipped as invalid."""
        with self._file.open_for_reading() as file:
            file.seek(max(0, os.fstat(file.fileno()).st_size - MAX_READ_BYTES))
            return file.read(MAX_READ_BYTES)

    def add(self, line: HistoryLine) -> None:
        """Queue a line for appending."""
        self._pending.append(line)
        self.length += 1
        self._wakeup.set()

    def compact(self) -> None:
        """Schedule a rewrite of the file with the lines that `snapshot` returns at that time."""
        self._needs_rewrite = True
        self._wakeup.set()

    async def run(self) -> None:
        """Write pending lines in batches until cancelled."""
        while True:
            await self._wakeup.wait()
            await asyncio.sleep(WRITE_DELAY_S)
            self._wakeup.clear()
            self._writes.append(self._prepare_write())
            try:
                if await run_in_thread(self._write):
                    self._wakeup.set()
            except OSError as error:  # no thread could be started
                self._failures.on_failure(error)

    def close(self) -> None:
        """Write the pending lines synchronously."""
        self._writes.append(self._prepare_write())
        if self._write():
            self._writes.append(self._prepare_write())
            self._write()

    def _write(self) -> bool:
        """Carry out the queued writes, and return whether a rewrite must follow at once."""
        # Without the lock and the queue, a slow compaction could replace the lines that `close` appended.
        if not self._lock.acquire(timeout=FLUSH_TIMEOUT_S):
            return False
        try:
            while self._writes:
                self._writes.popleft()()
        except OSError as error:
            self._failures.on_failure(error)
            self._needs_rewrite = True  # the next write then restores the lost lines
            return False
        finally:
            self._lock.release()
        self._failures.on_success()
        return self._needs_rewrite

    def _prepare_write(self) -> Callable[[], object]:
        """Take all pending changes and return a blocking function that writes them."""
        lines, self._pending = self._pending, []
        if not self._needs_rewrite:
            return partial(self._append, lines)
        self._needs_rewrite, lines = False, self.snapshot()
        self.length = len(lines)
        return partial(self._file.rewrite, _encode_lines(lines))

    def _append(self, lines: list[HistoryLine]) -> None:
        if self._file.is_changed():
            log.warning(
                "the leadership history in %s was deleted or changed by another program, and is rewritten",
                self._path,
            )
            self._needs_rewrite = True
        elif lines:
            self._file.append(_encode_lines(lines), durably=False)


def _encode_lines(lines: Iterable[HistoryLine]) -> Iterator[str]:
    return (f"{encode_json(line)}\n" for line in lines)


def _parse_line(text: str) -> HistoryLine | None:
    try:
        return decode_json(text, dict[str, object])
    except ValueError:
        return None
