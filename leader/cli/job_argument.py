"""The JOB argument of a command: an exact name or a short one. The agent resolves it."""

from collections.abc import Sequence
from typing import NamedTuple

from leader.api.job_control import fetch_annotations
from leader.api.queries import AgentClientBase
from leader.base.sanitize import is_job_reference, looks_generated, name_argument
from leader.errors import LeaderError, UsageError
from leader.model.annotations import AnnotationReport
from leader.model.job_status import JobStatus


class NamedJob(NamedTuple):
    """A job's name for requests and JSON, and its name for messages."""

    exact: str
    shown: str

    @property
    def argument(self) -> str:
        """The name as the last argument of a suggested command."""
        return name_argument(self.shown)


def require_job_name(name: str) -> str:
    """Return the argument of a `leader job` command, or raise `UsageError` if no route can take it."""
    if not name or ("/" in name and not is_job_reference(name)):
        raise UsageError(f"there is no job {name!r}: see `leader jobs`")
    return name


def fetch_names(agent: AgentClientBase, job: str = "") -> AnnotationReport:
    """Fetch the short names. They only improve a message, so an error leaves the exact ones."""
    try:
        return fetch_annotations(agent, job)
    except LeaderError:
        return AnnotationReport()


def name_job(agent: AgentClientBase, typed: str, found: Sequence[JobStatus]) -> NamedJob:
    """Return both names of the job that the agent has `found` for a typed name."""
    exact = found[0].job if found else typed
    return NamedJob(exact, fetch_names(agent, exact).shown_name(exact) if looks_generated(exact) else exact)
