"""`leader once`: run a command at most once per tick in the whole cluster.

Every node calls it at the same time. The leader's agent claims the tick on the quorum and the command starts
there; the other callers see the claim and exit. The claim outlives the command and prevents a second start
until the gap has passed. See `leader/protocol/__init__.py` for the safety argument.
"""

import os

from leader.api.claims import (
    Asking,
    Headers,
    OnceCall,
    OnceRun,
    Presence,
    Said,
    decide,
    is_ours,
    tell_end,
)
from leader.api.lease_policy import NEVER_NS, Judge
from leader.clock import MILLISECOND_NS, now_ns
from leader.durations import format_duration
from leader.errors import AgentUnreachable, LeaderError, Refused, UsageError
from leader.fastpath import NOT_LEADING, Unknown, ask
from leader.jobs.options import Words, read
from leader.jobs.processes import ignored_signals
from leader.jobs.start import (
    NOT_FOUND,
    callers_shell,
    complain,
    environment_of,
    give_to_shell,
    needs_shell,
    only_shell_knows,
    open_standard_streams,
)
from leader.jobs.supervisor import Front, JobEnd
from leader.paths import client_socket
from leader.protocol.gap import DEFAULT_GAP_MS, LONGEST_GAP_MS, longest_wait_ms

TYPE_CHECKING = False
if TYPE_CHECKING:
    from leader.jobs.lease import Lease

PROGRAM = "leader once"
UNDECIDED = 75
"""Exit code EX_TEMPFAIL: leadership was lost, the wait timed out, or no decision was possible."""
QUESTION_NS = 1_000_000_000
RESTART_NS = 5_000_000_000
"""How long an agent that was restarted after the claim has to resume its leadership."""
KILL_NS = 10_000_000_000
"""Time between SIGTERM and SIGKILL after `--max-run`, unless a lease deadline is earlier."""
REPORT_NS = 30_000_000_000
"""Time for the supervisor to kill the job and report, before it counts as hung."""
WITH_VALUE = (
    *("--election", "--gap", "--wait", "--overlap"),
    *("--max-run", "--skipped-exit", "--socket", "-c"),
)
FLAGS = ("--rerun-interrupted", "--stop-on-loss")


class Options:
    """The validated options of `leader once`; `wait_ms` is None for the agent's default."""

    def __init__(self, words: Words, program: str = PROGRAM) -> None:
        """Validate the options; `program` prefixes messages.

        Raises:
            UsageError: an option is invalid or conflicts with another.
        """
        self.program = program
        self.gap_ms, self.wait_ms = gap_and_wait(words)
        self.max_run_ms = words.milliseconds("--max-run")
        self.skipped_exit = words.exit_code("--skipped-exit", 0)
        self.stops_on_loss = "--stop-on-loss" in words.values
        self.wishes: Said = {
            "overlap": overlap(words.values.get("--overlap", "allow"), "--overlap"),
            "rerun_interrupted": "--rerun-interrupted" in words.values,
        }


def main(arguments: list[str]) -> int | None:
    """Run `leader once` and return its exit code, or None if help was requested."""
    open_standard_streams()
    try:
        words = read(arguments, WITH_VALUE, FLAGS)
        if words is None:
            return None
        if words.command and only_shell_knows(words.command[0]):
            complain(PROGRAM, needs_shell((*words.names, "JOB")[0], words.command[0]))
            return NOT_FOUND
        if "-c" in words.values:
            words.command = give_to_shell(words.values["-c"], callers_shell())
        return once(words)
    except LeaderError as error:
        complain(PROGRAM, str(error))
        return code_of(error)


def code_of(error: LeaderError) -> int:
    """Return the exit code for an error that prevented a decision."""
    return UNDECIDED if isinstance(error, AgentUnreachable | Refused) else error.exit_code


def once(words: Words, program: str = PROGRAM) -> int:
    """Claim the tick, run the command if the claim wins, and return the exit code.

    Raises:
        LeaderError: the arguments or election are invalid, or the agent refuses or cannot decide.
    """
    options = Options(words, program)
    if options.stops_on_loss:
        # Load it before waiting for the claim, during which an upgrade may replace the files.
        import leader.jobs.lease  # noqa: F401, PLC0415 - too slow to load for every job
    path = client_socket(os.environ, words.values.get("--socket"))
    call = OnceCall(path, job_of(words), words.values.get("--election", "default"))
    if os.isatty(2):
        options.wishes["by_hand"] = True
        tell_who_leads(call, program)
    answer = decide(Asking(call, options.wishes, options.gap_ms, options.wait_ms))
    return start(call, answer, words, options) if is_ours(answer) else options.skipped_exit


def tell_who_leads(call: OnceCall, program: str) -> None:
    """Explain to an interactive user that the call will wait because this node does not lead."""
    try:
        status, headers, _ = ask(call.path, call.election, now_ns() + QUESTION_NS)
    except Unknown:
        return  # the claim will report the error
    if status != NOT_LEADING:
        return
    node, holder = headers.get("leader-node", "this node"), headers.get("leader-holder")
    if holder:
        told = f"{holder} leads {call.election}, so this waits for {call.job} to be called there"
        complain(program, f"{told}; to try a line, run it on {holder}")
    else:
        complain(program, f"{node} sees no leader for {call.election} and is waiting for one")


def job_of(words: Words) -> str:
    """Return the JOB argument.

    Raises:
        UsageError: there is not exactly one.
    """
    if not words.names:
        raise UsageError("name the job, the same on every node, as in: once report -- /usr/local/bin/report")
    if len(words.names) > 1:
        where = (
            "put the whole line after -c in quotes" if "-c" in words.values else "the command goes after --"
        )
        raise UsageError(f"one job at a time: leave out {words.names[1]!r}; {where}")
    return words.names[0]


def gap_and_wait(words: Words) -> tuple[int, int | None]:
    """Return `--gap` and `--wait` in milliseconds.

    Raises:
        UsageError: a duration is invalid, the gap exceeds claim retention, or the wait is too long for it.
    """
    said_ms = words.milliseconds("--gap")
    gap_ms = DEFAULT_GAP_MS if said_ms is None else said_ms
    if gap_ms > LONGEST_GAP_MS:
        raise UsageError(
            f"--gap {words.values['--gap']} is more than {format_duration(LONGEST_GAP_MS)}: use a shorter one"
        )
    wait_ms, most_ms = words.milliseconds("--wait"), longest_wait_ms(gap_ms)
    if wait_ms is not None and wait_ms > most_ms:
        raise UsageError(
            f"--wait {words.values['--wait']} is more than --gap minus 10s, {format_duration(most_ms)}: "
            "a late node could run the job twice; use a shorter one, or a longer --gap"
        )
    return gap_ms, wait_ms


def overlap(said: str, where: str) -> str:
    """Validate an overlap policy; `source` names the option or variable in the error.

    Raises:
        UsageError: the value is neither `allow` nor `skip`.
    """
    if said not in ("allow", "skip"):
        raise UsageError(f"{where} is {said!r}: use allow or skip")
    return said


def start(call: OnceCall, answer: Headers, words: Words, options: Options) -> int:
    """Run the command and report its result; return its exit code, or 75 if it was stopped.

    Raises:
        OSError: the system is out of processes or file descriptors.
    """
    term = int(answer["leader-term"])
    node, cluster = answer["leader-node"], answer["leader-cluster"]
    environment = environment_of(call.path, call.election, term, node, cluster)
    environment |= {"LEADER_JOB": call.job, "LEADER_TICK": answer["leader-tick"]}
    allowed = allowance(call, term, options)
    run = OnceRun(call, term)
    if allowed is None:
        complain(options.program, "the command was not started: this node no longer leads")
        tell_end(run, "stopped", UNDECIDED)
        return UNDECIDED
    presence = Presence(run)
    try:
        front = Front(options.program, ignored_signals(), *allowed, presence)
        ended = front.run(words.command, environment)
    except OSError:
        tell_end(run, "stopped", UNDECIDED)
        raise
    finally:
        presence.close()
    return conclude(run, ended, options.program)


def allowance(call: OnceCall, term: int, options: Options) -> "tuple[Judge, Lease | None] | None":
    """Return the job's stop policy and optional lease, or None if the required lease is lost."""
    if not options.stops_on_loss:
        judge, lease = Judge(now_ns(), NEVER_NS, grace_ns=KILL_NS + REPORT_NS, margin_ns=REPORT_NS), None
    else:
        from leader.jobs.lease import Lease, wait_to_lead  # noqa: PLC0415 - preloaded by `once`

        lease = Lease(call.path, call.election)
        guard = wait_to_lead(lease, now_ns() + RESTART_NS, options.program)
        if guard is None or lease.term != term:
            lease.leave()
            return None
        judge = lease.judge(guard.lease_ms)
    if options.max_run_ms is not None:
        judge.ends_by_ns = now_ns() + options.max_run_ms * MILLISECOND_NS
    return judge, lease


def conclude(run: OnceRun, ended: JobEnd, program: str) -> int:
    """Report the job's result to the agent and return the exit code."""
    if ended.lost:
        complain(program, f"the command was stopped: {ended.lost}")
        tell_end(run, "stopped", UNDECIDED)
        return UNDECIDED
    tell_end(run, "failed" if ended.exit_code else "done", ended.exit_code)
    return ended.exit_code
