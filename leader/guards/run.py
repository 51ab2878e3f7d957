"""`leader run`: run a command only while this node leads.

It waits for leadership (`lease.py`), then runs the command under a supervisor (`foreground.py`).
`service.py` has `--service`.

The process of `leader run` also exists on a follower, where it waits, so a unit that runs it is active on
every node. A systemd unit whose command cannot be wrapped is therefore bound to the unit `leader-held@`,
which is active only on the leader. `leader-held@` checks `is-leader` when it starts. Without that check,
starting a bound unit by hand on a follower would start `leader-held@` too, and both would run there.
"""

import os

from leader.api.lease_policy import NEVER_NS
from leader.base.clock import now_ns
from leader.base.durations import MILLISECOND_NS
from leader.base.paths import client_socket
from leader.errors import LeaderError, UsageError
from leader.guards.foreground import STOPPED, ForegroundJobRunner
from leader.guards.lease import JobLeadershipClient, wait_to_lead
from leader.guards.options import ParsedArguments, parse_job_arguments
from leader.guards.processes import ignored_signals
from leader.guards.start import job_environment, open_standard_streams, print_error

PROGRAM = "leader run"

WITH_VALUE = ("--grace", "--timeout", "--service", "--socket")
FLAGS = ("--forever", "--stop-on-drain")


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
    if "--service" in args.values:
        return run_service(args, path, election, grace_ms)
    ignored, has_run = ignored_signals(), False
    while True:
        until_ns = NEVER_NS if timeout_ms is None else now_ns() + timeout_ms * MILLISECOND_NS
        lease = JobLeadershipClient(
            path, election, stops_on_drain="--stop-on-drain" in args.values, grace_ms=grace_ms
        )
        guard = wait_to_lead(lease, until_ns, PROGRAM, retry_unknown=has_run)
        if guard is None:
            print_error(PROGRAM, f"the command was not started: {lease.reason}")
            return STOPPED
        foreground = ForegroundJobRunner(PROGRAM, ignored, lease.create_policy(guard.lease_ms), lease)
        environment = job_environment(path, election, lease.term, guard.node, guard.cluster)
        result = foreground.run(args.command, environment)
        if not result.stop_reason:
            return result.exit_code
        print_error(PROGRAM, result.describe_stop())
        if "--forever" not in args.values or foreground.termination_requested:
            return STOPPED
        has_run = True


def run_service(args: ParsedArguments, path: str, election: str, grace_ms: int | None) -> int:
    """Run the command as a service until a signal ends it.

    Raises:
        LeaderError: the arguments are invalid, or the agent refuses the service.
    """
    from leader.api.claims import validate_name  # noqa: PLC0415 - would slow down the start of other commands
    from leader.guards.service import ServiceLoop  # noqa: PLC0415 - likewise

    name = validate_name(args.values["--service"], "--service")
    if name.startswith("-"):
        raise UsageError(f"--service needs a name before {name}, as in: --service worker")
    if "--timeout" in args.values:
        raise UsageError(
            "a service waits until this node leads, however long that takes: leave out --timeout"
        )
    if os.isatty(0):  # a service runs in the background, where reading the terminal would suspend it
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    return ServiceLoop(path, validate_name(election, "the election"), name, args.command, grace_ms).run()
