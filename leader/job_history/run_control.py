"""The shared state of runs that their history entries cannot hold: stop requests, attempts and survivors.

Released agents reject unknown fields in a history, so this state has two tables of its own. Each record is a
JSON array under the key `job:election`, and the last write wins.
"""

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, NamedTuple

from leader.base.event_bus import EventListener
from leader.base.validators import require_name, require_strings
from leader.claims.gap import STOP_EVENT
from leader.claims.runs import MAX_STORED_RUNS, JobKey, RunRecord, RunState
from leader.job_history.history import MAX_RUNNING_RUNS, JobHistoryEntry
from leader.job_history.records import record_key
from leader.job_history.store import JobHistoryStore
from leader.records.model import ReplicatedTableSchema
from leader.records.store import SharedRecordStore
from leader.records.table import ReplicatedRecordTable

MAX_ATTEMPTS = 9999
"""The limit of the stored number. It leaves room above the limit of the guards."""
MAX_DETAILED_RUNS = 2 * MAX_STORED_RUNS
"""How many runs of one job keep their details."""


class RunDetails(NamedTuple):
    """The details of a run that was retried or could not be killed. They are stored by field position."""

    nonce: str
    attempts: int = 1
    survived_kill: bool = False


def _decode_nonces(values: object) -> tuple[str, ...]:
    return tuple(map(require_name, require_strings(values)))


def _decode_details(rows: list[Any]) -> tuple[RunDetails, ...]:
    details = []
    for nonce, attempts, survived_kill, *_ in rows[:MAX_DETAILED_RUNS]:
        if type(attempts) is not int or not 1 <= attempts <= MAX_ATTEMPTS:
            raise ValueError("invalid number of attempts")
        details.append(RunDetails(require_name(nonce), attempts, bool(survived_kill)))
    return tuple(details)


def _has_survivor(details: tuple[RunDetails, ...]) -> bool:
    return any(run.survived_kill for run in details)


STOP_REQUEST_SCHEMA: ReplicatedTableSchema[tuple[str, ...]] = ReplicatedTableSchema(
    "stop-requests", 200, 80 * MAX_RUNNING_RUNS, list, _decode_nonces
)
"""The value lists the IDs of the runs that the job's latest `leader job stop` applies to."""
RUN_DETAILS_SCHEMA: ReplicatedTableSchema[tuple[RunDetails, ...]] = ReplicatedTableSchema(
    "run-details", 1000, 100 * MAX_DETAILED_RUNS, list, _decode_details, is_pinned=_has_survivor
)
"""The most recently changed run comes first. A survivor is pinned, since its eviction would end its alert."""


class JobRunControl:
    """Deliver stop requests to the guards on this node, and keep the details that the guards report."""

    def __init__(self, history: JobHistoryStore, records: SharedRecordStore | None = None) -> None:
        """Open the tables in the replicated store `records`, or only in memory if it is None."""
        self._history = history
        self.stop_requests = (
            records.table(STOP_REQUEST_SCHEMA) if records else ReplicatedRecordTable(STOP_REQUEST_SCHEMA)
        )
        self._details = (
            records.table(RUN_DETAILS_SCHEMA) if records else ReplicatedRecordTable(RUN_DETAILS_SCHEMA)
        )
        self._guards: dict[str, EventListener] = {}
        """The event stream of each connected guard, by run ID."""
        self.stop_requests.listeners.append(self._notify_guards)

    # Stop requests.

    def request_stop(self, key: JobKey, nonces: Iterable[str]) -> None:
        """Ask the guards of these runs to stop their commands, on whichever node they are."""
        self.stop_requests.put(record_key(key), tuple(nonces)[:MAX_RUNNING_RUNS])

    def is_stop_requested(self, run: RunRecord) -> bool:
        """Return whether an operator has asked to stop this run."""
        return run.nonce in self.stop_requests.get(record_key((run.job, run.election)), ())

    def subscribe(self, run: RunRecord, listener: EventListener) -> Callable[[], None]:
        """Send `listener` an event when the run must stop; return a function that ends the subscription."""
        self._guards[run.nonce] = listener
        # The request may have arrived while the guard was connecting, or while this agent was down.
        if self.is_stop_requested(run):
            listener({"event": STOP_EVENT})

        def unsubscribe() -> None:
            # A guard may reconnect before the end of its old connection is noticed.
            if self._guards.get(run.nonce) is listener:
                del self._guards[run.nonce]

        return unsubscribe

    def _notify_guards(self, name: str) -> None:
        for nonce in self.stop_requests.get(name, ()):
            if listener := self._guards.get(nonce):
                listener({"event": STOP_EVENT})

    def clear_requested_stop(self, run: RunRecord) -> asyncio.Event | None:
        """Record a run that ended because of a stop request, and clear it in the same write.

        Return an event that is set once a majority has stored it, or None for any other result.
        """
        if run.state is not RunState.STOPPED or not self.is_stop_requested(run):
            return None
        history = self._history.get((run.job, run.election)).with_runs([JobHistoryEntry.from_record(run)])
        if entry := history.find(run.nonce):
            self._history.update(replace(history, cleared_ms=max(history.cleared_ms, entry.ended_ms)))
        return self._history.write_now()

    # Details.

    def details(self, key: JobKey) -> tuple[RunDetails, ...]:
        """Return the details of the job's recent runs. A run without any had one attempt."""
        return self._details.get(record_key(key), ())

    def surviving_runs(self, key: JobKey) -> set[str]:
        """Return the IDs of the job's runs that had a process which could not be killed."""
        return {run.nonce for run in self.details(key) if run.survived_kill}

    def record_attempt(self, key: JobKey, nonce: str, attempt: int) -> None:
        """Record that a run begins the attempt with this number."""
        self._put_details(key, self._find_details(key, nonce)._replace(attempts=attempt))

    def record_survivor(self, key: JobKey, nonce: str) -> None:
        """Record that a process of a run could not be killed."""
        self._put_details(key, self._find_details(key, nonce)._replace(survived_kill=True))

    def _find_details(self, key: JobKey, nonce: str) -> RunDetails:
        return next((run for run in self.details(key) if run.nonce == nonce), RunDetails(nonce))

    def _put_details(self, key: JobKey, changed: RunDetails) -> None:
        history = self._history.get(key)
        others = [run for run in self.details(key) if run.nonce != changed.nonce and history.find(run.nonce)]
        self._details.put(record_key(key), (changed, *others)[:MAX_DETAILED_RUNS])
