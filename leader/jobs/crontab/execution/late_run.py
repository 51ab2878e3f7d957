"""Run a crontab line late: with cron's checks before it, and cron's mail after it.

The line is a child of the launcher instead of cron, so it differs from a run on schedule:

- It has the launcher's limits, login UID and SELinux context, and nothing from `pam_env` or `pam_group`.
  Under cronie, a launcher in /etc/cron.d has no PAM session at all.
- Its umask is the stricter of the launcher's and the user's.
- Variables that jobs inherit from cron come from the launcher: all under BusyBox, and the locale and MAILFROM
  under cronie.
- Its mail is sent when its shell ends, as UTF-8 unless CONTENT_TYPE is set. Output that cron would only log
  joins the launcher's.

Under `leader cron`, none of this applies: the line is started and logged like a scheduled one.
"""

import contextlib
import os
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import IO

import psutil

from leader.errors import Refused, describe_error, shell_exit_code
from leader.guards.signal_pipe import MAX_POLL_MS, TERMINATING_SIGNALS, SignalPipe
from leader.jobs.crontab.container.container_log import LateRunLog
from leader.jobs.crontab.container.log_formats import LOG_FORMATS, LOG_STYLE_VARIABLE
from leader.jobs.crontab.container.logged_calls import CallMonitor, LoggedCall
from leader.jobs.crontab.container.scheduler_context import scheduler_job_context
from leader.jobs.crontab.container.scheduler_file import SchedulerCrontab
from leader.jobs.crontab.daemon import CRON_NAMES
from leader.jobs.crontab.execution.job_context import JobContext, job_context, uses_pam
from leader.jobs.crontab.execution.mail import CronMail, cron_mail
from leader.jobs.crontab.execution.manual_run import run_line, shell_arguments, split_command
from leader.jobs.crontab.execution.pam import check_account
from leader.jobs.crontab.job_lines import LocalJobCrontabLine, cron_root


def is_started_by_cron() -> bool:
    """Return whether this process belongs to a crontab line. Cron gives each line a process group."""
    with contextlib.suppress(psutil.Error, OSError, ValueError):
        daemon = psutil.Process(psutil.Process(os.getpgrp()).ppid())
        names = {daemon.name()} if daemon.name() != "busybox" else set(daemon.cmdline()[:2])
        return not CRON_NAMES.isdisjoint(names) and daemon.uids().real in (0, os.geteuid())
    return False


def run_late_line(local: LocalJobCrontabLine, tick_ms: int, *, inherits_from_cron: bool) -> int:
    """Run a line for its scheduled time `tick_ms`, and return its exit code.

    Raises:
        Refused: cron would not run the line, it cannot be started, or its output was lost.
    """
    option = f"--late={tick_ms}"
    if local.scheduler:
        return _run_and_log(local, option, tick_ms, local.scheduler)
    context = job_context(local, is_started_by_cron=inherits_from_cron)
    # For any other caller, cron has just checked the account.
    if os.geteuid() == 0 and uses_pam(local, context.account):
        check_account(cron_root(), local.cron, context.account.pw_name)
    mail = None if os.isatty(1) else cron_mail(local, context, split_command(local, "")[0])
    if mail is None:
        return run_line(local, option, context)
    try:
        return _run_and_mail(local, option, context, mail)
    except OSError as error:
        raise Refused(f"its output cannot be stored for the mail: {describe_error(error)}") from None


def _run_and_log(local: LocalJobCrontabLine, option: str, tick_ms: int, scheduler: SchedulerCrontab) -> int:
    context = scheduler_job_context(scheduler, local.line.entry.settings)
    log = LateRunLog(LOG_FORMATS.get(os.environ.get(LOG_STYLE_VARIABLE, ""), LOG_FORMATS["text"]))
    arguments, stdin = shell_arguments(local, option)
    with SignalPipe({*TERMINATING_SIGNALS, signal.SIGCHLD}) as signals:
        monitor = CallMonitor(log, signals)
        call = LoggedCall(log, local.guard.job, tick_ms, context, [context.environment["SHELL"], *arguments])
        monitor.calls.append(call)
        call.send_input(stdin)
        while monitor.calls:
            for number in set(monitor.poll(MAX_POLL_MS)) - {signal.SIGCHLD}:
                if call.is_running:
                    call.send_signal(number)
                elif not call.output.has_waiting_message:
                    monitor.calls.clear()  # only a daemon of the job still has the pipe
    log.finish()
    return shell_exit_code(call.process.returncode)


def _run_and_mail(local: LocalJobCrontabLine, option: str, context: JobContext, mail: CronMail) -> int:
    with tempfile.TemporaryFile() if mail.command else Path(os.devnull).open("wb") as output:
        with _redirected_output(output):
            code = run_line(local, option, context)
        is_wanted = code != 0 or not local.line.entry.mails_only_failures
        if is_wanted and os.fstat(output.fileno()).st_size:
            # A background process may still write, and would move the offset of a shared descriptor.
            with Path(f"/proc/self/fd/{output.fileno()}").open("rb") as body:
                mail.send(body, context)
    return code


@contextlib.contextmanager
def _redirected_output(file: IO[bytes]) -> Iterator[None]:
    """Send this process's stdout and stderr to a file."""
    originals = {stream: os.dup(stream) for stream in (1, 2)}
    try:
        for stream in originals:
            os.dup2(file.fileno(), stream)
        yield
    finally:
        for stream, original in originals.items():
            os.dup2(original, stream)
            os.close(original)
