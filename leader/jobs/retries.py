"""Retries of a failed command, as further attempts of one run on one node.

The run keeps its claim and its connection to the agent throughout, so it counts as running. The agent decides
whether the cluster still allows an attempt (`leader/job_history/retry_rules.py`). This module adds the rules
that only the guard can check. Only jobs with retries load it.
"""

import os
import select
import stat
from typing import Protocol

from leader.api.claims import OK, Headers, JobInvocation, RequestFields
from leader.api.lease_policy import REASON_TIME_LIMIT
from leader.api.run_reporting import JobRunLivenessConnection
from leader.base.clock import MILLISECOND_NS, SECOND_NS, now_ns
from leader.base.durations import format_duration
from leader.jobs.start import print_error
from leader.jobs.supervisor import FORWARDED, REASON_STOP_REQUEST, JobAttempt, SignalPipe

POLL_INTERVAL_NS = SECOND_NS
"""How often the agent is asked during the delay before a retry."""
AGENT_TIMEOUT_NS = 30 * SECOND_NS
"""How long a due attempt waits for an agent that does not respond, which covers a restart."""
INPUT_TIMEOUT_MS = 2000
"""How long cron has to write a line's `%` input and close the pipe."""
KEYBOARD_EXIT_CODES = (130, 131)
"""The exit codes after Ctrl-C and Ctrl-\\."""
REASON_SIGNAL = "a signal ended the run"


class RetriableRun(Protocol):
    """A run that this node has claimed; `ClaimedJobRun` in `once.py` implements it."""

    call: JobInvocation
    program: str
    connection: JobRunLivenessConnection
    environment: dict[str, str]
    ignored_signals: frozenset[int]

    def run_attempt(self, signals: SignalPipe) -> JobAttempt | None:
        """Run the command once, or return None if it may no longer start."""

    def request(self, action: str, fields: RequestFields) -> tuple[int, Headers] | None:
        """Send the agent a request about this run. Return its response, or None if it must be repeated."""


def run_with_retries(run: RetriableRun, delays_ms: list[int]) -> JobAttempt | None:
    """Run attempts until one succeeds or no further one is allowed, and return the last.

    `delays_ms` has the delay before each retry. Return None if not even the first attempt could start.

    Raises:
        OSError: the system is out of processes or file descriptors.
    """
    standard_input = RepeatableInput()
    # Signals stay caught between attempts, or they would kill this process before it reports the result.
    with SignalPipe({*FORWARDED} - run.ignored_signals) as signals:
        run.environment["LEADER_ATTEMPT"] = "1"
        attempt = run.run_attempt(signals)
        for number, delay_ms in enumerate(delays_ms, start=2):
            if attempt is None or not has_failed(attempt):
                break
            reason = local_denial_reason(attempt, standard_input)
            reason = reason or wait_for_retry(run, attempt, number, delay_ms, signals)
            if not reason:
                standard_input.rewind()
                run.environment["LEADER_ATTEMPT"] = str(number)
                if retry := run.run_attempt(signals):
                    attempt = retry
                    continue
                reason = "this node no longer leads"
            if run.connection.is_stop_requested:
                attempt.stop_reason = REASON_STOP_REQUEST
            else:
                print_error(run.program, f"{run.call.job} is not retried: {reason}")
            break
    return attempt


def has_failed(attempt: JobAttempt) -> bool:
    """Return whether the command exited with an error or was killed at its time limit.

    Any other stop ends the run: an operator's request, a lost leadership or a process that survived.
    """
    if attempt.stop_reason:
        return attempt.stop_reason == REASON_TIME_LIMIT
    return attempt.exit_code != 0


def local_denial_reason(attempt: JobAttempt, standard_input: "RepeatableInput") -> str:
    """Return why a failed attempt must be the last, whatever the agent says; "" if nothing prevents one."""
    # On a terminal, Ctrl-C reaches only the command, because that has the foreground.
    is_interrupted = os.isatty(0) and attempt.exit_code in KEYBOARD_EXIT_CODES
    if attempt.runner.termination_requested or is_interrupted:
        return REASON_SIGNAL
    # Another attempt would get only the rest of the input, and could succeed with incomplete data.
    if not standard_input.is_repeatable:
        return "its input cannot be read again: redirect the input inside -c, or from a file or /dev/null"
    return ""


def wait_for_retry(
    run: RetriableRun, failed: JobAttempt, number: int, delay_ms: int, signals: SignalPipe
) -> str:
    """Wait until attempt `number` may start and return "", or return why it may not.

    The agent is asked throughout the delay, so that a cancelled retry delays neither the alert nor a drain.
    """
    # Under cron, the note would cause a mail about a job that may yet succeed.
    if os.isatty(2) or run.call.is_manual:
        outcome = "exceeded its time limit" if failed.stop_reason else f"exited with {failed.exit_code}"
        note = f"attempt {number - 1} {outcome}; retrying in {format_duration(delay_ms)}"
        print_error(run.program, note)
    due_ns, wake_ns = now_ns() + delay_ms * MILLISECOND_NS, 0
    while not signals.wait_for_termination(wake_ns):
        is_due = now_ns() >= due_ns
        if is_due and failed.runner.has_survivors():
            return "a process of the previous attempt is still running"
        response = run.request("retry", {"attempt": number} if is_due else {})
        # This comes after the request, so that a denial because of a stop request is recognized as such.
        run.connection.maintain()
        if run.connection.is_stop_requested:
            return REASON_STOP_REQUEST
        if response is None:
            if now_ns() >= due_ns + AGENT_TIMEOUT_NS:
                return "the agent does not respond"
        elif response[0] != OK:
            return response[1].get("leader-error", "the running agent is too old for retries: reload it")
        elif is_due:
            return REASON_SIGNAL if signals.wait_for_termination(0) else ""
        wake_ns = now_ns() + POLL_INTERVAL_NS
        if not is_due:
            wake_ns = min(wake_ns, due_ns)
    return REASON_SIGNAL


class RepeatableInput:
    """The standard input, prepared so that each attempt can read it from the start.

    Cron passes a line's `%` input through a pipe, which it then closes. Such a pipe is replaced with a file
    in memory. A pipe that stays open is left alone, since reading it to its end could take forever.
    """

    def __init__(self) -> None:
        mode = os.fstat(0).st_mode
        is_file = stat.S_ISREG(mode) or (stat.S_ISFIFO(mode) and self._replace_closed_pipe())
        self._offset = os.lseek(0, 0, os.SEEK_CUR) if is_file else None
        # A terminal or /dev/null has no content that an attempt could use up.
        self.is_repeatable = is_file or stat.S_ISCHR(mode)

    def rewind(self) -> None:
        """Go back to where the first attempt began to read."""
        if self._offset is not None:
            os.lseek(0, self._offset, os.SEEK_SET)

    @staticmethod
    def _replace_closed_pipe() -> bool:
        """Replace the pipe with a copy if its writer closes it in time, and return whether it did."""
        poll = select.poll()
        poll.register(0, select.POLLHUP)
        if not poll.poll(INPUT_TIMEOUT_MS) or not hasattr(os, "memfd_create"):
            return False
        with open(os.memfd_create("leader-input"), "w+b") as copy:  # noqa: PTH123 - a descriptor
            while chunk := os.read(0, select.PIPE_BUF):
                copy.write(chunk)
            copy.seek(0)
            os.dup2(copy.fileno(), 0)
        return True
