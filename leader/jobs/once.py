"""`leader once`: run a command at most once per tick in the whole cluster.

Every node calls it at the same time. The leader's agent claims the tick on the quorum and the command starts
there; the other callers see the claim and exit. The claim outlives the command and prevents a second start
until the gap has passed. See `leader/election/rules/__init__.py` for the safety argument.
"""

import os

from leader.api.claims import (
    Headers,
    JobClaimRetryState,
    JobInvocation,
    RequestFields,
    claim_tick,
    is_claim_granted,
)
from leader.api.lease_policy import NEVER_NS, JobStopPolicy
from leader.api.run_reporting import JobRunLivenessConnection, JobRunReportBuilder, report_end
from leader.base.clock import MILLISECOND_NS, now_ns
from leader.base.durations import format_duration
from leader.base.paths import client_socket
from leader.claims.gap import DEFAULT_GAP_MS, MAX_GAP_MS, max_wait_ms
from leader.errors import AgentUnreachable, LeaderError, Refused, UsageError
from leader.fastpath import NOT_LEADING, LeadershipUnknownError, request_leadership
from leader.jobs.late_result import retry_in_process
from leader.jobs.options import (
    CATCH_UP,
    JOB_SETTINGS,
    MAX_RUN,
    OVERLAP,
    RETRIES,
    RETRY_DELAY,
    ParsedArguments,
    parse_job_arguments,
)
from leader.jobs.processes import ignored_signals
from leader.jobs.start import (
    NOT_FOUND,
    callers_shell,
    job_environment,
    open_standard_streams,
    print_error,
    requires_shell,
    shell_argv,
    shell_required_message,
)
from leader.jobs.supervisor import ForegroundJobRunner, JobExitStatus

TYPE_CHECKING = False
if TYPE_CHECKING:
    from leader.jobs.lease import JobLeadershipClient
    from leader.jobs.output_relay import JobOutputRelay

PROGRAM = "leader once"
UNDECIDED = 75
"""Exit code EX_TEMPFAIL: leadership was lost, the wait timed out, or no decision was possible."""
OUTPUT_LOST = 74
"""Exit code EX_IOERR: the job succeeded, but only because the relay hid a write error from it."""
REQUEST_TIMEOUT_NS = 1_000_000_000
RESTART_TIMEOUT_NS = 5_000_000_000
"""How long an agent that was restarted after the claim has to resume its leadership."""
KILL_GRACE_NS = 10_000_000_000
"""Time between SIGTERM and SIGKILL after `--max-run`, unless a lease deadline is earlier."""
REPORT_TIMEOUT_NS = 30_000_000_000
"""Time for the supervisor to kill the job and report, before it counts as hung."""
WITH_VALUE = (
    *("--election", "--gap", "--wait", "--skipped-exit", "--socket", "-c"),
    *(setting.option for setting in JOB_SETTINGS),
)
FLAGS = ("--rerun-interrupted", "--stop-on-loss", "--manual")


class OnceCommandOptions:
    """The validated options of `leader once`.

    `wait_ms` is the timeout for deciding which node runs the job. None selects the agent's default.
    """

    def __init__(self, args: ParsedArguments, program: str = PROGRAM) -> None:
        """Validate the options; `program` prefixes messages.

        Raises:
            UsageError: an option is invalid or conflicts with another.
        """
        self.program = program
        self.gap_ms, self.wait_ms = parse_gap_and_wait(args)
        self.max_run_ms = MAX_RUN.from_options(args.values)
        self.retries = RETRIES.from_options(args.values)
        self.retry_delay_ms = RETRY_DELAY.from_options(args.values)
        self.catch_up_ms = CATCH_UP.from_options(args.values)
        self.skipped_exit = args.exit_code("--skipped-exit", 0)
        self.stops_on_loss = "--stop-on-loss" in args.values
        self.claim_options: RequestFields = {
            "overlap": "skip" if OVERLAP.from_options(args.values) else "allow",
            "rerun_interrupted": "--rerun-interrupted" in args.values,
        }


def main(arguments: list[str]) -> int | None:
    """Run `leader once` and return its exit code, or None if help was requested."""
    open_standard_streams()
    try:
        args = parse_job_arguments(arguments, WITH_VALUE, FLAGS)
        if args is None:
            return None
        # Refuse before claiming: a command that cannot start would use up the tick on all nodes.
        if args.command and requires_shell(args.command[0]):
            print_error(PROGRAM, shell_required_message((*args.positionals, "JOB")[0], args.command[0]))
            return NOT_FOUND
        if "-c" in args.values:
            args.command = shell_argv(args.values["-c"], callers_shell())
        return once(args)
    except LeaderError as error:
        print_error(PROGRAM, str(error))
        return exit_code_for(error)


def exit_code_for(error: LeaderError) -> int:
    """Return the exit code for an error that prevented deciding whether this node runs the job."""
    return UNDECIDED if isinstance(error, AgentUnreachable | Refused) else error.exit_code


def once(args: ParsedArguments, program: str = PROGRAM) -> int:
    """Ask the agent for the exclusive right to execute this scheduled run, and run the job if granted.

    Return the exit code for `leader once`. `program` is the name that prefixes error messages.

    Raises:
        LeaderError: the arguments or election are invalid, or the agent refuses or cannot decide.
    """
    options = OnceCommandOptions(args, program)
    if options.stops_on_loss:
        # Load it before waiting for the claim, during which an upgrade may replace the files.
        import leader.jobs.lease  # noqa: F401, PLC0415 - too slow to load for every job
    path = client_socket(os.environ, args.values.get("--socket"))
    election = args.values.get("--election", "default")
    call = JobInvocation(path, job_argument(args), election, manual="--manual" in args.values)
    if os.isatty(2) and not call.is_manual:
        options.claim_options["by_hand"] = True
        explain_wait(call, program)
    response = claim_tick(JobClaimRetryState(call, options.claim_options, options.gap_ms, options.wait_ms))
    if is_claim_granted(response):
        return run_claimed_job(call, response, args, options)
    if os.isatty(2):
        print_error(program, f"{call.job} was not started: {skip_reason(call.job, response, options)}")
    return options.skipped_exit


def skip_reason(job: str, response: Headers, options: OnceCommandOptions) -> str:
    """Explain to an interactive user why this run of the job is skipped."""
    if "leader-disabled" in response:
        return f"it is disabled; see `leader jobs {job}`"
    other = "another run"
    if "leader-node" in response:
        other = f"its run of {response['leader-tick']} on {response['leader-node']}"
    if response["leader-claim"] == "overlaps":
        return f"{other} is still active, and overlapping runs are skipped"
    advice = "add --manual" if options.program == PROGRAM else f"use `leader job run {job}`"
    return f"{other} is within the gap of {format_duration(options.gap_ms)}; to run it again, {advice}"


def explain_wait(call: JobInvocation, program: str) -> None:
    """Tell a user at a terminal that `leader once` is about to wait, if this node is not the leader."""
    try:
        status, headers, _ = request_leadership(call.path, call.election, now_ns() + REQUEST_TIMEOUT_NS)
    except LeadershipUnknownError:
        return  # the claim will report the error
    if status != NOT_LEADING:
        return
    node, holder = headers.get("leader-node", "this node"), headers.get("leader-holder")
    if holder:
        message = f"{holder} leads {call.election}, so this waits for {call.job} to be called there"
        print_error(program, f"{message}; to try a line, run it on {holder}")
    else:
        print_error(program, f"{node} sees no leader for {call.election} and is waiting for one")


def job_argument(args: ParsedArguments) -> str:
    """Return the job name from the arguments of `leader once`.

    Raises:
        UsageError: no name or more than one name was given.
    """
    if not args.positionals:
        raise UsageError("name the job, the same on every node, as in: once report -- /usr/local/bin/report")
    if len(args.positionals) > 1:
        hint = "put the whole line after -c in quotes" if "-c" in args.values else "the command goes after --"
        raise UsageError(f"one job at a time: leave out {args.positionals[1]!r}; {hint}")
    return args.positionals[0]


def parse_gap_and_wait(args: ParsedArguments) -> tuple[int, int | None]:
    """Return the `--gap` and `--wait` options of `leader once` in milliseconds.

    `--gap` is the minimum time between two runs of the job. `--wait` is the timeout for deciding which node
    runs the job, and is None if it was not given.

    Raises:
        UsageError: a duration is invalid, `--gap` exceeds its maximum, or `--wait` is too long for `--gap`.
    """
    given_ms = args.milliseconds("--gap")
    gap_ms = DEFAULT_GAP_MS if given_ms is None else given_ms
    if gap_ms > MAX_GAP_MS:
        raise UsageError(
            f"--gap {args.values['--gap']} is more than {format_duration(MAX_GAP_MS)}: use a shorter one"
        )
    wait_ms, max_ms = args.milliseconds("--wait"), max_wait_ms(gap_ms)
    # A start blocks its tick only for the gap, so a call that waits longer could start the tick again.
    if wait_ms is not None and wait_ms > max_ms:
        raise UsageError(
            f"--wait {args.values['--wait']} is more than --gap minus 10s, {format_duration(max_ms)}: "
            "a late node could run the job twice; use a shorter one, or a longer --gap"
        )
    return gap_ms, wait_ms


def run_claimed_job(
    call: JobInvocation, response: Headers, args: ParsedArguments, options: OnceCommandOptions
) -> int:
    """Run a job that the agent's `response` has assigned to this node, and report the result to the agent.

    Return the job's exit code, or 75 if `leader` stopped the job, for example at its time limit.

    Raises:
        OSError: the system is out of processes or file descriptors.
    """
    term = int(response["leader-term"])
    node, cluster = response["leader-node"], response["leader-cluster"]
    environment = job_environment(call.path, call.election, term, node, cluster)
    environment |= {"LEADER_JOB": call.job, "LEADER_TICK": response["leader-tick"]}
    limits = create_policy(call, term, options)
    run = JobRunReportBuilder(call, term)
    run.retry_in_background = retry_in_process
    if limits is None:
        # With --stop-on-loss, the job must not run beside a new leader. The tick stays claimed, so its end is
        # reported.
        print_error(options.program, "the command was not started: this node no longer leads")
        report_end(run, "stopped", UNDECIDED)
        return UNDECIDED
    relay = start_relay() if "leader-keep-output" in response else None
    run_connection = JobRunLivenessConnection(run)
    try:
        foreground = ForegroundJobRunner(options.program, ignored_signals(), *limits, run_connection)
        if relay is None:
            result = foreground.run(args.command, environment)
        else:
            with relay:
                result = foreground.run(args.command, environment)
    except OSError:
        # Without a report, the agent would record the run as interrupted, and it could be rerun.
        report_end(run, "stopped", UNDECIDED)
        raise
    finally:
        run_connection.close()
    return report_result(run, result, options.program, relay)


def start_relay() -> "JobOutputRelay | None":
    """Start the helper process that forwards and records the job's output.

    Return None if the output goes to a terminal or the helper cannot be started.
    """
    # Behind the relay, the job would write to a pipe and lose its terminal.
    if os.isatty(1) or os.isatty(2):
        return None
    try:
        from leader.jobs.output_relay import JobOutputRelay  # noqa: PLC0415 - only keep_output needs it

        return JobOutputRelay()
    except (OSError, ImportError):  # an upgrade may be replacing the files
        return None


def create_policy(
    call: JobInvocation, term: int, options: OnceCommandOptions
) -> "tuple[JobStopPolicy, JobLeadershipClient | None] | None":
    """Create the policy that decides when a running job must be stopped.

    Return the policy and a client for checking that this node still leads. The client is None unless
    `--stop-on-loss` is set.

    Return None instead of a pair if `--stop-on-loss` is set and this node no longer leads in `term`.
    """
    if not options.stops_on_loss:
        policy, lease = (
            JobStopPolicy(
                now_ns(), NEVER_NS, grace_ns=KILL_GRACE_NS + REPORT_TIMEOUT_NS, margin_ns=REPORT_TIMEOUT_NS
            ),
            None,
        )
    else:
        from leader.jobs.lease import JobLeadershipClient, wait_to_lead  # noqa: PLC0415 - preloaded by `once`

        lease = JobLeadershipClient(call.path, call.election, for_claimed_run=True)
        guard = wait_to_lead(lease, now_ns() + RESTART_TIMEOUT_NS, options.program)
        # A new term means that another node may have led in between, and the job's term is outdated.
        if guard is None or lease.term != term:
            lease.close_guard()
            return None
        policy = lease.create_policy(guard.lease_ms)
    if options.max_run_ms:
        policy.ends_by_ns = now_ns() + options.max_run_ms * MILLISECOND_NS
    return policy, lease


def report_result(
    run: JobRunReportBuilder, result: JobExitStatus, program: str, relay: "JobOutputRelay | None"
) -> int:
    """Report the job's result to the agent and return the exit code."""
    code, message = result.exit_code, ""
    if result.stop_reason:
        code, message = UNDECIDED, f"the command was stopped: {result.stop_reason}"
    elif relay and relay.write_errno:
        code, message = code or OUTPUT_LOST, f"the output cannot be written: {os.strerror(relay.write_errno)}"
    if message:
        print_error(program, message)
    if relay and relay.tail is not None:
        run.output = relay.tail + (f"{program}: {message}\n".encode() if message else b"")
    if result.stop_reason:
        report_end(run, "stopped", code)
        return code
    report_end(run, "failed" if code else "done", code)
    if relay:
        relay.wait_drained()
    return code
