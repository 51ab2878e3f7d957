"""`leader run`: a command that runs only while this node leads.

It waits to lead, and has the command watched (`watch.py`). An answer of the agent counts from the moment
before it was asked for (rule R6), so no pause of either side stretches it.
"""

import os
import time

from leader.api.guard import Guard
from leader.api.lease_policy import NEVER_NS, NS_PER_MS, Judge
from leader.clock import now_ns
from leader.durations import format_duration
from leader.errors import AgentUnreachable, LeaderError, UnknownElection, UsageError
from leader.fastpath import LEADS, Unknown, Usage, ask, judge
from leader.jobs.options import Words, read
from leader.jobs.processes import ignored_signals
from leader.jobs.start import complain, environment_of, open_standard_streams
from leader.jobs.supervisor import Front
from leader.paths import client_socket

PROGRAM = "leader run"
STOPPED = 75
"""The command was stopped because leadership was lost, or never started. Source: sysexits.h, EX_TEMPFAIL."""

PAUSE_S = 0.1
ASK_NS = 1_000 * NS_PER_MS
TELL_AFTER_NS = 2_000 * NS_PER_MS
SHORTEST_MARGIN_NS = 50 * NS_PER_MS
WITH_VALUE = ("--grace", "--timeout", "--socket")
FLAGS = ("--forever",)


class Lease:
    """What the agent said last, and the guard by which it knows of the job."""

    guard: Guard | None = None

    def __init__(self, path: str, election: str) -> None:
        self.path = path
        self.election = election
        self.term, self.until_ns = 0, 0
        """Of the last yes: with which term this node leads, and until when that is sure."""
        self.why = ""
        """Why the last answer was not a yes, in words."""

    def ask(self, deadline_ns: int) -> int | None:
        """The term that this node leads with, asked now; 0 if it does not lead, None if nobody can tell.

        Raises:
            UnknownElection: there is none of that name.
        """
        try:
            status, headers, sent_ns = ask(self.path, self.election, deadline_ns)
            code, self.why = judge(self.election, status, headers, sent_ns, 0)
        except Usage as error:
            raise UnknownElection(str(error)) from None
        except Unknown as error:
            self.why = str(error)
            return None
        if code != LEADS:
            return 0
        self.term = int(headers["leader-term"])
        self.until_ns = sent_ns + int(headers["leader-remaining-ms"]) * NS_PER_MS
        return self.term

    def join(self, deadline_ns: int) -> Guard:
        """Let the agent know of the job.

        Raises:
            AgentUnreachable: no agent answers in time, or it takes no more guards.
        """
        self.guard = Guard(self.path, self.election, deadline_ns)
        return self.guard

    def leave(self) -> None:
        """Let go of the guard; another process may still have it."""
        if self.guard is not None:
            self.guard.close()
            self.guard = None

    def judge(self, lease_ms: int, grace_ms: int | None = None) -> Judge:
        """Who says how long a command may run that starts now; SIGTERM comes a grace before the deadline."""
        lease_ns = lease_ms * NS_PER_MS
        grace_ns = None if grace_ms is None else grace_ms * NS_PER_MS
        margin_ns = max(lease_ns // 40, SHORTEST_MARGIN_NS)
        return Judge(now_ns(), lease_ns, self.term, self.until_ns, grace_ns, margin_ns)


def main(arguments: list[str]) -> int | None:
    """Run what these words say; return the exit code, None if help is asked for."""
    open_standard_streams()
    try:
        words = read(arguments, WITH_VALUE, FLAGS)
        return None if words is None else run(words)
    except LeaderError as error:
        complain(PROGRAM, str(error))
        return error.exit_code


def run(words: Words) -> int:
    """Wait to lead, run the command, and again if it was stopped and `--forever` was said.

    Raises:
        LeaderError: the words are wrong, or there is no such election.
    """
    if len(words.names) > 1:
        raise UsageError(f"one election at a time: leave out {words.names[1]!r}; the command goes after --")
    path, election = client_socket(os.environ, words.values.get("--socket")), (*words.names, "default")[0]
    grace_ms, timeout_ms = words.milliseconds("--grace"), words.milliseconds("--timeout")
    ignored, has_run = ignored_signals(), False
    while True:
        until_ns = NEVER_NS if timeout_ms is None else now_ns() + timeout_ms * NS_PER_MS
        lease = Lease(path, election)
        guard = wait_to_lead(lease, until_ns, may_return=has_run)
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
    """See that the grace leaves room for a renewal that is late: else every command is stopped at once.

    Raises:
        UsageError: it does not.
    """
    if grace_ms is not None and grace_ms > guard.lease_ms // 2:
        guard.close()
        raise UsageError(
            f"--grace {words.values['--grace']} is more than half of the lease, "
            f"{format_duration(guard.lease_ms)}: "
            "use a shorter one, or raise quorum.lease"
        )


def wait_to_lead(
    lease: Lease, until_ns: int, program: str = PROGRAM, *, may_return: bool = False
) -> Guard | None:
    """The guard, once this node leads and the agent knows of it; None if time ran out first.

    It is asked once more after the guard stands: a hand-over in between is then seen. `may_return`: if there
    is no such election, the agent's next reload may bring it back.

    Raises:
        UnknownElection: there is none of that name.
    """
    began_ns, told = now_ns(), ""
    while True:
        term = None
        try:
            term = lease.ask(now_ns() + ASK_NS)
            if term:
                guard = lease.join(now_ns() + ASK_NS)
                if lease.ask(now_ns() + ASK_NS):
                    return guard
                lease.leave()
        except AgentUnreachable as error:
            lease.why = str(error)
        except UnknownElection as error:
            lease.leave()
            if not may_return:
                raise
            lease.why = str(error)
        is_long = now_ns() - began_ns > TELL_AFTER_NS < until_ns - began_ns
        if term is None and lease.why != told and is_long:
            told = lease.why
            complain(program, f"waiting to lead: {told}")
        time.sleep(max(0, min(PAUSE_S, (until_ns - now_ns()) / 1e9)))
        if now_ns() >= until_ns:
            return None
