"""The one document from which `status`, `jobs`, `top` and the web page are drawn.

The page gets it inside the agent. A command names the sections that it needs, as in
`/v1/verdict?history&services`, and gets them as further members of the verdict. An agent that does not know a
section leaves it out, so a command still works between an upgrade of the files and the agent's reload.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from typing import Any

from leader.base.documents import decode_document, public_fields
from leader.base.immutable import immutable
from leader.base.snapshot import LeadershipHistoryView
from leader.display.decode import read_verdict
from leader.display.short_names import ShortNames
from leader.fastpath import quote
from leader.model.annotations import AnnotationReport
from leader.model.day_summary import DaySummary
from leader.model.job_status import JobRunNotes, JobStatusReport, JobTrend
from leader.model.node_groups import expand_node_groups
from leader.model.run_log import RunListing
from leader.model.services import ServiceStatus
from leader.problems.safeguards import SafeguardReport
from leader.problems.verdict import Verdict

JOB_SECTIONS = "jobs", "jobs_error", "annotations", "scanned_leaders"
CLUSTER_SECTIONS = "history", "safeguards", "services"
SECTIONS = *JOB_SECTIONS, *CLUSTER_SECTIONS, "run_notes"
"""The fields of `ScreenData` that a command can request."""


@immutable
class ScreenData(Verdict):
    """The verdict, and the sections below it. One is empty if it was not requested, or its feature is down.

    If the request names a job, the sections about jobs have only those of that name, but with their runs.

    Attributes:
        jobs_error: Why the agent cannot list the jobs, or "". The default is for one that sends no section.
        scanned_leaders: The leader of each election, if all its crontab lines are known.
        day: The overview's chart. Like a job's `runs` and `trends`, it is from the run log, for the page.
    """

    jobs: JobStatusReport = JobStatusReport("", 0)
    jobs_error: str = "it runs an older version: restart it"
    annotations: AnnotationReport = AnnotationReport()
    scanned_leaders: Mapping[str, str] = frozendict()
    history: LeadershipHistoryView = LeadershipHistoryView((), ())
    safeguards: SafeguardReport | None = None
    services: Sequence[ServiceStatus] | None = None
    run_notes: JobRunNotes = JobRunNotes()
    day: DaySummary | None = None
    runs: RunListing | None = None
    trends: tuple[JobTrend, ...] = ()

    @cached_property
    def names(self) -> ShortNames:
        """The short names of the Redis servers and the nodes, including former leaders."""
        return ShortNames.of(self.view, (period.node for period in self.history.leaderships))

    def describe_jobs_error(self, socket_path: str) -> str:
        """Word `jobs_error` like the error response of any other route."""
        return self.jobs_error and f"the agent at {socket_path} gave no answer: {self.jobs_error}"


def screen_data_target(sections: Iterable[str], job: str = "") -> str:
    """Return the URL of the verdict with these sections, for all jobs or for the named one."""
    return f"/v1/verdict?{'&'.join(sections)}&job={quote(job)}"


def read_screen_data(document: Mapping[str, Any], previous: ScreenData | None = None) -> ScreenData:
    """Decode a response, or raise ValueError. The sections that it lacks are taken from `previous`."""
    sections = {name: document[name] for name in SECTIONS if name in document}
    if sections.get("jobs_error"):  # the last list is of more use than an empty one
        del sections["jobs"]
    expand_node_groups(sections.get("jobs", {}))
    known = public_fields(previous) if previous else {}
    return decode_document(ScreenData, sections, **known | public_fields(read_verdict(document)))
