"""Options, result and run reporting for `Client.once` blocks.

The claim protocol, which `leader once` also uses, is in `leader/api/claims.py`.
"""

import os
import select
import socket
import threading
from dataclasses import dataclass
from types import TracebackType
from typing import Literal, Self

from leader.api.claims import (
    Headers,
    JobClaimRetryState,
    JobInvocation,
    RequestFields,
    claim_with_retries,
    is_claim_granted,
    run_blocking,
    send_blocking,
    sleep_blocking,
)
from leader.api.run_reporting import JobRunLivenessConnection, JobRunReportBuilder, report_end
from leader.api.transport import open_socket
from leader.base.durations import SECOND_MS
from leader.errors import LeadershipLost, Undecided, UsageError
from leader.model.gap import DEFAULT_GAP_MS, max_wait_ms
from leader.model.stop_causes import StopCause

DEFAULT_GAP_S = DEFAULT_GAP_MS / SECOND_MS
MAX_DURATION_S = 2**31
MAX_EXIT_CODE = 255
type Overlap = Literal["allow", "skip"]
"""Whether a run may start while the previous one is still running on any node."""


@dataclass(frozen=True, slots=True)
class ClaimedTick:
    """One scheduled run of a job, reserved for the caller so that no other node or process starts it."""

    job: str
    election: str
    node: str
    term: int
    """The fencing token: the term of the leader that made the claim."""
    at: str
    """The time of the call in ISO 8601 UTC, as in a command's `LEADER_TICK`."""


@dataclass(frozen=True, slots=True)
class JobClaimOptions:
    """Options for claiming a scheduled run with `Client.once`.

    `gap` is the minimum gap between two runs and `wait` the timeout for a decision, both in seconds.
    """

    gap: float = DEFAULT_GAP_S
    wait: float | None = None
    overlap: Overlap = "allow"
    rerun_interrupted: bool = False

    def create_attempt(self, call: JobInvocation) -> JobClaimRetryState:
        """Validate the options and return the deadline and retry state for claiming one scheduled run.

        Raises:
            UsageError: an option is invalid or conflicts with another.
        """
        gap_ms = to_milliseconds(self.gap, "gap")
        wait_ms = None if self.wait is None else to_milliseconds(self.wait, "wait")
        if wait_ms is not None and wait_ms > max_wait_ms(gap_ms):
            raise UsageError(
                f"wait {self.wait:g} is more than gap minus 10 s, {max_wait_ms(gap_ms) / SECOND_MS:g}: "
                "a late caller could start the run again; use a shorter one, or a longer gap"
            )
        # The value often comes from an application's settings, in the spelling that a crontab accepts.
        overlap = str(self.overlap).strip().lower()
        if overlap not in ("allow", "skip"):
            raise UsageError(f"overlap is {self.overlap!r}: use allow or skip")
        options: RequestFields = {
            "overlap": overlap,
            "rerun_interrupted": bool(self.rerun_interrupted),
            "no_catch_up": True,
        }
        return JobClaimRetryState(call, options, gap_ms, wait_ms)


def to_milliseconds(seconds: float, label: str) -> int:
    """Convert seconds to whole milliseconds.

    Raises:
        UsageError: the value is out of range.
    """
    if not 0 <= seconds <= MAX_DURATION_S:
        raise UsageError(f"{label} is {seconds!r}: use 0 or more seconds")
    return round(seconds * SECOND_MS)


def claim_for_this_process(attempt: JobClaimRetryState) -> Headers:
    """Claim a scheduled run, blocking and retrying as needed; return the agent's response headers.

    Raises:
        Undecided: this process was forked from the caller during the wait.
    """
    owner_pid = os.getpid()

    async def send(path: str, request: bytes, deadline_ns: int) -> bytes:
        if os.getpid() != owner_pid:
            # Greenlets survive a fork. A retry has the parent's nonce, so both would be granted the run.
            raise Undecided("this process was forked during the claim: leave the run to its parent")
        return await send_blocking(path, request, deadline_ns, open_socket)

    return run_blocking(claim_with_retries(attempt, send, sleep_blocking))


def decode_claimed_tick(call: JobInvocation, response: Headers) -> ClaimedTick | None:
    """Return the scheduled run that the agent's response grants, or None if the caller must skip it.

    Raises:
        Undecided: the outcome is unknown, or no node claimed the run in time.
    """
    if not is_claim_granted(response):
        return None
    term, at = int(response["leader-term"]), response["leader-tick"]
    return ClaimedTick(call.job, call.election, response["leader-node"], term, at)


def classify_exit(error: BaseException | None) -> tuple[str, int]:
    """Return the final state and exit code to record for a job, such as `("failed", 1)`.

    `error` is the exception that ended the job's `with` block, or None if the block returned normally.
    """
    match error:
        case None:
            return "done", 0
        case LeadershipLost():
            return "stopped", error.exit_code
        case SystemExit(code=None | 0):
            return "done", 0
        case SystemExit(code=int(code)) if 0 < code <= MAX_EXIT_CODE:
            return "failed", code
        case _:
            return "failed", 1


def is_normal_end(error: BaseException | None) -> bool:
    """Return whether a `with` block has returned, or has called `sys.exit(0)`."""
    return classify_exit(error) == ("done", 0)


class JobRunReporter:
    """Context manager that reports a job run (a `once` block) and its result to the agent.

    A thread owns the connection, so that it can reconnect to a restarted agent while the block works.
    """

    def __init__(self, run: JobRunReportBuilder) -> None:
        self.result: tuple[str, int] | None = None
        """The state and exit code to report, in place of those of `classify_exit`."""
        self._run = run
        self._run.stop_cause = StopCause.LIBRARY_EXCEPTION  # see `classify_exit`
        self._owner_pid = os.getpid()
        self._stop_reader, self._stop_writer = socket.socketpair()
        self._thread = threading.Thread(target=self._keep_connected, name="leader-once", daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Stop the keep-alive thread, then report the job's result to the agent.

        In the opposite order, the thread could report the finished job as running again.
        """
        with self._stop_reader, self._stop_writer:
            if os.getpid() != self._owner_pid:
                return  # a forked child is leaving the block, but the run continues in its parent
            self._stop_writer.send(b"\0")
            self._thread.join()
        report_end(self._run, *(self.result or classify_exit(error)))

    def _keep_connected(self) -> None:
        connection = JobRunLivenessConnection(self._run)
        # Under gevent this thread survives a fork, and must not reconnect from the child.
        while os.getpid() == self._owner_pid:
            if self._wait_for_stop(connection.maintain(), connection.poll_timeout_ms):
                break
        connection.close()

    def _wait_for_stop(self, descriptor: int, timeout_ms: int) -> bool:
        """Wait up to `timeout_ms` for the job to end, and return whether it has ended.

        The wait also ends when `descriptor`, the connection to the agent, becomes readable.
        """
        poll = select.poll()
        poll.register(self._stop_reader, select.POLLIN)
        if descriptor >= 0:
            poll.register(descriptor, select.POLLIN)
        return self._stop_reader.fileno() in dict(poll.poll(timeout_ms))
