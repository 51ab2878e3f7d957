"""`leader run`: run a command only while this node leads.

It waits for leadership (`lease.py`), then runs the command under a supervisor (`supervisor.py`).
"""

import os

from leader.api.guard import HandoverGuardConnection
from leader.api.lease_policy import NEVER_NS
from leader.base.clock import MILLISECOND_NS, now_ns
from leader.base.durations import format_duration
from leader.base.paths import client_socket
from leader.errors import LeaderError, UsageError
from leader.jobs.lease import JobLeadershipClient, wait_to_lead
from leader.jobs.options import ParsedArguments, parse_job_arguments
from leader.jobs.processes import ignored_signals
from leader.jobs.start import job_environment, open_standard_streams, print_error
from leader.jobs.supervisor import ForegroundJobRunner

PROGRAM = "leader run"
STOPPED = 75
"""The command was stopped because leadership was lost, or never started. Source: sysexits.h, EX_TEMPFAIL."""

WITH_VALUE = ("--grace", "--timeout", "--socket")
FLAGS = ("--forever",)


def main(arguments: list[str]) -> int | None:
    """Run `leader run` and return its exit code, or None if help was requested."""
    open_standard_streams()
    try:
        args = parse_job_arguments(arguments, WITH_VALUE, FLAGS)
        return None if args is None else run(args)
    except LeaderError as error:
        print_error(PROGRAM, str(error))
        return error.exit_code


def run(args: ParsedArguments) -> int:
    """Wait until this node is the leader, then run the command.

    With `--forever`, wait and run it again each time leadership is lost.

    Raises:
        LeaderError: the arguments are invalid or the election does not exist.
    """
    if len(args.positionals) > 1:
        raise UsageError(
            f"one election at a time: leave out {args.positionals[1]!r}; the command goes after --"
        )
    path, election = client_socket(os.environ, args.values.get("--socket")), (*args.positionals, "default")[0]
    grace_ms, timeout_ms = args.milliseconds("--grace"), args.milliseconds("--timeout")
    ignored, has_run = ignored_signals(), False
    while True:
        until_ns = NEVER_NS if timeout_ms is None else now_ns() + timeout_ms * MILLISECOND_NS
        lease = JobLeadershipClient(path, election)
        guard = wait_to_lead(lease, until_ns, PROGRAM, retry_unknown=has_run)
        if guard is None:
            print_error(PROGRAM, f"the command was not started: {lease.reason}")
            return STOPPED
        check_grace(args, grace_ms, guard)
        foreground = ForegroundJobRunner(
            PROGRAM, ignored, lease.create_policy(guard.lease_ms, grace_ms), lease
        )
        environment = job_environment(path, election, lease.term, guard.node, guard.cluster)
        result = foreground.run(args.command, environment)
        if not result.stop_reason:
            return result.exit_code
        print_error(PROGRAM, f"the command was stopped: {result.stop_reason}")
        if "--forever" not in args.values or foreground.termination_requested:
            return STOPPED
        has_run = True


def check_grace(args: ParsedArguments, grace_ms: int | None, guard: HandoverGuardConnection) -> None:
    """Validate `--grace`, the time before the lease expires at which the job gets SIGTERM.

    With too large a value, even a slightly late lease renewal would stop the job.

    Raises:
        UsageError: `grace_ms` exceeds half of the lease duration.
    """
    if grace_ms is not None and grace_ms > guard.lease_ms // 2:
        guard.close()
        raise UsageError(
            f"--grace {args.values['--grace']} is more than half of the lease, "
            f"{format_duration(guard.lease_ms)}: "
            "use a shorter one, or raise quorum.lease"
        )
