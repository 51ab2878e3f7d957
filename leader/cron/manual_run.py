"""Run a crontab line now, as cron would, with its guards marked as manual or late.

The whole line runs, since a job may depend on its `cd`, wrappers and redirections. The mark is an option
rather than a variable, which `sudo` or `env -i` would drop, turning the call into a scheduled run.
"""

import codecs
import contextlib
import os
import pwd
import signal
import subprocess
from collections.abc import Iterator

from leader.cron.dialects import DEBIAN
from leader.cron.job_lines import LocalJobCrontabLine, cron_root
from leader.cron.parser import PERCENT
from leader.cron.scanner import spool_owner
from leader.cron.service import default_path, pam_environment
from leader.errors import Refused
from leader.job_history.status import escape_output
from leader.jobs.output_relay import JobOutputRelay
from leader.jobs.start import SHELL
from leader.jobs.supervisor import SIGNALLED, TERMINATING_SIGNALS

CRON_UMASK = 0o022


def run_line(local: LocalJobCrontabLine, option: str = "--manual") -> int:
    """Run a crontab line now, as cron would, and return its exit code.

    The command runs in a new session, connected only through pipes, so that another user's code cannot
    reach the caller's terminal. `option` marks its guards: `--manual`, `--force` or `--late=TIME`.

    Raises:
        Refused: the line's user does not exist, its shell cannot be started, or its output was lost.
    """
    try:
        account = pwd.getpwnam(local.guard.user)
    except KeyError:
        raise Refused(f"the user {local.guard.user} of {local.guard.location} does not exist") from None
    environment = cron_environment(local, account)
    command, stdin = split_command(local, option)
    shell, home = environment["SHELL"], environment["HOME"]
    options = [option, local.line.job.names[0]] if local.line.job else []
    decoder = codecs.getincrementaldecoder("utf-8")("backslashreplace")
    is_root = os.geteuid() == 0
    try:
        relay = JobOutputRelay(lambda data: escape_output(decoder.decode(data).encode()).encode())
        with relay:
            process = subprocess.Popen(  # noqa: S603 - the crontab's line
                [shell, *options, "-c", _encode(command)],
                stdin=subprocess.PIPE,
                env={_encode(name): _encode(value) for name, value in environment.items()},
                cwd="/",
                user=account.pw_uid if is_root else None,
                group=account.pw_gid if is_root else None,
                extra_groups=os.getgrouplist(account.pw_name, account.pw_gid) if is_root else None,
                umask=CRON_UMASK,
                start_new_session=True,
                preexec_fn=lambda: _enter_home(home),  # noqa: PLW1509 - `cwd` would use root's permissions
            )
            with _forward_signals(process.pid):
                process.communicate(_encode(stdin))
    except (OSError, ValueError) as error:
        raise Refused(f"the shell of {local.guard.location} cannot be started: {error}") from None
    relay.wait_drained()
    if relay.write_errno:
        raise Refused(f"the line ran, but its output cannot be written: {os.strerror(relay.write_errno)}")
    return process.returncode if process.returncode >= 0 else SIGNALLED - process.returncode


def split_command(local: LocalJobCrontabLine, option: str = "--manual") -> tuple[str, str]:
    """Split a crontab line into its command and its standard input, which is the text after `%`.

    `option` is added to each `leader once` in the command, to mark the run as manual or late.
    """
    entry, cron = local.line.entry, local.cron
    calls = [(script, call) for script, call in local.line.calls if call.name == "once"]
    edits = [script.text.insert_after(call.command.end, f" {option}") for script, call in calls]
    text = entry.line[: entry.end]
    for edit in sorted(edits, key=lambda edit: edit.start, reverse=True):
        text = text[: edit.start] + edit.text + text[edit.end :]
    text = text[entry.start :]
    if not cron.percent_ends_command:
        return text, ""
    command, _, stdin = _translate(text, {"%": "\n"}).partition("\n")
    if stdin and not stdin.endswith("\n"):
        stdin += "\n"
    escapes = {f"\\{char}": char for char in cron.escaped_characters}
    return _translate(command, escapes), _translate(stdin, {"\\%": "%"})


def cron_environment(local: LocalJobCrontabLine, account: pwd.struct_passwd) -> dict[str, str]:
    """Build the environment that cron would give a crontab line, inheriting nothing from this process."""
    cron, settings = local.cron, local.line.entry.settings
    defaults = {"SHELL": SHELL, "PATH": cron.path, "HOME": account.pw_dir}
    identity = dict.fromkeys(
        ("LOGNAME",) if cron.name == DEBIAN.name else ("LOGNAME", "USER"), account.pw_name
    )
    if not cron.supports_variables:
        return defaults | {"SHELL": settings.get("SHELL", account.pw_shell or SHELL)} | identity
    root = cron_root()
    defaults["PATH"] = default_path(root, cron)
    is_system_line = not spool_owner(local.guard.file)
    skips_pam = cron.skips_pam_for_root and is_system_line and account.pw_uid == 0
    inherited = {} if skips_pam else pam_environment(root, cron)
    return {**inherited, **defaults, **settings, **identity}


def _translate(text: str, replacements: dict[str, str]) -> str:
    return PERCENT.sub(lambda match: replacements.get(match[0], match[0]), text)


def _encode(text: str) -> bytes:
    """Encode crontab text back to its original bytes, regardless of the current locale."""
    return text.encode(errors="surrogateescape")


def _enter_home(home: str) -> None:
    with contextlib.suppress(OSError):  # Debian's cron also runs jobs of users without a home directory
        os.chdir(_encode(home))


@contextlib.contextmanager
def _forward_signals(group: int) -> Iterator[None]:
    def forward(number: int, _frame: object) -> None:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(group, number)

    numbers = [number for number in TERMINATING_SIGNALS if signal.getsignal(number) != signal.SIG_IGN]
    previous = {number: signal.signal(number, forward) for number in numbers}
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
