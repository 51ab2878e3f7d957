"""The command, input, signals and exit code of a line that is run by hand."""

import errno
import os
import signal
from dataclasses import replace
from signal import SIG_IGN, SIGHUP, SIGTERM
from types import SimpleNamespace

import pytest

from leader.api.waiting import LOCK_HOLDERS_VARIABLE
from leader.errors import Refused
from leader.guards.crontab_shell import current_user
from leader.jobs.crontab.container.scheduler_context import SchedulerJobContext
from leader.jobs.crontab.execution import manual_run
from leader.jobs.crontab.execution.manual_run import run_line, shell_arguments
from leader.jobs.crontab.job_lines import read_guarded_lines
from leader.model.schedule import UTC
from tests.support.inventories import CrontabTree
from tests.support.scheduler import scheduler_crontab

ONCE_SHELL = "SHELL=/usr/bin/leader-once\n"
NEVER_CALLED = "exit; leader once report -- true"
"""Makes a line that of the job `report`, without needing an agent."""


class Relay:
    """An output relay that leaves the streams alone, and knows `error` only once it has drained."""

    def __init__(self):
        self.error = self.write_errno = 0
        self.is_marked = False

    def __call__(self, terminal_filter):
        self.terminal_filter = terminal_filter
        return self

    def __enter__(self):
        pass

    def __exit__(self, *_):
        pass

    def mark_as_cron_output(self):
        self.is_marked = True

    def wait_drained(self):
        self.write_errno = self.error


@pytest.fixture(autouse=True)
def relay(monkeypatch):
    """Provide the relay of the test's runs. A real one would fork this process."""
    relay = Relay()
    monkeypatch.setattr(manual_run, "JobOutputRelay", relay)
    return relay


@pytest.fixture
def line(tmp_path, monkeypatch):
    """Provide a function that installs a command as this user's line, and reads that line's last job."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    tree = CrontabTree(tmp_path)

    def line(command, settings=""):
        tree.write(f"{settings}@daily {current_user()} {command}\n")
        return read_guarded_lines("/etc/cron.d/jobs", UTC)[-1]

    return line


@pytest.mark.parametrize(
    ("command", "marked"),
    [
        ("leader once a -- x; leader once b -- y", "leader once --force a -- x; leader once --force b -- y"),
        ("leader is-leader && x", "true is-leader && x"),
        ("leader is-leader && leader once a -- x", "leader is-leader && leader once --force a -- x"),
        ("leader is-leader && x && leader status", "true is-leader && x && leader status"),
    ],
)
def test_option_reaches_each_guard_of_the_line(line, command, marked):
    """An `is-leader` that would claim the run must say yes instead. In a run of the `once` job, it stays."""
    assert shell_arguments(line(command), "--force") == (["-c", marked], "")
    assert shell_arguments(line(command), "") == (["-c", command], "")


def test_guarding_shell_gets_the_option_and_the_jobs_name(line):
    """The text after `%` is the input."""
    arguments = ["--manual", "report", "-c", "LEADER_JOB=report cat"]
    assert shell_arguments(line("LEADER_JOB=report cat%hello", ONCE_SHELL), "--manual") == (
        arguments,
        "hello\n",
    )


def test_run_gets_its_input_and_returns_its_exit_code(line, relay, capfd):
    """The line's guards must see that the relay's pipes stand for cron's mail."""
    assert run_line(line(f"cat; (exit 3); {NEVER_CALLED}%hello")) == 3
    assert (capfd.readouterr().out, relay.is_marked) == ("hello\n", True)


def test_terminal_gets_characters_that_span_two_chunks(line, relay):
    """An incomplete character at the end of the output is escaped, and not dropped."""
    run_line(line(NEVER_CALLED))
    chunks = [b"\xc3", b"\xa9\xc3", b""]
    assert [relay.terminal_filter(chunk).decode() for chunk in chunks] == ["", "é", r"\xc3"]


@pytest.mark.parametrize("holders", ["outer", None])
def test_run_inherits_only_the_lock_holders(line, monkeypatch, capfd, holders):
    """A job that runs another job with the same lock would otherwise wait for itself."""
    monkeypatch.setenv("SECRET", "x")
    if holders:
        monkeypatch.setenv(LOCK_HOLDERS_VARIABLE, holders)
    run_line(line(f"echo ${{SECRET-unset}} ${{{LOCK_HOLDERS_VARIABLE}-unset}}; {NEVER_CALLED}"))
    assert capfd.readouterr().out == f"unset {holders or 'unset'}\n"


def test_line_of_a_scheduler_gets_that_schedulers_umask(line, capfd):
    """The machine's cron has no part in it."""
    local = line(f"umask; {NEVER_CALLED}", "SHELL=/bin/sh\n")
    run_line(replace(local, scheduler=replace(scheduler_crontab(""), umask=0o005)))
    assert capfd.readouterr().out == "0005\n"


def test_missing_shell_is_refused(line):
    """The message names the line."""
    context = SchedulerJobContext({"SHELL": "/missing/sh"}, "/", 0o022)
    with pytest.raises(Refused, match=r"the shell of /etc/cron\.d/jobs:1 cannot be started: .*No such file"):
        run_line(line(NEVER_CALLED), context=context)


def test_lost_output_is_reported_after_the_run(line, relay):
    """Exit code 0 would hide a truncated dump."""
    relay.error = errno.ENOSPC
    with pytest.raises(Refused, match="the line ran, but its output cannot be written: No space left"):
        run_line(line(NEVER_CALLED))


@pytest.mark.parametrize(
    ("number", "handler", "is_forwarded"), [(SIGTERM, print, True), (SIGHUP, SIG_IGN, False)]
)
def test_signal_is_forwarded_to_the_line_unless_it_is_ignored(
    line, monkeypatch, number, handler, is_forwarded
):
    """The line has its own session, which a terminal's signals do not reach. Under nohup it continues."""
    sent = []
    monkeypatch.setattr(os, "killpg", lambda *arguments: sent.append(arguments))
    process = SimpleNamespace(pid=7, returncode=-SIGTERM, communicate=lambda _: signal.raise_signal(number))
    context = SimpleNamespace(environment={"SHELL": "sh"}, start=lambda _command: process)
    previous = signal.signal(number, handler)
    try:
        assert run_line(line(NEVER_CALLED), context=context) == 128 + SIGTERM
        assert (sent, signal.getsignal(number)) == ([(7, number)] * is_forwarded, handler)
    finally:
        signal.signal(number, previous)
