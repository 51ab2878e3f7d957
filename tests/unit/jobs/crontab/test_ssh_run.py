"""The streams, signals and exit code of a manual run on the leader. `ssh` is a shell script here."""

import errno
import os
import signal
import subprocess
from signal import SIG_IGN, SIGHUP, SIGINT, SIGTERM

import pytest

from leader.errors import Refused
from leader.jobs.crontab.execution import ssh_run
from leader.jobs.crontab.execution.ssh_run import SSH_FAILED, leader_destination, remote_command, run_over_ssh


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Provide a function that runs a script in place of ssh, and returns the exit code."""
    monkeypatch.setenv("PATH", str(tmp_path))

    def run(script, mode=0o755):
        (tmp_path / "ssh").write_text(f"#!/bin/sh\nPATH={os.defpath}\n{script}\n")
        (tmp_path / "ssh").chmod(mode)
        return run_over_ssh("b", ["true"], ())

    return run


@pytest.fixture
def send_at_output(monkeypatch):
    """Provide a function that sets a signal's handler, and has that signal arrive with the job's output."""
    previous = {number: signal.getsignal(number) for number in (SIGINT, SIGTERM, SIGHUP)}
    popen, processes = subprocess.Popen, []

    def start(*arguments, **options):
        processes.append(popen(*arguments, **options))
        return processes[-1]

    def send_at_output(number, handler):
        def write(_data):
            signal.raise_signal(number)
            processes[-1].stdin.close()  # so that a lost signal fails the test instead of blocking it

        signal.signal(number, handler)
        monkeypatch.setattr(subprocess, "Popen", start)
        monkeypatch.setattr(ssh_run, "_write_output", write)

    yield send_at_output
    for number, handler in previous.items():
        signal.signal(number, handler)


def callers_handler(*_):
    """Stand in for the handler that was installed before the run."""


@pytest.mark.parametrize("leader", ["-oProxyCommand", "a;b", "a b"])
def test_leader_name_that_is_no_host_name_is_refused_only_if_it_is_used(leader):
    """The name comes from Redis. A fixed address is the way out."""
    with pytest.raises(Refused, match="is not a host name"):
        leader_destination("admin@{}", leader)
    assert leader_destination("admin@gateway", leader) == "admin@gateway"


@pytest.mark.parametrize(
    ("is_terminal", "foreground_group", "expected"),
    [
        pytest.param(True, os.getpgrp, "sudo inherited", id="foreground"),
        pytest.param(True, lambda: -1, "sudo -n piped", id="background"),
        pytest.param(False, os.getpgrp, "sudo -n piped", id="piped output"),
        pytest.param(True, lambda: os.fstat(-1), "sudo -n piped", id="input is no terminal"),
    ],
)
def test_ssh_gets_the_terminal_only_in_its_foreground(
    run, monkeypatch, capfd, is_terminal, foreground_group, expected
):
    """Anywhere else, nobody could answer sudo's prompt."""
    monkeypatch.setattr(os, "isatty", lambda _descriptor: is_terminal)
    monkeypatch.setattr(os, "tcgetpgrp", lambda _descriptor: foreground_group())
    sudo = 'case "$*" in *"sudo -n"*) sudo="sudo -n";; *) sudo=sudo;; esac'
    assert run(f"{sudo}; [ -p /dev/stdout ] && echo $sudo piped || echo $sudo inherited") == 0
    assert capfd.readouterr().out == f"{expected}\n"


def test_ctrl_c_is_typed_into_the_remote_terminal(run, send_at_output):
    """The script exits with the key's code. It must survive the SIGINT that a terminal sends to ssh too."""
    send_at_output(SIGINT, callers_handler)
    assert run("kill -INT $$; echo started; exit $(od -An -N1 -tu1)") == 3
    assert signal.getsignal(SIGINT) is callers_handler


def test_other_signal_closes_the_connection(run, send_at_output):
    """The job's result is then unknown."""
    send_at_output(SIGTERM, callers_handler)
    assert run("echo started; exec head -c 1") == SSH_FAILED


def test_ignored_signal_stays_ignored(run, send_at_output, monkeypatch):
    """Under nohup, a logout must not end the run."""
    handled = []
    monkeypatch.setattr(ssh_run.SshProcess, "handle_signal", lambda *arguments: handled.append(arguments))
    send_at_output(SIGHUP, SIG_IGN)
    assert (run("echo started"), handled) == (0, [])


def test_write_error_is_reported_only_after_a_successful_job(run, monkeypatch):
    """The job's own failure matters more, and a reader that has left is no error."""

    def write(_data):
        raise OSError(error, os.strerror(error))

    monkeypatch.setattr(ssh_run, "_write_output", write)
    error = errno.EPIPE
    assert run("echo output") == 0
    error = errno.ENOSPC
    assert run("echo output; exit 7") == 7
    with pytest.raises(Refused, match="the line ran, but its output cannot be written: No space left"):
        run("echo output")


def test_ssh_that_cannot_start_is_refused_with_the_reason(run):
    """It is installed, so the advice to install it would mislead."""
    with pytest.raises(Refused, match="ssh cannot be started: Permission denied"):
        run("", mode=0o644)


def test_user_name_that_needs_quoting_is_left_out_of_the_command():
    """The name comes from Redis. That user merely gets sudo."""
    line = remote_command(["leader"], ["app", "$(reboot)"], may_prompt=False)
    assert ("= app ]" in line, "reboot" in line) == (True, False)
