"""When a failed command is retried, and when it is not, in virtual time."""

import os
import signal
import socket
import subprocess
from contextlib import ExitStack
from dataclasses import replace

import pytest

from leader.api.lease_policy import REASON_NOT_LEADER, REASON_TIME_LIMIT
from leader.base.libc import call_libc
from leader.guards import crontab_shell, retries
from tests.unit.guards.scripted_guard import (
    NO_RESPONSE,
    TERM,
    Attempt,
    granted,
    response,
    scripted_guard,
    standard_input,
)

RETRY = "--retries=1", "--retry-delay=2500ms"
FAILURE = Attempt(3)
STILL_RUNNING = "a process of the previous attempt is still running"


@pytest.fixture
def guard(directory, monkeypatch, capfd):
    """A call whose claim is granted."""
    with scripted_guard(directory, monkeypatch, capfd) as scripted:
        yield scripted


def denial_reason(guard) -> str:
    """Return the printed reason why no further attempt was made, or ""."""
    return guard.stderr.partition("report is not retried: ")[2].strip()


def test_attempts_follow_after_doubling_delays_during_which_the_agent_is_polled(guard):
    """Only the request at the end of a delay names the attempt."""
    guard.attempts = [FAILURE, FAILURE, Attempt(4)]
    assert (guard.run("--retries=2", "--retry-delay=1500ms"), guard.stderr) == (4, "")
    assert (guard.start_times_s, guard.result) == ([0, 1.5, 4.5], ("failed", 4, ""))
    assert [start.environment["LEADER_ATTEMPT"] for start in guard.starts] == ["1", "2", "3"]
    assert [body["attempt"] for body in guard.agent.bodies("retry")] == [0, 0, 2, 0, 0, 0, 3]


def test_crontab_line_is_retried_without_the_option_c(guard):
    """Its redirections are always inside the command."""
    guard.attempts = [FAILURE, Attempt(0)]
    assert (guard.call(crontab_shell.main, "-c", "LEADER_RETRIES=1 work"), guard.start_times_s) == (
        0,
        [0, 30],
    )


@pytest.mark.parametrize(
    ("attempt", "terminals", "starts", "reason"),
    [
        (Attempt(0), set(), 1, ""),
        (Attempt(0, REASON_TIME_LIMIT), set(), 2, ""),
        (Attempt(143, REASON_NOT_LEADER), set(), 1, ""),
        (Attempt(143, termination_requested=True), set(), 1, retries.REASON_SIGNAL),
        (Attempt(1, got_ctrl_c=True), set(), 1, retries.REASON_SIGNAL),
        (Attempt(131), {0}, 1, retries.REASON_SIGNAL),
        (Attempt(131), set(), 2, ""),
        (FAILURE, {0}, 2, ""),
    ],
)
def test_only_a_failure_or_the_time_limit_is_retried_unless_a_signal_caused_it(
    guard, attempt, terminals, starts, reason
):
    """On a terminal, a key's signal shows only in the exit code."""
    guard.attempts, guard.terminals = [attempt], terminals
    guard.run(*RETRY)
    assert (len(guard.starts), denial_reason(guard)) == (starts, reason)


@pytest.mark.parametrize(
    ("options", "terminals", "is_printed"),
    [((), set(), False), (("--manual",), set(), True), ((), {2}, True)],
)
def test_retry_is_announced_in_the_log_and_printed_except_under_cron(guard, options, terminals, is_printed):
    """Cron would send a mail about a job that may yet succeed."""
    for action in ("claim", "start"):
        guard.agent.respond(action, granted(log_output=1))
    guard.attempts, guard.terminals = [FAILURE, Attempt(143, REASON_TIME_LIMIT), Attempt(0)], terminals
    assert guard.run("--retries=2", "--retry-delay=1s", *options) == 0
    notes = ["attempt 1 exited with 3; retrying in 1s", "attempt 2 exceeded its time limit; retrying in 2s"]
    assert guard.logged == notes
    assert guard.stderr.splitlines() == [f"leader once: {note}" for note in notes if is_printed]


@pytest.mark.parametrize(
    ("answer", "ended_s", "reason"),
    [
        (response(409, error="the job is disabled"), 1, "the job is disabled"),
        (response(404), 1, "the agent responded with status 404"),
        (NO_RESPONSE, 32.5, "the agent does not respond"),
        (response(500), 32.5, "the agent does not respond"),
    ],
)
def test_run_fails_as_soon_as_the_agent_denies_the_retry_or_30_s_after_it_was_due(
    guard, answer, ended_s, reason
):
    """The agent's first answer has allowed it."""
    guard.attempts = [FAILURE]
    guard.agent.respond("retry", response(), answer)
    assert (guard.run(*RETRY, "--retries=2"), guard.result, len(guard.starts)) == (3, ("failed", 3, ""), 1)
    assert (guard.time.elapsed_s, denial_reason(guard)) == (ended_s, reason)


def test_retry_starts_if_a_restarted_agent_answers_the_last_request(guard):
    """The guard also opens the run's connection again."""
    guard.attempts = [FAILURE, Attempt(0)]
    restart = [lambda: guard.agent.disconnect() or NO_RESPONSE, *[NO_RESPONSE] * 29]
    guard.agent.respond("retry", *restart, response())
    assert (guard.run("--retries=1", "--retry-delay=0s"), guard.start_times_s) == (0, [0, 30])
    assert [action for action, _ in guard.agent.requests[:5]] == ["claim", "run", "retry", "run", "retry"]


@pytest.mark.parametrize("during", ["attempt", "delay"])
def test_stop_request_ends_the_run_as_stopped(guard, during):
    """A failed run would raise an alert."""
    guard.attempts = [replace(FAILURE, action=guard.agent.request_stop) if during == "attempt" else FAILURE]
    if during == "delay":
        guard.agent.respond("retry", response(409, stop_requested=1))
    assert (guard.run(*RETRY), guard.result, len(guard.starts)) == (75, ("stopped", 75, "stop-request"), 1)


@pytest.mark.parametrize(
    ("number", "starts", "result"),
    [
        (signal.SIGTERM, 1, ("failed", 3, "")),
        (signal.SIGINT, 1, ("stopped", 3, "ctrl-c")),
        (signal.SIGUSR1, 2, ("failed", 3, "")),
    ],
)
def test_terminating_signal_during_the_delay_ends_the_run(guard, number, starts, result):
    """Ctrl-C cancels a manual run."""
    guard.attempts, guard.signals = [FAILURE], [(1.5, number)]
    guard.run(*RETRY, "--manual")
    assert (len(guard.starts), guard.result) == (starts, result)


def test_signal_during_the_last_request_prevents_the_retry(guard):
    """The agent allows it."""
    guard.attempts = [FAILURE]
    guard.agent.respond("retry", lambda: guard.signals.append((0, signal.SIGTERM)) or response())
    guard.run("--retries=1", "--retry-delay=0s")
    assert (len(guard.starts), denial_reason(guard)) == (1, retries.REASON_SIGNAL)


@pytest.mark.parametrize(
    ("terms", "result"), [([0], ("stopped", 75, "leadership-unconfirmed")), ([TERM, 0], ("failed", 3, ""))]
)
def test_stop_on_loss_checks_the_leadership_before_each_attempt(guard, terms, result):
    """After a failed attempt, that failure is the result."""
    guard.attempts, guard.led_terms = [FAILURE], [*terms]
    guard.run(*RETRY, "--stop-on-loss")
    assert (len(guard.starts), guard.result) == (len(terms) - 1, result)
    assert guard.stderr.endswith("this node no longer leads\n")


# Processes that an attempt leaves behind.


@pytest.fixture
def start_process():
    """Provide a function that starts an idle child of the guard."""
    with ExitStack() as stack:
        yield lambda **options: stack.enter_context(
            subprocess.Popen(["cat"], stdin=subprocess.PIPE, **options)
        )


@pytest.mark.parametrize(
    ("attempt", "is_detached", "is_retried"),
    [
        (FAILURE, False, False),
        (FAILURE, True, True),
        (Attempt(137), True, False),
        (Attempt(255), True, True),
        (Attempt(1, REASON_TIME_LIMIT), True, False),
    ],
)
def test_remaining_process_prevents_the_retry_unless_it_is_a_daemon_after_an_ordinary_exit(
    guard, start_process, attempt, is_detached, is_retried
):
    """A child that the guard has inherited, such as the logger in `> >(logger)`, never counts."""
    start_process()
    first = replace(attempt, survivors_until_s=3, action=lambda: start_process(start_new_session=is_detached))
    guard.attempts = [first, Attempt(0)]
    guard.run(*RETRY)
    assert (len(guard.starts), denial_reason(guard)) == ((2, "") if is_retried else (1, STILL_RUNNING))


def test_process_that_exits_during_the_delay_does_not_prevent_the_retry(guard):
    """Only the end of the delay counts."""
    guard.attempts = [Attempt(137, survivors_until_s=2), Attempt(0)]
    assert (guard.run(*RETRY), guard.start_times_s) == (0, [0, 2.5])


def test_remaining_process_prevents_the_retry_if_the_kernel_lists_no_children(guard, monkeypatch):
    """It may be a worker."""

    def fail():
        raise FileNotFoundError

    monkeypatch.setattr(retries, "children_in_own_session", fail)
    guard.attempts = [Attempt(3, survivors_until_s=3)]
    assert (guard.run(*RETRY), denial_reason(guard)) == (3, STILL_RUNNING)


# The input.


def read_inputs(guard, descriptor: int) -> list[bytes]:
    """Run a failing command with this standard input, and return what each attempt has read."""
    inputs = []
    guard.attempts = [replace(FAILURE, action=lambda: inputs.append(os.read(0, 100_000)))]
    with standard_input(descriptor):
        guard.run(*RETRY)
    return inputs


def test_each_attempt_reads_a_file_from_where_the_first_began(guard, tmp_path):
    """The caller has read the first line."""
    (tmp_path / "input").write_bytes(b"first\nsecond\n")
    descriptor = os.open(tmp_path / "input", os.O_RDONLY)
    os.read(descriptor, 6)
    assert read_inputs(guard, descriptor) == [b"second\n"] * 2


def test_each_attempt_reads_all_of_a_closed_pipe(guard):
    """Cron passes a line's `%` input like that."""
    reading, writing = os.pipe()
    os.write(writing, b"line\n" * 1000)
    os.close(writing)
    assert read_inputs(guard, reading) == [b"line\n" * 1000] * 2


@pytest.mark.parametrize("kind", ["open pipe", "socket", "closed pipe without memfd_create"])
def test_input_that_cannot_be_read_again_prevents_the_retry(guard, monkeypatch, kind):
    """The first attempt still gets it."""
    monkeypatch.setattr(retries, "INPUT_TIMEOUT_MS", 0)
    reading, writing = [end.detach() for end in socket.socketpair()] if kind == "socket" else os.pipe()
    with open(writing, "wb", buffering=0) as writer:  # noqa: PTH123 - a descriptor
        writer.write(b"line\n")
        if kind != "open pipe":
            writer.close()
        if "memfd_create" in kind:
            monkeypatch.setattr(retries, "call_libc", lambda *_: call_libc("no_such_function"))
        assert read_inputs(guard, reading) == [b"line\n"]
    assert denial_reason(guard).startswith("its input cannot be read again")
