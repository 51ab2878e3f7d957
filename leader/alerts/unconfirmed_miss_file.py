"""The file that keeps a node's unconfirmed misses across a restart, such as a reboot during an outage."""

import asyncio
import json
import threading
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from leader.alerts.miss_confirmation import UnconfirmedMiss
from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.files import read_limited, replace
from leader.base.logs import log
from leader.base.save_failure_log import SaveFailureLog
from leader.base.scheduling import run_in_thread
from leader.base.validators import require_name
from leader.claims.gap import MAX_GAP_MS
from leader.claims.runs import MAX_STORED_RUNS, RunRecord, RunState

FILE = "unconfirmed-misses.json"
MAX_MISS_BYTES = 600
MAX_FILE_BYTES = MAX_JOBS * MAX_STORED_RUNS * MAX_MISS_BYTES
"""More than the maximum number of misses needs."""
SAVE_INTERVAL_S = 1.0
CLOSE_TIMEOUT_S = 0.5
_MAX_TERM = 2**53


class UnconfirmedMissFile:
    """Loads the misses, and saves them in the background. The file exists only while there are any."""

    def __init__(
        self, directory: Path, cluster: str, node: str, misses: Callable[[], Iterable[UnconfirmedMiss]]
    ) -> None:
        """`misses` returns the current misses."""
        self._path = directory / FILE
        self._cluster, self._node = cluster, node
        self._misses = misses
        self._changed = asyncio.Event()
        self._lock = threading.Lock()
        self._text = self._saved_text = ""
        self._save_failures = SaveFailureLog(str(self._path))

    def load(self) -> list[UnconfirmedMiss]:
        """Return the saved misses; none if the file is missing, is damaged or belongs to another cluster."""
        try:
            text = self._text = self._saved_text = read_limited(self._path, MAX_FILE_BYTES).decode()
            document = json.loads(text)
            if document["cluster"] == self._cluster:
                return [_decode(values, self._node) for values in document["misses"]]
        except FileNotFoundError:
            pass
        except (OSError, ValueError, KeyError, TypeError, RecursionError) as error:
            log.warning("%s cannot be read and is ignored (%s)", self._path, error)
        return []

    def save_soon(self) -> None:
        """Schedule a write, because the misses have changed."""
        self._changed.set()

    async def run(self) -> None:
        """Write the changes until cancelled. A slow disk does not block the event loop."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            self._text = self._encode()
            await run_in_thread(self._write)
            await asyncio.sleep(SAVE_INTERVAL_S)

    def close(self) -> None:
        """Write the last changes, if there are any."""
        self._text = self._encode()
        self._write(durably=False)

    def _encode(self) -> str:
        misses = [_encode(miss) for miss in self._misses()]
        return json.dumps({"cluster": self._cluster, "misses": misses}) if misses else ""

    def _write(self, *, durably: bool = True) -> None:
        # Without the lock, a slow background write could replace the newer file that `close` wrote.
        if not self._lock.acquire(timeout=CLOSE_TIMEOUT_S):
            return
        text = self._text
        try:
            if text and text != self._saved_text:
                replace(self._path, text, durably=durably)
            elif self._saved_text and not text:
                self._path.unlink(missing_ok=True)
            self._saved_text = text
            self._save_failures.on_success()
        except OSError as error:
            self._save_failures.on_failure(error)
        finally:
            self._lock.release()


def _encode(miss: UnconfirmedMiss) -> dict[str, object]:
    run = miss.run
    return {
        "job": run.job,
        "election": run.election,
        "id": run.nonce,
        "term": run.term,
        "tick_ms": run.tick_ms,
        "gap_ms": miss.gap_ms,
        "leader": miss.leader,
        "needs_crontab_check": miss.needs_crontab_check,
        "needs_history_check": miss.needs_history_check,
        "repeats_ms": miss.repeats_ms,
    }


def _decode(values: dict[str, Any], node: str) -> UnconfirmedMiss:
    """Validate a saved miss. Other nodes would reject a job's whole history for one invalid entry."""
    job, nonce, election = (require_name(values[name]) for name in ("job", "id", "election"))
    term, tick_ms = _number(values["term"], _MAX_TERM), _number(values["tick_ms"], clock.MAX_WALL_MS)
    return UnconfirmedMiss(
        RunRecord(job, nonce, RunState.MISSED, node, election, term, tick_ms),
        _number(values["gap_ms"], MAX_GAP_MS),
        str(values["leader"]),
        bool(values["needs_crontab_check"]),
        bool(values["needs_history_check"]),
        None if values["repeats_ms"] is None else _number(values["repeats_ms"], clock.MAX_WALL_MS),
    )


def _number(value: object, maximum: int) -> int:
    if type(value) is not int or not 0 <= value <= maximum:
        raise ValueError("invalid or out-of-range integer")
    return value
