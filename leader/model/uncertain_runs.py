"""The report of `is-leader` runs that may be lost, which is the JSON of `/v1/uncertain-runs`."""

from collections.abc import Mapping
from dataclasses import fields
from typing import Any, Self

from leader.base.immutable import immutable


@immutable
class PossiblyMissedRunsReport:
    """A report of the jobs that may not have run during one period without a leader. Times are ISO 8601."""

    election: str
    since: str
    until: str
    previous: str
    successor: str
    jobs: tuple[str, ...]
    message: str

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Self:
        """Decode a report; raise KeyError or TypeError if it is malformed."""
        texts = {field.name: str(values[field.name]) for field in fields(cls) if field.name != "jobs"}
        return cls(jobs=tuple(map(str, values["jobs"])), **texts)
