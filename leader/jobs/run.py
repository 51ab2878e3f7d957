"""`leader run`: run a command only while this node leads.

It waits for leadership (`lease.py`), then runs the command under a supervisor (`supervisor.py`).
"""

import os

from leader.api.guard import Guard
from leader.api.lease_policy import NEVER_NS
from leader.clock import MILLISECOND_NS, now_ns
from leader.durations import format_duration
from leader.errors import LeaderError, UsageError
from leader.jobs.lease import Lease, wait_to_lead
from leader.jobs.options import Words, read
from leader.jobs.processes import ignored_signals
from leader.jobs.start import complain, environment_of, open_standard_streams
from leader.jobs.supervisor import Front
from leader.paths import client_socket

PROGRAM = "leader run"
STOPPED = 75
"""The command was stopped because leadership was lost, or never started. Source: sysexits.h, EX_TEMPFAIL."""

WITH_VALUE = ("--grace", "--timeout", "--socket")
FLAGS = ("--forever",)


def main(arguments: list[str]) -> int | None:
    """Run `leader run` and return its exit code, or None if help was requested."""
    open_standard_streams()
    try:
        words = read(arguments, WITH_VALUE, FLAGS)
        return None if words is None else run(words)
    except LeaderError as error:
        complain(PROGRAM, str(error))
        return error.exit_code


def run(words: Words) -> int:
    """Wait for leadership and run the command; with `--forever`, repeat after each loss.

    Raises:
        LeaderError: the arguments are invalid or the election does not exist.
    """
    if len(words.names) > 1:
        raise UsageError(f"one election at a time: leave out {words.names[1]!r}; the command goes after --")
    path, election = client_socket(os.environ, words.values.get("--socket")), (*words.names, "default")[0]
    grace_ms, timeout_ms = words.milliseconds("--grace"), words.milliseconds("--timeout")
    ignored, has_run = ignored_signals(), False
    while True:
        until_ns = NEVER_NS if timeout_ms is None else now_ns() + timeout_ms * MILLISECOND_NS
        lease = Lease(path, election)
        guard = wait_to_lead(lease, until_ns, PROGRAM, may_return=has_run)
        if guard is None:
            complain(PROGRAM, f"the command was not started: {lease.why}")
            return STOPPED
        check_grace(words, grace_ms, guard)
        front = Front(PROGRAM, ignored, lease.judge(guard.lease_ms, grace_ms), lease)
        told = environment_of(path, election, lease.term, guard.node, guard.cluster)
        ended = front.run(words.command, told)
        if not ended.lost:
            return ended.exit_code
        complain(PROGRAM, f"the command was stopped: {ended.lost}")
        if "--forever" not in words.values or front.was_told_to_end:
            return STOPPED
        has_run = True


def check_grace(words: Words, grace_ms: int | None, guard: Guard) -> None:
    """Check that the grace period allows for a late renewal, or every job would stop at once.

    Raises:
        UsageError: the grace period exceeds half of the lease.
    """
    if grace_ms is not None and grace_ms > guard.lease_ms // 2:
        guard.close()
        raise UsageError(
            f"--grace {words.values['--grace']} is more than half of the lease, "
            f"{format_duration(guard.lease_ms)}: "
            "use a shorter one, or raise quorum.lease"
        )
