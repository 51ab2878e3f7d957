"""The jobs, commands and services that run on this node, as a drain lists them."""

from collections.abc import Mapping, Sequence

from leader.base import clock
from leader.base.immutable import immutable
from leader.base.plurals import MAX_LISTED_NAMES
from leader.election.driver import ElectionDriver
from leader.election.shutdown import GuardOwner
from leader.jobs.claims.coordinator import JobCoordinator
from leader.model.gap import LINE_NONCE_PREFIX
from leader.model.job_names import EXACT_NAMES, JobNames
from leader.model.services import ServiceReport
from leader.node.cron_jobs import MAX_JOB_AGE_MS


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
    services: tuple[str, ...] = ()
    """The work that a drain stops. The name is empty under `--stop-on-drain` alone."""
    owners: tuple[GuardOwner, ...] = ()
    """The processes behind `guarded`."""
    leftovers: Mapping[str, str] = frozendict()
    """By service, a process that has outlived its main process."""
    job_names: JobNames = EXACT_NAMES

    @property
    def has_jobs(self) -> bool:
        """Whether any work may be running that a drain does not stop."""
        return bool(self.guarded or self.jobs or self.is_returning)

    def __bool__(self) -> bool:
        """Return whether any job may still be running.

        This is also true just after an agent restart, when running jobs may not have reconnected yet.
        """
        return self.has_jobs or bool(self.services)

    def __str__(self) -> str:
        """List the running jobs for a message, for example "job backup and job report"."""
        run = "a command or block" if self.guarded == 1 else f"{self.guarded} commands or blocks"
        parts = [f"{run} under `leader run` without --stop-on-drain"] if self.guarded else []
        if self.guarded and self.owners:
            owners = (f"user {each.user}, pid {each.pid}" for each in self.owners[:MAX_LISTED_NAMES])
            parts[0] += f" ({'; '.join(owners)})"
        parts += ["what ran before the agent's restart"] if self.is_returning else []
        parts += (f"job {job}" for job in self.job_names.all_shown(self.jobs))
        for name in self.services:
            process = f"process {self.leftovers[name]} of " if name in self.leftovers else ""
            parts.append(f"{process}service {name}" if name else "a command with --stop-on-drain")
        return " and ".join(parts) or "nothing"


def awaited_runs(jobs: JobCoordinator, election: str) -> dict[str, str]:
    """Return the names of the election's running jobs on this node, by run ID, except for daemons."""
    since_ms = clock.wall_ms() - MAX_JOB_AGE_MS
    return {
        run.nonce: run.job
        for run in jobs.runs.running(election)
        if run.tick_ms >= since_ms or not run.nonce.startswith(LINE_NONCE_PREFIX)
    }


def running_work(
    election: str, driver: ElectionDriver, jobs: JobCoordinator, services: Sequence[ServiceReport] | None
) -> RunningJobsSummary:
    """Return the jobs running on this node under its leadership of an election."""
    guards = driver.guards.of(election)
    return RunningJobsSummary(
        election,
        guarded=sum(not guard.stops_on_drain for guard in guards),
        jobs=tuple(sorted(set(awaited_runs(jobs, election).values()))),
        is_returning=driver.guards.may_reconnect(),
        services=tuple(sorted({guard.service for guard in guards if guard.stops_on_drain})),
        owners=tuple(guard.owner for guard in guards if guard.owner and not guard.stops_on_drain),
        leftovers={s.name: s.leftover for s in services or () if s.leftover and s.election == election},
    )
