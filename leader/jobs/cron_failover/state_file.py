"""The file that carries the evidence for and against a cron hand-over across a restart of the agent.

Its times are on the boot clock, so it is valid for one boot.
"""

import json
from collections.abc import Callable, Mapping
from dataclasses import asdict, field
from pathlib import Path
from typing import Any

import msgspec

from leader.base.immutable import immutable
from leader.base.state_file import StateFile
from leader.jobs.cron_failover.detector import SavedCronObservations
from leader.jobs.cron_failover.policy import SavedCronHandoverState

FILE_NAME = "cron-memory.json"
MAX_BYTES = 1_000_000
"""Enough for hundreds of elections, and too little to delay the agent's start."""


@immutable
class SavedCronFailoverState:
    """The state for moving one election's leadership away from a broken cron, kept across agent restarts.

    `evidence` contains the observations of this node's cron, and `handovers` tracks the resulting leader
    changes. Both are updated in place.
    """

    evidence: SavedCronObservations = field(default_factory=SavedCronObservations)
    handovers: SavedCronHandoverState = field(default_factory=SavedCronHandoverState)


_EMPTY = SavedCronFailoverState()


def open_cron_failover_file(
    runtime: Path, boot: str, states: Callable[[], Mapping[str, SavedCronFailoverState]]
) -> StateFile[dict[str, SavedCronFailoverState]]:
    """Return the file that saves the result of `states`, by election. After a reboot it loads as empty."""

    def encode() -> str:
        elections = {election: _encode(state) for election, state in states().items() if state != _EMPTY}
        return json.dumps({"boot": boot, "elections": elections}) if elections else ""

    def decode(saved: dict[str, Any]) -> dict[str, SavedCronFailoverState]:
        elections = saved["elections"] if saved["boot"] == boot else {}
        return {election: _decode(values) for election, values in elections.items()}

    return StateFile(runtime / FILE_NAME, encode, decode, max_bytes=MAX_BYTES, durably=False)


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
        interval_ns, callers, *_ = evidence.get("external_job_calls", {}).get(name, (0, []))
        jobs[name] = {"called_at": called_at, "max_interval_ns": interval_ns, "callers": callers}
    return msgspec.convert(values | {"evidence": evidence | {"external_jobs": jobs}}, SavedCronFailoverState)
