"""The history file: one JSON object per line, where the last line about an entry wins.

Nothing depends on it, so appends are delayed and not synced: a crash may lose the last lines, and a torn
line is skipped. The file is compacted once most of it is outdated. A full disk costs only the history and
one log line.
"""

import asyncio
import json
import os
import threading
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from pathlib import Path

from leader.base.files import open_regular_file, replace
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

HistoryLine = Mapping[str, object]


class LeadershipHistoryFile:
    """The JSON Lines file that stores the leadership history. Its directory must be locked before use."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE
        self._pending: list[HistoryLine] = []
        self._snapshot: Callable[[], list[HistoryLine]] | None = None
        """If compaction is pending, returns the lines that replace the file's content."""
        self.length = 0
        """The number of lines in the file, including pending ones."""
        self._writes: deque[Callable[[], None]] = deque()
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
        with os.fdopen(open_regular_file(self._path, os.O_RDONLY), "rb") as file:
            file.seek(max(0, os.fstat(file.fileno()).st_size - MAX_READ_BYTES))
            return file.read(MAX_READ_BYTES)

    def add(self, line: HistoryLine) -> None:
        """Queue a line for appending."""
        self._pending.append(line)
        self.length += 1
        self._wakeup.set()

    def compact(self, snapshot: Callable[[], list[HistoryLine]]) -> None:
        """Schedule a rewrite of the file with the lines that the callback returns at that time."""
        self._snapshot = snapshot
        self._wakeup.set()

    async def run(self) -> None:
        """Write pending lines in batches until cancelled."""
        while True:
            await self._wakeup.wait()
            await asyncio.sleep(WRITE_DELAY_S)
            self._wakeup.clear()
            self._writes.append(self._prepare_write())
            try:
                await run_in_thread(self._write)
            except OSError as error:  # no thread could be started
                self._failures.on_failure(error)

    def close(self) -> None:
        """Write the pending lines synchronously."""
        self._writes.append(self._prepare_write())
        self._write()

    def _write(self) -> None:
        # Without the lock and the queue, a slow compaction could replace the lines that `close` appended.
        if not self._lock.acquire(timeout=FLUSH_TIMEOUT_S):
            return
        try:
            while self._writes:
                self._writes.popleft()()
            self._failures.on_success()
        except OSError as error:
            self._failures.on_failure(error)
        finally:
            self._lock.release()

    def _prepare_write(self) -> Callable[[], None]:
        """Take all pending changes and return a blocking function that writes them."""
        lines, snapshot = self._pending, self._snapshot
        self._pending, self._snapshot = [], None
        if snapshot is None:
            return partial(self._append, lines)
        lines = snapshot()
        self.length = len(lines)
        return lambda: replace(self._path, _encode_lines(lines), durably=True)

    def _append(self, lines: Iterable[HistoryLine]) -> None:
        text = _encode_lines(lines)
        if not text:
            return
        descriptor = open_regular_file(self._path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
        with os.fdopen(descriptor, "a+b") as file:
            size = file.tell()
            is_torn = size > 0 and os.pread(file.fileno(), 1, size - 1) != b"\n"
            file.write((b"\n" if is_torn else b"") + text.encode())


def _encode_lines(lines: Iterable[HistoryLine]) -> str:
    return "".join(f"{json.dumps(line, separators=(',', ':'))}\n" for line in lines)


def _parse_line(text: str) -> HistoryLine | None:
    try:
        line = json.loads(text)
    except (ValueError, RecursionError):
        return None
    return line if isinstance(line, dict) else None
