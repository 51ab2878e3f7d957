"""The file that carries the evidence for and against a cron hand-over across a restart of the agent.

Its times are on the boot clock, so it is valid for one boot.
"""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from leader import files
from leader.agent.logs import log
from leader.protocol.cron_detector import CronEvidence
from leader.protocol.cron_policy import CronHandoverMemory

FILE_NAME = "cron-memory.json"
MAX_BYTES = 4 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class CronMemory:
    """The saved state of one election. The detector and the policy update their parts in place."""

    evidence: CronEvidence = field(default_factory=CronEvidence)
    handovers: CronHandoverMemory = field(default_factory=CronHandoverMemory)


_EMPTY = CronMemory()


class CronMemoryFile:
    """Load and save each election's `CronMemory` in the runtime directory."""

    def __init__(self, runtime: Path, boot: str) -> None:
        self._path = runtime / FILE_NAME
        self._boot = boot
        self._saved: dict[str, Any] = {}

    def load(self) -> dict[str, CronMemory]:
        """Return the state by election; none if the file is missing, damaged or from another boot."""
        try:
            document = json.loads(files.read_limited(self._path, MAX_BYTES))
            self._saved = document["elections"] if document["boot"] == self._boot else {}
            return {election: _decode(values) for election, values in self._saved.items()}
        except (OSError, ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError):
            return {}

    def save(self, memories: dict[str, CronMemory]) -> None:
        """Write the state if it has changed."""
        elections = {election: asdict(memory) for election, memory in memories.items() if memory != _EMPTY}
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


def _decode(values: dict[str, Any]) -> CronMemory:
    silent_at, jobs = values["evidence"]["silent_at"], values["evidence"]["external_jobs"]
    return CronMemory(
        CronEvidence(
            None if silent_at is None else int(silent_at), {job: int(at) for job, at in jobs.items()}
        ),
        CronHandoverMemory(**{name: int(value) for name, value in values["handovers"].items()}),
    )
