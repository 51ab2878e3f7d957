"""What a user in `[jobs] users` may do to their own jobs and runs.

Such a user can already suppress any job by claiming its name, and must gain nothing beyond that. In
particular, they must not be able to signal another user's processes, or to restart what another user stopped.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from leader.base.capacity import MAX_JOBS
from leader.jobs.history.disables import DisabledJobs
from leader.jobs.history.records import record_key
from leader.model.job_names import EXACT_NAMES, JobNames
from leader.model.job_status import JobStatus
from leader.model.runs import JobKey

MAX_OWNER_DISABLES = MAX_JOBS * 3 // 4
"""With ever new job names, an owner could otherwise fill the table, and evict an administrator's disable."""
MIN_PRUNED_RUNS = 100

type RunKey = tuple[JobKey, str]
"""A job and a run ID. Clients choose the ID, so it identifies no run by itself."""


def require_own_jobs(jobs: Iterable[JobStatus], user: str, names: JobNames = EXACT_NAMES) -> None:
    """Raise `PermissionError` unless each job has scanned lines, and all of them are the user's."""
    for job in jobs:
        name = names.shown(job.job)
        if not job.lines:
            raise owner_denial(user, f"{name} has no crontab line in election {job.election}")
        if other := next((line for line in job.lines if line.user != user), None):
            raise owner_denial(user, f"{name} has a line of {other.user}, at {other.file}:{other.number}")


def require_own_disable(
    disabled: DisabledJobs, key: JobKey, user: str, now_ms: int, names: JobNames = EXACT_NAMES
) -> None:
    """Raise `PermissionError` if writing the job's record could end or replace another user's disable."""
    # The switch comes first: ending the user's own disable would also exempt the job from it.
    disable = disabled.switch_for(key, now_ms) or disabled.disable_of(key, now_ms)
    if disable and disable.user != user:
        raise owner_denial(user, f"{names.shown(key[0])} was disabled by {disable.user}")
    record = disabled.table.records.get(record_key(key))
    if not (record and record.is_pinned) and disabled.table.pinned_count >= MAX_OWNER_DISABLES:
        raise owner_denial(user, f"{MAX_OWNER_DISABLES} jobs already have a disable")


def owner_denial(user: str, reason: str) -> PermissionError:
    """Return the error for a change that only an administrator may make."""
    return PermissionError(f"user {user} may not do this, because {reason}: use sudo")


@dataclass(slots=True)
class _RunOwner:
    uid: int | None
    has_requested_stop: bool = False


class LocalRunOwners:
    """The users whom this agent saw claim their runs, and their stop requests.

    A granted claim does not prove that a user owns a run. Run IDs are public, and a claim that repeats an ID
    is granted again, even by the next leader. So user alice could repeat the ID of root's backup and be
    granted the run. If that let her write a shared stop request, root's guard would kill the backup.

    Two rules prevent this. A run has an owner only while all of its claims and connections on this agent come
    from one user, so alice gains nothing on the backup's node. And an owner's stop request never leaves this
    agent, so she gains nothing by claiming the ID on another node.
    """

    def __init__(self, is_active: Callable[[RunKey], bool]) -> None:
        self._is_active = is_active
        self._owners: dict[RunKey, _RunOwner] = {}
        self._prune_at = MIN_PRUNED_RUNS

    def note_client(self, run: RunKey, uid: int | None, *, is_claim: bool) -> None:
        """Record that a user was granted a run, or has connected as its guard."""
        if len(self._owners) >= self._prune_at:
            self._owners = {key: owner for key, owner in self._owners.items() if self._is_active(key)}
            self._prune_at = 2 * len(self._owners) + MIN_PRUNED_RUNS
        if self._owners.setdefault(run, _RunOwner(uid if is_claim else None)).uid != uid:
            self._owners[run] = _RunOwner(None)

    def request_stop(self, run: RunKey, uid: int) -> bool:
        """Record a stop request if the user owns the run, and return whether they do."""
        owner = self._owners.get(run)
        if owner is None or owner.uid != uid:
            return False
        owner.has_requested_stop = True
        return True

    def is_stop_requested(self, run: RunKey) -> bool:
        """Return whether the run's owner has asked to stop it."""
        return run in self._owners and self._owners[run].has_requested_stop
