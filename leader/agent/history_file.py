"""The history file: one JSON object per line, where the last line about an entry wins.

Nothing depends on it, so appends are delayed and not synced: a crash may lose the last lines, and a torn
line is skipped. The file is compacted once most of it is outdated. A full disk costs only the history and
one log line.
"""

import asyncio
import json
import os
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from pathlib import Path

from leader.agent.logs import log
from leader.agent.scheduling import on_a_thread
from leader.files import MOST_KEPT_BYTES, open_own, read_limited, replace

FILE = "history.jsonl"
WRITING_WAITS_S = 0.5
"""Writes are delayed by this long, so that lines are batched."""

Line = Mapping[str, object]


class HistoryFile:
    """The JSON Lines file that stores the leadership history. The caller locks its directory."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE
        self._waiting: list[Line] = []
        self._whole: Callable[[], list[Line]] | None = None
        """If compaction is pending, returns the lines that replace the file's content."""
        self.length = 0
        """The number of lines in the file, including pending ones."""
        self._wanted = asyncio.Event()
        self._fails = False

    def read(self) -> list[Line]:
        """Return all valid lines in order."""
        try:
            texts = read_limited(self._path, MOST_KEPT_BYTES).decode(errors="replace").splitlines()
        except FileNotFoundError:
            return []
        except OSError as error:
            self._complain(error)
            return []
        self.length = len(texts)
        return [line for text in texts if (line := _parsed(text)) is not None]

    def add(self, line: Line) -> None:
        """Queue a line for appending."""
        self._waiting.append(line)
        self.length += 1
        self._wanted.set()

    def renew(self, whole: Callable[[], list[Line]]) -> None:
        """Schedule a rewrite of the file with the lines that the callback returns at that time."""
        self._whole = whole
        self._wanted.set()

    async def run(self) -> None:
        """Write pending lines in batches until cancelled."""
        while True:
            await self._wanted.wait()
            await asyncio.sleep(WRITING_WAITS_S)
            self._wanted.clear()
            try:
                await on_a_thread(self._task())
            except OSError as error:
                self._complain(error)
            else:
                self._fails = False

    def close(self) -> None:
        """Write the pending lines synchronously."""
        try:
            self._task()()
        except OSError as error:
            self._complain(error)

    def _task(self) -> Callable[[], None]:
        """Take all pending changes and return a blocking function that writes them."""
        lines, whole = self._waiting, self._whole
        self._waiting, self._whole = [], None
        if whole is None:
            return partial(self._append, lines)
        lines = whole()
        self.length = len(lines)
        return lambda: replace(self._path, _text(lines), durably=True)

    def _append(self, lines: Iterable[Line]) -> None:
        text = _text(lines)
        if not text:
            return
        descriptor = open_own(self._path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
        with os.fdopen(descriptor, "a+b") as file:
            size = file.tell()
            is_torn = size > 0 and os.pread(file.fileno(), 1, size - 1) != b"\n"
            file.write((b"\n" if is_torn else b"") + text.encode())

    def _complain(self, error: OSError) -> None:
        if not self._fails:
            log.warning(
                "the history in %s cannot be saved (%s): free up space, or make it writable",
                self._path,
                error.strerror,
            )
        self._fails = True


def _text(lines: Iterable[Line]) -> str:
    return "".join(f"{json.dumps(line, separators=(',', ':'))}\n" for line in lines)


def _parsed(text: str) -> Line | None:
    try:
        line = json.loads(text)
    except (ValueError, RecursionError):
        return None
    return line if isinstance(line, dict) else None
