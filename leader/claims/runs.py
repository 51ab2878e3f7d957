"""Job runs: their stored form and the Redis operations on them.

The operations are implemented in `leader/claims/jobs.lua` and modelled in the simulation. An agent's
copy of the runs is in `run_cache.py`.

A job is identified by its name and its election.
"""

from enum import StrEnum

from leader.base.capacity import MAX_JOBS
from leader.base.immutable import immutable
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.events import Instant

MAX_STORED_RUNS = 10
"""How many runs of one job an instance keeps."""

JobKey = tuple[str, str]
FOREVER: Instant = 2**63
SKIPPED, DISABLED = "skipped", "disabled"
"""The states of calls that did not start, because the previous run was running or the job was disabled.

They appear only in events and job histories, never in a `RunRecord`.
"""


@immutable
class ClaimTableLimit:
    """The number of jobs whose runs a Redis server stores.

    Above `max_jobs`, the server evicts the jobs that ran least recently until `kept_jobs` remain.
    """

    max_jobs: int
    kept_jobs: int


CLAIM_TABLE_LIMIT = ClaimTableLimit(max_jobs=MAX_JOBS + MAX_JOBS // 10, kept_jobs=MAX_JOBS)
"""An eviction decodes the whole table and blocks the server, so it makes room for many new jobs at once."""
OLD_CLAIM_TABLE_LIMIT = ClaimTableLimit(max_jobs=500, kept_jobs=500)
"""The limit while an older agent is in the cluster."""


class RunState(StrEnum):
    """The state of one scheduled run of a job."""

    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"
    """The command exited with a nonzero code."""
    STOPPED = "stopped"
    """The command was stopped; `stop_causes.py` lists the causes."""
    INTERRUPTED = "interrupted"
    """The claimant died before reporting a result; the command may not have started."""
    TAKEN = "taken"
    """A partly granted claim lost to another run of the same tick; this is not a failure."""
    MISSED = "missed"
    """The job was called, but no node claimed the tick."""

    @property
    def is_start(self) -> bool:
        """Whether this state counts as a started run when preventing duplicates; only `MISSED` does not."""
        return self is not RunState.MISSED

    @property
    def is_end(self) -> bool:
        """Whether the run has ended with a known result: done, failed or stopped."""
        return self in FINISHED_STATES

    @property
    def rank(self) -> int:
        """The precedence of this state when two reports of the same run disagree.

        From lowest to highest, the order is missed, running, interrupted, and then all other states.
        """
        return _RANKS.get(self, 3)


FINISHED_STATES = (RunState.DONE, RunState.FAILED, RunState.STOPPED)
_RANKS = {RunState.MISSED: 0, RunState.RUNNING: 1, RunState.INTERRUPTED: 2}


@immutable
class RunRecord:
    """One scheduled run of a job, as stored on a Redis server.

    `tick_ms` is the Unix time at which `leader once` was invoked on `node`. `age_ms` is the time since then
    by the server's clock. `duration_ms` and the exit `code` are 0 until the run ends.
    """

    job: str
    nonce: str
    state: RunState
    node: str
    election: str
    term: int
    tick_ms: int
    age_ms: int = 0
    duration_ms: int = 0
    code: int = 0


@immutable
class ReadRuns:
    """A request to read a job's stored runs from a Redis server."""


@immutable
class ClaimScheduledRun:
    """The Redis operation with which the leader reserves a scheduled run, so that it starts only once.

    A server refuses if it stores another started run of the job, unless that run's ID is in `cleared`. The
    leader lists there the runs that it knows are not duplicates of `run`.

    On success, the server deletes the job's "missed" records within `gap_ms` of `run`.
    """

    holder: LeaseHolder
    run: RunRecord
    gap_ms: int
    cleared: tuple[str, ...] = ()


@immutable
class ReportRunOutcome:
    """The Redis operation that stores a run's outcome.

    The outcome "missed" is stored only if no run of the job started within `gap_ms` of it.
    """

    run: RunRecord
    gap_ms: int = 0


TickOperation = ReadRuns | ClaimScheduledRun | ReportRunOutcome


@immutable
class JobRunsRedisRequest:
    """A Redis request to read, claim or report the scheduled runs of one job."""

    job: str
    operation: TickOperation


class RunOperationVerdict(StrEnum):
    """A Redis server's status code for a request to read, claim or report a job's scheduled runs."""

    SEEN = "seen"
    """The read or write was performed."""
    GRANTED = "granted"
    """The claim was written: the holder matches and every stored start was cleared."""
    YOURS = "yours"
    """The claim was already stored."""
    STARTED = "started"
    """The instance stores another call's start that the claim does not list."""
    NOT_HOLDER = "not-holder"
    """The record is not held by the claiming holder."""


@immutable
class RunOperationResult:
    """The result of one Redis operation on a job's runs: a status code and the stored runs, newest first."""

    verdict: RunOperationVerdict
    runs: tuple[RunRecord, ...]


@immutable
class JobsLuaScriptReply:
    """A Redis server's reply to a batch of operations on job runs, with one result per operation."""

    process: str
    results: tuple[RunOperationResult, ...]
