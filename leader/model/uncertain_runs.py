"""The report of `is-leader` runs that may be lost, which is the JSON of `/v1/uncertain-runs`."""

from collections.abc import Collection, Mapping
from dataclasses import fields
from typing import Any, NamedTuple, Self

from leader.base.immutable import immutable

UNCERTAIN_RUN_CAVEAT = "it may also have run once or twice, so check before you start it again"
"""Most reported runs did start. Without this, a report about one that started twice invites a third start."""
UNCERTAIN_RUNS_CAVEAT = "they may also have run once or twice, so check before you start them again"
POSSIBLY_MISSED = "possibly missed"
"""The `subject` of a `lost-runs` problem about an `is-leader` job."""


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


class ReportedPeriod(NamedTuple):
    """The period and the jobs of any node's report. `since_ms` is 0 if that is unknown, as for one of 0.8."""

    election: str
    since_ms: int
    until_ms: int
    jobs: Collection[str]
    has_more_jobs: bool

    def may_concern(self, job: str) -> bool:
        """Return whether the report names a job, or may have left it out for lack of room."""
        return job in self.jobs or self.has_more_jobs
