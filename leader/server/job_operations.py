"""The interface through which the API server reads and operates jobs."""

from collections.abc import Sequence
from typing import Protocol

from leader.claims.runs import RunRecord
from leader.claims.tick_claim import JobClaimRequest
from leader.job_history.status import JobOutputView, JobStatus, JobStatusReport
from leader.server.peers import PeerCredentials


class JobControlInterface(Protocol):
    """The interface through which the HTTP API reads job status and disables, enables or starts jobs.

    The caller checks permissions before any change. A rejected change raises `Refused` and has no effect.
    A change that was not fully stored returns a warning.
    """

    async def wait_synced(self) -> None:
        """Wait briefly until an agent that has just started knows the cluster's jobs."""

    def report(self, only: str = "") -> JobStatusReport:
        """Return the status of all jobs or, if `only` is given, the status and runs of that job."""

    async def disable(
        self, jobs: Sequence[JobStatus], reason: str, for_ms: int | None, peer: PeerCredentials
    ) -> str:
        """Disable the jobs, so that all nodes skip their scheduled runs.

        They stay disabled for `for_ms` milliseconds, or indefinitely if that is None.
        """

    async def enable(self, jobs: Sequence[JobStatus], peer: PeerCredentials) -> str:
        """Let the jobs run on schedule again."""

    async def clear(self, jobs: Sequence[JobStatus], peer: PeerCredentials) -> str:
        """Acknowledge the jobs' past failures, so that they are no longer reported as problems."""

    async def start_manual_run(self, request: JobClaimRequest) -> RunRecord:
        """Record the start of a manually triggered job run, and return its record.

        If a run in progress prevents the start, return that run's record instead.
        """

    def store_output(self, run: RunRecord, data: bytes, peer: PeerCredentials, *, truncated: bool) -> None:
        """Keep the output of a failed run, if the configuration allows it."""

    def output(self, jobs: Sequence[JobStatus], peer: PeerCredentials) -> JobOutputView:
        """Return the most recent output that was saved from a failed run of these jobs.

        Raises:
            PermissionError: the client process `peer` may not read the output.
        """
