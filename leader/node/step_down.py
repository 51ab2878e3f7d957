"""The waiting that precedes a step-down: for a due `is-leader` line and, with `--drain`, for running jobs."""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import field, replace
from typing import TypeVar

from leader.base import clock
from leader.base.durations import format_duration
from leader.base.immutable import immutable
from leader.base.logs import log
from leader.claims.coordinator import JobCoordinator
from leader.election.driver import ElectionDriver
from leader.election.rules.events import NS_PER_MS, Instant
from leader.election.shutdown import ShutdownSignal, drain
from leader.errors import Refused
from leader.model.handover import POLL_INTERVAL_S, DrainingJobRuns
from leader.server.peers import PeerCredentials

ResultT = TypeVar("ResultT")


@immutable
class StepDownRequest:
    """A request that this node give up its leadership of an election.

    Attributes:
        to: The node that should take over, or None for the best candidate.
        drains: Whether to wait for this node's running jobs to finish first.
        is_forced: Whether to proceed even if no node seems able to take over.
        within_term: If a running job sent the request, its leadership term; otherwise 0.
        within_job: That job's name, if it runs under `leader once`. The sender is never waited for.
    """

    election: str
    to: str | None
    drains: bool
    is_forced: bool
    timeout_ms: int
    within_term: int = 0
    within_job: str = ""


@immutable
class RunningJobsSummary:
    """The jobs running on this node that must finish before it gracefully hands over an election.

    `jobs` names the `leader once` jobs. `guarded` counts `leader run` commands and leader-only blocks of
    code that use the Python library.
    """

    election: str
    guarded: int
    jobs: tuple[str, ...]
    is_returning: bool = False
    """Whether the agent has just restarted, so that earlier work may still reconnect."""
    due_line: str = ""
    """The location of an `is-leader` line that delays a step-down right now."""

    def __bool__(self) -> bool:
        """Return whether any job may still be running.

        This is also true just after an agent restart, when running jobs may not have reconnected yet.
        """
        return bool(self.guarded or self.jobs or self.is_returning)

    def __str__(self) -> str:
        """List the running jobs for a message, for example "job backup and job report"."""
        run = "a command or block" if self.guarded == 1 else f"{self.guarded} commands or blocks"
        parts = [f"{run} under `leader run`"] if self.guarded else []
        parts += ["what ran before the agent's restart"] if self.is_returning else []
        return " and ".join([*parts, *(f"job {job}" for job in self.jobs)]) or "nothing"


def running_work(election: str, driver: ElectionDriver, jobs: JobCoordinator) -> RunningJobsSummary:
    """Return the jobs running on this node under its leadership of an election."""
    count = driver.guards.count(election)
    is_reconnecting = count == 0 and not driver.guards.are_gone(election)
    return RunningJobsSummary(
        election, count, tuple(sorted(set(jobs.runs.running(election).values()))), is_reconnecting
    )


@immutable
class PendingStepDown:
    """A request to give up the leadership that is waiting for running or imminent jobs.

    The node leads normally while the request waits.
    """

    request: StepDownRequest
    driver: ElectionDriver
    jobs: JobCoordinator
    is_in_blackout: Callable[[str], bool]
    """Returns whether a hand-over in an election must wait because a cron job is due."""
    shutdown_signal: ShutdownSignal
    requested_at: Instant = field(default_factory=clock.now_ns)

    async def wait_for_due_lines(self) -> None:
        """Delay the step-down while a cron job that checks `leader is-leader` is about to start.

        Without a leader, every node would skip that job. A forced or timed-out request does not wait.

        Raises:
            Refused: the agent is shutting down.
        """
        while self._is_line_due():
            await self._sleep()

    async def drain(self, peer: PeerCredentials, hand_over: Callable[[], ResultT]) -> ResultT:
        """Wait for running jobs to finish and imminent `is-leader` jobs to start, then call `hand_over`.

        `peer` identifies the requesting process in the log.

        Raises:
            Refused: the drain timed out, the agent is shutting down, or no successor is left.
        """
        election = self.request.election
        fields = {"fields": {"election": election, "uid": peer.uid, "pid": peer.pid}}
        await self.jobs.runs.refresh(is_time_limited=True)  # includes runs from before a restart
        backlog = DrainingJobRuns(self.jobs.runs.running(election))

        async def wait_until(is_drained: Callable[[], bool]) -> None:
            while not is_drained() or self._is_line_due():
                if self._has_timed_out and (work := self._remaining_work(backlog)):
                    raise self._timeout_error(work)
                await self._sleep()

        log.info("draining: this node hands over when its running jobs have finished", extra=fields)
        try:
            result = await drain(
                election,
                self.driver.member,
                has_jobs=lambda: bool(self._remaining_work(backlog)),
                is_shutting_down=lambda: self.shutdown_signal.plan is not None,
                wait_until=wait_until,
                hand_over=hand_over,
            )
        except asyncio.CancelledError:
            log.warning("the drain is cancelled: the command that requested it has exited", extra=fields)
            raise
        if result is None:
            raise self._shutdown_error()
        return result

    def _remaining_work(self, backlog: DrainingJobRuns) -> RunningJobsSummary:
        """Return the jobs that must finish before this node steps down.

        These are:

        - Unfinished jobs that were already running when the step-down was requested (`backlog`).
        - Jobs that are just starting.
        - Jobs that a loss of leadership would stop, such as those with `--stop-on-loss`.

        If a job requested the step-down, that job is excluded.
        """
        request, election = self.request, self.request.election
        work, tenure = running_work(election, self.driver, self.jobs), self.driver.electors[election].tenure
        jobs = backlog.remaining(self.jobs.runs.running(election)) | self.jobs.starting(election)
        if tenure is not None and tenure.holder.term == request.within_term:
            if request.within_job:
                jobs.discard(request.within_job)
            else:
                work = replace(work, guarded=max(0, work.guarded - 1))
        return replace(work, jobs=tuple(sorted(jobs)))

    @property
    def _has_timed_out(self) -> bool:
        return clock.now_ns() - self.requested_at >= self.request.timeout_ms * NS_PER_MS

    def _is_line_due(self) -> bool:
        may_wait = not (self.request.is_forced or self._has_timed_out)
        return may_wait and self.is_in_blackout(self.request.election)

    async def _sleep(self) -> None:
        """Sleep for one polling interval while waiting for jobs.

        Polling is used because jobs end in too many code paths to send a notification from each.

        Raises:
            Refused: the agent is shutting down.
        """
        if self.shutdown_signal.plan is not None:
            raise self._shutdown_error()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(POLL_INTERVAL_S):
                await self.shutdown_signal.wait()

    def _timeout_error(self, work: RunningJobsSummary) -> Refused:
        node = self.driver.electors[work.election].settings.node
        return Refused(
            f"after {format_duration(self.request.timeout_ms)} the drain is still waiting for {work}; "
            f"{node} remains the leader of {work.election}; end it, or use a longer --timeout"
        )

    def _shutdown_error(self) -> Refused:
        assert self.shutdown_signal.plan is not None
        return Refused(
            f"{self.shutdown_signal.plan.reason}, and no longer waits for jobs of {self.request.election}: "
            "check the leader with `leader status`, and retry if necessary"
        )
