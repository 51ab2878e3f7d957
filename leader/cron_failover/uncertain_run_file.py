"""The file that keeps the last known leaders and the reports of uncertain runs across a restart."""

import dataclasses
import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from leader.base import clock
from leader.base.files import read_limited, replace
from leader.base.logs import log
from leader.base.save_failure_log import SaveFailureLog
from leader.cron_failover.uncertain_runs import LastKnownLeader, PossiblyMissedRunsReport

FILE = "uncertain-runs.json"
MAX_REPORTS = 100
MAX_FILE_BYTES = 2_000_000
"""More than all reports need, and too little to delay the agent's start."""


class UncertainRunFile:
    """Loads and saves the file. Encoding is a separate step, so that another thread can do the write."""

    def __init__(self, directory: Path, cluster: str) -> None:
        self._path = directory / FILE
        self._cluster = cluster
        self._save_failures = SaveFailureLog(str(self._path))

    def load(self) -> tuple[dict[str, LastKnownLeader], list[PossiblyMissedRunsReport]]:
        """Return the last known leader of each election, and the reports.

        Both are empty if the file is missing, is damaged or belongs to another cluster.
        """
        return _load(self._path, self._cluster)

    def encode(
        self, leaders: Mapping[str, LastKnownLeader], reports: Iterable[PossiblyMissedRunsReport]
    ) -> str:
        """Return the text for `save`. `leaders` is by election."""
        return json.dumps(
            {
                "cluster": self._cluster,
                "leaders": {election: dataclasses.asdict(leader) for election, leader in leaders.items()},
                "reports": [dataclasses.asdict(report) for report in reports],
            }
        )

    def save(self, text: str) -> None:
        """Replace the file's content. A failure is only logged."""
        try:
            replace(self._path, text, durably=False)
        except OSError as error:
            self._save_failures.on_failure(error)
        else:
            self._save_failures.on_success()


def _load(path: Path, cluster: str) -> tuple[dict[str, LastKnownLeader], list[PossiblyMissedRunsReport]]:
    try:
        saved = json.loads(read_limited(path, MAX_FILE_BYTES))
        if saved["cluster"] == cluster:
            leaders = {name: _decode_leader(values) for name, values in saved["leaders"].items()}
            reports = saved["reports"][-MAX_REPORTS:]
            return leaders, [PossiblyMissedRunsReport.from_json(values) for values in reports]
    except FileNotFoundError:
        pass
    except (OSError, ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError) as error:
        log.warning("%s cannot be read and is ignored (%s)", path, error)
    return {}, []


def _decode_leader(values: dict[str, Any]) -> LastKnownLeader:
    until_ms = min(max(0, int(values["until_ms"])), clock.wall_ms())
    return LastKnownLeader(int(values["term"]), str(values["node"]), until_ms, bool(values["has_ended"]))
