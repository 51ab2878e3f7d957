"""A claimed run: its wait for its turn, its limits, and the result that it reports."""

import errno
import os
import signal
import subprocess
import sys
from contextlib import suppress

import pytest

from leader.api import run_reporting
from leader.api.guard import guard_query
from leader.api.lease_policy import NEVER_NS, REASON_NOT_LEADER, REASON_TIME_LIMIT
from leader.base.durations import SECOND_NS
from leader.errors import AgentUnreachable
from leader.guards import output_relay
from leader.guards.foreground import FORWARDED
from tests.support.polling import WAIT_TIMEOUT_S
from tests.unit.guards.scripted_guard import NO_RESPONSE, TERM, Attempt, granted, response, scripted_guard

WAITING = response(409, waiting=1, error="waiting for backup")
TIME_LIMIT = Attempt(143, REASON_TIME_LIMIT)


@pytest.fixture
def guard(directory, monkeypatch, capfd):
    """A call whose claim is granted."""
    with scripted_guard(directory, monkeypatch, capfd) as scripted:
        yield scripted


def grant(guard, **headers) -> None:
    """Let the agent grant a scheduled or a manual run with these headers."""
    for action in ("claim", "start"):
        guard.agent.respond(action, granted(**headers))


def raise_error(error: BaseException):
    """Return a function that raises an error."""

    def fail(*_, **__):
        raise error

    return fail


# The result.


@pytest.mark.parametrize(
    ("options", "attempt", "code", "result"),
    [
        ("", Attempt(0), 0, ("done", 0, "")),
        ("", Attempt(3), 3, ("failed", 3, "")),
        ("", TIME_LIMIT, 75, ("stopped", 75, "time-limit")),
        ("", Attempt(0, REASON_NOT_LEADER), 75, ("stopped", 75, "leadership-lost")),
        # The relay has hidden a write error from the command.
        ("", Attempt(0, write_errno=errno.ENOSPC), 74, ("failed", 74, "")),
        ("", Attempt(3, write_errno=errno.ENOSPC), 3, ("failed", 3, "")),
        # A shutdown.
        ("", Attempt(143, got_sigterm=True), 143, ("failed", 143, "")),
        ("--rerun=1h", Attempt(143, got_sigterm=True), 143, ("interrupted", 143, "")),
        ("--rerun=1h", Attempt(143), 143, ("failed", 143, "")),
        ("--rerun=1h", Attempt(0, got_sigterm=True, write_errno=errno.EIO), 74, ("failed", 74, "")),
        # Ctrl-C cancels only a manual run that does not succeed.
        ("--manual", Attempt(130, got_ctrl_c=True), 130, ("stopped", 130, "ctrl-c")),
        ("--manual", Attempt(1, got_ctrl_c=True), 1, ("stopped", 1, "ctrl-c")),
        ("--manual", Attempt(75, got_ctrl_c=True), 75, ("stopped", 130, "ctrl-c")),
        ("--manual", Attempt(0, got_ctrl_c=True), 0, ("done", 0, "")),
        ("--manual", Attempt(130), 130, ("failed", 130, "")),
        ("--manual", Attempt(130, REASON_TIME_LIMIT, got_ctrl_c=True), 75, ("stopped", 75, "time-limit")),
        ("", Attempt(130, got_ctrl_c=True), 130, ("failed", 130, "")),
    ],
)
def test_attempt_determines_the_exit_code_and_the_reported_result(guard, options, attempt, code, result):
    """The output is reported too, except that a success or a cancelled run leaves the last failure's."""
    grant(guard, keep_output=1)
    guard.attempts = [attempt]
    assert (guard.run(*options.split()), guard.result) == (code, result)
    assert guard.reported_output.startswith(b"output\n") == (result[0] != "done" and result[2] != "ctrl-c")


@pytest.mark.parametrize(
    ("attempt", "messages"),
    [
        (Attempt(3), []),
        (TIME_LIMIT, [f"the command was stopped: {REASON_TIME_LIMIT}"]),
        (Attempt(write_errno=errno.ENOSPC), [f"the output cannot be written: {os.strerror(errno.ENOSPC)}"]),
    ],
)
def test_guards_messages_are_printed_logged_and_reported_after_the_output(guard, attempt, messages):
    """Without cron's mail, only `leader job logs` shows them."""
    grant(guard, keep_output=1, log_output=1)
    guard.attempts = [attempt]
    guard.run()
    lines = "".join(f"leader once: {message}\n" for message in messages)
    assert (guard.stderr, guard.logged, guard.reported_output.decode()) == (
        lines,
        messages,
        f"output\n{lines}",
    )


@pytest.mark.parametrize(("reason", "limit_ms"), [(REASON_TIME_LIMIT, 60_000), (REASON_NOT_LEADER, 0)])
def test_time_limit_is_reported_only_if_it_has_stopped_the_run(guard, reason, limit_ms):
    """The settings are always reported."""
    guard.attempts = [Attempt(143, reason)]
    guard.run("--max-run=1m")
    (body,) = guard.agent.bodies("end")
    assert (body["time_limit_ms"], body["settings"], body["term"]) == (limit_ms, {"max_run_ms": 60_000}, TERM)


@pytest.mark.parametrize(("option", "reports"), [("--manual", 2), ("--force", 1)])
def test_result_is_resent_until_a_majority_has_it_unless_the_run_was_forced(guard, option, reports):
    """A forced run is meant for a cluster without a majority."""
    guard.agent.respond("end", response(202), response(200))
    assert (guard.run(option), len(guard.agent.bodies("end"))) == (0, reports)


def test_result_that_the_agent_does_not_take_is_left_to_a_background_process(guard, monkeypatch):
    """A thread would die with the guard."""
    forks = []
    monkeypatch.setattr(os, "fork", lambda: forks.append(guard.time.elapsed_s) or 1)
    monkeypatch.setattr(run_reporting, "RETRY_DELAY_S", 5)
    guard.agent.respond("end", NO_RESPONSE)
    assert (guard.run(), forks) == (0, [10])


BACKGROUND_REPORT = """
import os, signal
from leader.guards import claimed_run
from leader.guards.signal_pipe import SignalPipe

def describe(path, request):
    state = (
        os.getsid(0) == os.getpid(),
        os.getcwd(),
        len(os.listdir("/proc/self/fd")) - 1,
        signal.set_wakeup_fd(-1),
        signal.getsignal(signal.SIGTERM).name,
        signal.pthread_sigmask(signal.SIG_BLOCK, ()),
    )
    with open(path, "a") as file:
        file.write(repr(state))

claimed_run.retry_end_report = describe
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
with SignalPipe({signal.SIGTERM}):
    claimed_run.retry_report_in_background("socket", b"")
    print(os.wait()[1])
"""


def test_background_process_is_detached_and_can_be_terminated(tmp_path):
    """It holds no file, so it delays neither cron's mail nor a `flock`. The socket's path is relative."""
    command = [sys.executable, "-c", BACKGROUND_REPORT]
    assert subprocess.check_output(command, cwd=tmp_path, timeout=WAIT_TIMEOUT_S) == b"0\n"
    assert (tmp_path / "socket").read_text() == "(True, '/', 0, -1, 'SIG_DFL', set())"


def test_connection_is_closed_before_the_result_is_reported(guard):
    """The run counts as active for as long as it is open."""
    received = []

    def respond():
        guard.agent.run_connection.setblocking(False)
        try:
            received.append(guard.agent.run_connection.recv(1))
        except BlockingIOError:
            received.append("still open")
        return response()

    guard.agent.respond("end", respond)
    assert (guard.run(), received) == (0, [b""])


def test_system_error_is_logged_reported_and_raised(guard):
    """Without a report the run would count as interrupted, and could be repeated."""
    grant(guard, log_output=1)
    guard.attempts = [Attempt(action=raise_error(OSError(errno.EAGAIN, "no processes")))]
    with pytest.raises(OSError, match="no processes"):
        guard.run()
    assert (guard.result, guard.events[-1]) == (("stopped", 75, "system-error"), "log close")
    assert guard.logged[0].startswith("operating system error")


# The output.


@pytest.mark.parametrize(
    ("headers", "terminals", "events"),
    [
        ({}, set(), []),
        ({"keep_output": 1}, {0}, ["relay", "drain"]),
        ({"keep_output": 1}, {1}, []),
        ({"keep_output": 1}, {2}, []),
        (
            {"keep_output": 1, "log_output": 1},
            set(),
            ["log attempt", "relay", "log end", "drain", "log close"],
        ),
    ],
)
def test_relay_is_used_if_the_agent_stores_output_that_goes_to_no_terminal(guard, headers, terminals, events):
    """Behind the relay, the job would lose its terminal."""
    grant(guard, **headers)
    guard.terminals = terminals
    assert (guard.run(), guard.events) == (0, events)


@pytest.mark.parametrize("fault", ["no module", "no process", "killed"])
def test_job_runs_and_is_reported_without_a_working_relay(guard, monkeypatch, fault):
    """The output is optional."""
    grant(guard, keep_output=1, **{"log_output": 1} if fault == "no module" else {})
    guard.attempts = [Attempt(3, output=None if fault == "killed" else b"output")]
    if fault == "no module":
        for module in ("output_log", "output_relay"):
            monkeypatch.setitem(sys.modules, f"leader.guards.{module}", None)
    elif fault == "no process":
        monkeypatch.setattr(output_relay, "JobOutputRelay", raise_error(BlockingIOError()))
    assert (guard.run(), guard.result, guard.reported_output) == (3, ("failed", 3, ""), b"")


# The limits.


@pytest.mark.parametrize(("options", "limit_s"), [((), None), (("--max-run=1m",), 60)])
def test_time_limit_counts_from_the_start_of_the_command(guard, options, limit_s):
    """The wait for a lock takes 10 s. After the limit, the supervisor has 40 s to kill the job and report."""
    guard.agent.respond("turn", WAITING, response())
    guard.run("--lock=database", *options)
    (start,) = guard.starts
    deadline_ns = guard.time.BOOT_NS + (10 + limit_s + 40) * SECOND_NS if limit_s else NEVER_NS
    assert (start.at_s, start.policy.deadline_ns, start.lease) == (10, deadline_ns, None)


@pytest.mark.parametrize(("options", "has_lease"), [((), True), (("--force",), False)])
def test_stop_on_loss_binds_the_command_to_the_lease_unless_the_run_is_forced(guard, options, has_lease):
    """A forced run needs no leadership."""
    assert guard.run("--stop-on-loss", *options) == 0
    (start,) = guard.starts
    assert (start.lease is not None, start.policy.term) == (has_lease, TERM if has_lease else 0)


def test_stop_on_loss_registers_the_run_as_granted(guard):
    """Even an agent that is handing over must accept it."""
    guard.run("--stop-on-loss")
    with suppress(AgentUnreachable):
        guard.starts[0].lease.open_guard(guard.time.BOOT_NS + 60 * SECOND_NS)
    assert guard.agent.requests[-1][0].endswith(
        guard_query(is_granted=True, stops_on_drain=False, service="")
    )


@pytest.mark.parametrize(("term", "waited_s", "events"), [(0, 5, []), (TERM + 1, 0, ["leave"])])
def test_stop_on_loss_starts_nothing_after_the_claims_term_has_ended(guard, term, waited_s, events):
    """A restarted agent has 5 s to resume that term."""
    guard.led_terms = [term]
    assert (guard.run("--stop-on-loss"), guard.starts) == (75, [])
    assert guard.result == ("stopped", 75, "leadership-unconfirmed")
    assert (guard.time.elapsed_s, guard.events) == (waited_s, events)
    assert "this node no longer leads" in guard.stderr


@pytest.mark.parametrize(
    ("reason", "survivors_until_s", "signals", "ended_s"),
    [
        (REASON_TIME_LIMIT, 0, [], 0),
        (REASON_TIME_LIMIT, 5, [], 5),
        (REASON_TIME_LIMIT, 5, [(1.5, signal.SIGTERM)], 1.5),
        ("", 5, [], 0),
    ],
)
def test_killed_run_stays_active_until_its_processes_exit_or_a_signal_arrives(
    guard, reason, survivors_until_s, signals, ended_s
):
    """A command that exits by itself may leave a daemon behind."""
    guard.attempts, guard.signals = [Attempt(1, reason, survivors_until_s=survivors_until_s)], [*signals]
    guard.run()
    assert guard.agent.bodies("end")[0]["duration_ms"] == ended_s * 1000
    assert ("a process cannot be killed" in guard.stderr) == (ended_s > 0)


def test_survivor_is_reported_until_an_agent_confirms_it(guard):
    """The agent restarts meanwhile, so the guard also connects again."""
    guard.attempts = [Attempt(1, REASON_TIME_LIMIT, survivors_until_s=9)]
    guard.agent.respond(
        "survivor", lambda: guard.agent.disconnect() or NO_RESPONSE, response(500), response()
    )
    guard.run()
    assert (len(guard.agent.bodies("survivor")), len(guard.agent.bodies("run"))) == (3, 2)


def test_ignored_signal_is_never_caught(guard):
    """Under nohup, SIGHUP must end neither a wait nor the job."""
    grant(guard, keep_output=1)
    guard.attempts = [Attempt(1, REASON_TIME_LIMIT, survivors_until_s=1)]
    previous = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        guard.run("--lock=database", "--retries=1")
    finally:
        signal.signal(signal.SIGHUP, previous)
    assert set().union(*guard.caught_signals) == {*FORWARDED} - {signal.SIGHUP}


# The wait for a parent or a lock.


@pytest.mark.parametrize(
    ("options", "asks", "holds_lock"),
    [
        ("", False, False),
        ("--needs=dump", True, False),
        ("--needs=dump --manual", False, False),
        ("--lock=database --manual", True, True),
        ("--lock=database --force", False, True),
    ],
)
def test_run_asks_for_its_turn_if_it_has_a_lock_or_is_scheduled_with_parents(
    guard, options, asks, holds_lock
):
    """A forced run takes its lock without waiting."""
    assert (guard.run(*options.split()), guard.start_times_s) == (0, [0])
    assert bool(guard.agent.bodies("turn")) == guard.agent.bodies("run")[0]["waiting"] == asks
    assert ("LEADER_LOCK_HOLDERS" in guard.starts[0].environment) == holds_lock


def test_waiting_run_asks_sooner_while_it_is_disconnected(guard, monkeypatch):
    """Only a connected guard can be woken."""
    monkeypatch.setattr(run_reporting, "connect", raise_error(BlockingIOError()))
    guard.agent.respond("turn", WAITING, response())
    assert (guard.run("--lock=database"), guard.start_times_s) == (0, [2])


def test_each_new_connection_says_whether_the_run_still_waits(guard):
    """The agent restarts during the wait, and again while the command runs."""
    guard.agent.respond("turn", WAITING, lambda: guard.agent.disconnect() or WAITING, response())
    guard.attempts = [Attempt(action=lambda: guard.agent.disconnect() or guard.time.sleep(1))]
    assert (guard.run("--lock=database"), guard.start_times_s) == (0, [20])
    assert [body["waiting"] for body in guard.agent.bodies("run")] == [True, True, False]


@pytest.mark.parametrize(
    ("options", "terminals", "is_printed"),
    [((), set(), False), (("--manual",), set(), True), ((), {2}, True)],
)
def test_each_new_reason_for_the_wait_is_printed_except_under_cron(guard, options, terminals, is_printed):
    """Cron would mail it."""
    guard.terminals = terminals
    guard.agent.respond("turn", WAITING, WAITING, NO_RESPONSE, response())
    assert (guard.run("--lock=database", *options), guard.start_times_s) == (0, [22])
    notes = ["leader once: waiting for backup", "leader once: waiting for the agent"]
    assert guard.stderr.splitlines() == (notes if is_printed else [])


@pytest.mark.parametrize(
    ("cause", "options", "terminals", "code", "reported_code", "is_printed"),
    [
        ("dependency", (), set(), 75, 75, True),
        ("cancelled", (), set(), 9, 125, False),
        ("cancelled", (), {2}, 9, 125, True),
        ("cancelled", ("--manual",), set(), 75, 125, True),
    ],
    ids=["failed parent", "cancelled", "cancelled at a terminal", "cancelled manual run"],
)
def test_run_that_never_gets_its_turn_is_reported_as_stopped(  # noqa: PLR0913, PLR0917 - a table
    guard, cause, options, terminals, code, reported_code, is_printed
):
    """A cancelled run ends like a skipped one."""
    grant(guard, log_output=1)
    guard.terminals = terminals
    guard.agent.respond("turn", response(409, stop_cause=cause, error="no turn"))
    assert (guard.run("--lock=database", "--skipped-exit=9", *options), guard.starts) == (code, [])
    assert guard.result == ("stopped", reported_code, cause)
    assert (guard.logged, "no turn" in guard.stderr) == (["report was not started: no turn"], is_printed)


def test_stop_request_ends_the_wait(guard):
    """It arrives on the run's connection."""
    guard.agent.respond("turn", lambda: guard.agent.request_stop() or WAITING, response())
    assert (guard.run("--lock=database"), guard.starts) == (75, [])
    assert guard.result == ("stopped", 75, "stop-request")


@pytest.mark.parametrize(
    ("options", "number", "result"),
    [
        ((), signal.SIGINT, ("interrupted", 130, "")),
        (("--manual",), signal.SIGINT, ("stopped", 130, "ctrl-c")),
        (("--manual",), signal.SIGTERM, ("interrupted", 143, "")),
    ],
)
def test_terminating_signal_ends_the_wait(guard, options, number, result):
    """Other signals do not. The run's duration is that of its wait."""
    guard.agent.respond("turn", WAITING)
    guard.signals = [(1, signal.SIGUSR1), (3, number)]
    assert (guard.run("--lock=database", *options), guard.result, guard.starts) == (result[1], result, [])
    assert guard.agent.bodies("end")[0]["duration_ms"] == 3000
    assert guard.stderr.endswith("report was not started: a signal ended its wait\n")


def test_signal_during_the_last_request_for_the_turn_prevents_the_start(guard):
    """It would otherwise be lost."""
    guard.signals = [(0, signal.SIGTERM)]
    assert (guard.run("--lock=database"), guard.starts) == (143, [])
