"""The file that carries the evidence for and against a cron hand-over across a restart of the agent.

Its times are on the boot clock, so it is valid for one boot.
"""

import json
from dataclasses import asdict, field
from pathlib import Path
from typing import Any

from leader.base import files
from leader.base.immutable import immutable
from leader.base.logs import log
from leader.base.validators import require_strings
from leader.cron_failover.detector import SavedCronObservations
from leader.cron_failover.external_jobs import ExternalJob
from leader.cron_failover.policy import SavedCronHandoverState

FILE_NAME = "cron-memory.json"
MAX_BYTES = 1_000_000
"""Enough for hundreds of elections, and too little to delay the agent's start."""


@immutable
class SavedCronFailoverState:
    """The state for moving one election's leadership away from a broken cron, kept across agent restarts.

    `evidence` holds the observations of this node's cron, and `handovers` tracks the resulting leader
    changes. Both are updated in place.
    """

    evidence: SavedCronObservations = field(default_factory=SavedCronObservations)
    handovers: SavedCronHandoverState = field(default_factory=SavedCronHandoverState)


_EMPTY = SavedCronFailoverState()


class CronFailoverStateFile:
    """The file that keeps each election's cron failures and resulting handovers across agent restarts."""

    def __init__(self, runtime: Path, boot: str) -> None:
        self._path = runtime / FILE_NAME
        self._boot = boot
        self._saved: dict[str, Any] = {}

    def load(self) -> dict[str, SavedCronFailoverState]:
        """Return the saved cron failures and resulting leadership handovers, by election.

        The result is empty if the file is missing, damaged or from before the last reboot.
        """
        try:
            document = json.loads(files.read_limited(self._path, MAX_BYTES))
            self._saved = document["elections"] if document["boot"] == self._boot else {}
            return {election: _decode(values) for election, values in self._saved.items()}
        except (OSError, ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError):
            return {}

    def save(self, memories: dict[str, SavedCronFailoverState]) -> None:
        """Save each election's cron failures and resulting leadership handovers, if they have changed."""
        elections = {election: _encode(memory) for election, memory in memories.items() if memory != _EMPTY}
        if elections == self._saved:
            return
        self._saved = elections
        try:
            files.replace(self._path, json.dumps({"boot": self._boot, "elections": elections}), durably=False)
        except OSError as error:
            log.warning(
                "%s cannot be written (%s): free up space in the runtime directory",
                self._path,
                error.strerror,
            )


def _encode(state: SavedCronFailoverState) -> dict[str, Any]:
    jobs = state.evidence.external_jobs
    evidence = {
        "silent_at": state.evidence.silent_at,
        "external_jobs": {name: job.called_at for name, job in jobs.items()},
        # A key of its own, because released agents expect one number for each job above.
        "external_job_calls": {name: [job.max_interval_ns, list(job.callers)] for name, job in jobs.items()},
    }
    return {"evidence": evidence, "handovers": asdict(state.handovers)}


def _decode(values: dict[str, Any]) -> SavedCronFailoverState:
    evidence, jobs = values["evidence"], {}
    for name, called_at in evidence["external_jobs"].items():
        interval_ns, callers = evidence.get("external_job_calls", {}).get(name, (0, []))
        jobs[name] = ExternalJob(int(called_at), int(interval_ns), list(require_strings(callers)))
    silent_at = evidence["silent_at"]
    return SavedCronFailoverState(
        SavedCronObservations(None if silent_at is None else int(silent_at), jobs),
        SavedCronHandoverState(**{name: int(value) for name, value in values["handovers"].items()}),
    )
