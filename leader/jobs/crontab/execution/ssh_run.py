"""`leader job run --ssh`: repeat the command on the leader, through the system's `ssh`.

The names of the leader and of the job's user come from Redis, through the agent. Both are less privileged
than the caller's SSH keys, so these names are untrusted input.
"""

import contextlib
import os
import re
import shlex
import signal
import subprocess
from collections.abc import Iterable, Sequence

from leader.base.sanitize import is_valid_name
from leader.errors import Refused, UsageError
from leader.guards.signal_pipe import TERMINATING_SIGNALS

SSH_OPTIONS = (
    # Without a remote terminal, Ctrl-C would end ssh and leave the job running.
    "-tt",
    # Accept only a known host. A shared connection may have been opened without that check.
    "-oStrictHostKeyChecking=yes",
    "-oNoHostAuthenticationForLocalhost=no",
    "-oControlPath=none",
    # Forward nothing, whatever ssh_config says. -k is for Kerberos tickets.
    "-oForwardAgent=no",
    "-oForwardX11=no",
    "-oClearAllForwardings=yes",
    "-oTunnel=no",
    "-k",
    # ssh refuses to run a command if ssh_config has one too.
    "-oRemoteCommand=none",
    "-oConnectTimeout=10",
    "-oServerAliveInterval=30",
    "-oLogLevel=error",
)
SSH_FAILED = 255
CTRL_C = b"\x03"
READ_BYTES = 65_536
PLAIN_USER_NAME = re.compile(r"[\w.@-]{1,256}", re.ASCII)
"""Needs no quoting. The login shell parses the command, and fish and csh quote differently from sh."""


def check_destination_template(template: str) -> None:
    """Raise `UsageError` if the value of `--ssh` cannot be a destination."""
    if not re.fullmatch(r"[^\s-]\S*", template):
        raise UsageError("--ssh takes a destination such as admin@{}, where {} is the leader's name")


def leader_destination(template: str, leader: str) -> str:
    """Return the value of `--ssh` with the leader's name in place of `{}`.

    Raises:
        Refused: the name could be read as more than a host name.
    """
    # `--` protects only ssh itself, which may pass the host name on to a ProxyCommand.
    if "{}" in template and (not is_valid_name(leader) or leader.startswith("-")):
        raise Refused(f"the leader's name {leader!r} is not a host name: give --ssh its address instead")
    return template.replace("{}", leader)


def remote_command(command: Sequence[str], job_users: Iterable[str], *, may_prompt: bool) -> str:
    """Return a shell line that runs `command`, with sudo unless the login is root or one of `job_users`."""
    # The remote side decides, because ssh_config may choose the login.
    conditions = ['[ "$(id -u)" = 0 ]']
    conditions += [f'[ "$(id -un)" = {user} ]' for user in job_users if PLAIN_USER_NAME.fullmatch(user)]
    sudo = "sudo" if may_prompt else "sudo -n"
    script = f'{" || ".join(conditions)} || set -- {sudo} "$@"; exec "$@"'
    # Without exec, a login shell such as dash would die of Ctrl-C, and ssh would lose the exit code.
    return shlex.join(["exec", "sh", "-c", script, "sh", *command])


def run_over_ssh(destination: str, command: Sequence[str], job_users: Iterable[str]) -> int:
    """Run `command` on another machine, without any retry, and return its exit code.

    Return `SSH_FAILED` if the connection failed or was ended, in which case the command may have started.

    Raises:
        Refused: ssh cannot be started, or the output cannot be written.
    """
    is_interactive = _is_interactive()
    line = remote_command(command, job_users, may_prompt=is_interactive)
    previous = {number: signal.getsignal(number) for number in TERMINATING_SIGNALS}
    try:
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # ssh inherits this; see `SshProcess`
        ssh = SshProcess(destination, line, is_interactive=is_interactive)
        for number, handler in previous.items():
            if handler != signal.SIG_IGN:
                signal.signal(number, ssh.handle_signal)
        return ssh.wait()
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)


def _is_interactive() -> bool:
    """Return whether this process reads and writes a terminal, and is in its foreground."""
    try:
        return os.isatty(1) and os.tcgetpgrp(0) == os.getpgrp()
    except OSError:
        return False


class SshProcess:
    """A running `ssh -tt`.

    If it is interactive, it takes over the local terminal, and passes on Ctrl-C and sudo's password itself.

    In a pipeline or a script, inherited streams would go wrong. Each line would end with a carriage return,
    and ssh would consume the script's input. Ctrl-C would close the connection, so the run would fail with
    a hangup and raise an alert. So there ssh gets pipes, and this class copies the output and types Ctrl-C.
    """

    def __init__(self, destination: str, line: str, *, is_interactive: bool) -> None:
        stream = None if is_interactive else subprocess.PIPE
        command = ["ssh", *SSH_OPTIONS, "--", destination, line]
        self._has_output = False
        try:
            self._process = subprocess.Popen(command, bufsize=0, stdin=stream, stdout=stream)  # noqa: S603
        except FileNotFoundError:
            raise Refused(
                "ssh is not installed: install the OpenSSH client, or run this command on the leader"
            ) from None
        except OSError as error:
            raise Refused(f"ssh cannot be started: {error.strerror}") from None

    def handle_signal(self, number: int, _frame: object) -> None:
        """Pass on Ctrl-C. For any other signal, close the connection, which sends the job SIGHUP."""
        # Before the first output, the remote terminal may have no process yet, and would drop the key.
        if number == signal.SIGINT and self._has_output and self._process.stdin:
            with contextlib.suppress(OSError, ValueError):  # ssh has just ended
                self._process.stdin.write(CTRL_C)
        else:
            self._process.terminate()

    def wait(self) -> int:
        """Copy any piped output until ssh ends, and return the exit code.

        Raises:
            Refused: the output cannot be written.
        """
        write_error = None
        with self._process as process:
            while process.stdout and (data := process.stdout.read(READ_BYTES)):
                self._has_output = True
                try:
                    # The job's own carriage returns arrive escaped, so these are the remote terminal's.
                    _write_output(data.replace(b"\r", b""))
                except BrokenPipeError:
                    pass  # Ctrl-C also ends `tee`, and the job must be able to finish its cleanup
                except OSError as error:
                    write_error = error.strerror
        if write_error and process.returncode == 0:
            raise Refused(f"the line ran, but its output cannot be written: {write_error}")
        return process.returncode if process.returncode >= 0 else SSH_FAILED


def _write_output(data: bytes) -> None:
    """Write to standard output without a buffer, which would repeat a write error at exit."""
    while data:
        data = data[os.write(1, data) :]
