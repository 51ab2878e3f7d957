"""Mail a line's output as cron would.

Sources: the messages and the mailer's arguments of Debian's cron, cronie and BusyBox.
"""

import binascii
import contextlib
import os
import re
import shutil
import socket
import subprocess
from collections.abc import Mapping
from typing import IO

from leader.base.immutable import immutable
from leader.errors import Refused, describe_error
from leader.jobs.crontab.dialects import CRONIE, QUOTED_PRINTABLE
from leader.jobs.crontab.execution.job_context import JobContext
from leader.jobs.crontab.job_lines import LocalJobCrontabLine, cron_root
from leader.jobs.crontab.service import read_cron_service
from leader.jobs.crontab.syntax import encode

SENDMAIL = "usr/sbin/sendmail"
MAX_READ_BYTES = 65_536
DEBIAN_ADDRESS = re.compile(r"[A-Za-z0-9][A-Za-z0-9@!:%.,_+=/-]*")
CRONIE_ADDRESS = re.compile(r"[A-Za-z0-9][A-Za-z0-9@!:%.,_+-]*")
"""The addresses that each cron accepts. Neither can be mistaken for an option of the mailer."""
VARIABLE = re.compile(r"\$\{(\w+)\}|\$(\w+)")


@immutable
class CronMail:
    """The mailer's command and the header of a line's mail. Without a command, the output is discarded."""

    command: tuple[str, ...] = ()
    header: tuple[str, ...] = ()
    is_quoted_printable: bool = False

    def send(self, body: IO[bytes], context: JobContext) -> None:
        """Pass the mail to a mailer that runs as the line's user.

        Raises:
            Refused: the mailer cannot be started, or fails.
        """
        try:
            mailer = context.start(self.command, subprocess.DEVNULL)
        except (OSError, ValueError) as error:
            raise Refused(f"its output cannot be mailed: {describe_error(error)}") from None
        # The exit code reports a mailer that stops reading.
        with contextlib.suppress(BrokenPipeError), mailer:
            if mailer.stdin:
                mailer.stdin.write(encode("\n".join((*self.header, "", ""))))
                while line := body.readline(MAX_READ_BYTES):
                    mailer.stdin.write(_quoted_printable(line) if self.is_quoted_printable else line)
        if mailer.wait():
            raise Refused(f"its output cannot be mailed: {self.command[0]} exited with {mailer.returncode}")


def cron_mail(local: LocalJobCrontabLine, context: JobContext, command: str) -> CronMail | None:
    """Return the mail for a line's output, or None if cron would log the output or has no mailer.

    `command` is the line's command, for the subject.
    """
    if not local.cron.supports_variables:
        return _busybox_mail(local, context, command)
    if local.cron.name == CRONIE.name:
        return _cronie_mail(local, context, command)
    return _debian_mail(local, context, command)


def _busybox_mail(local: LocalJobCrontabLine, context: JobContext, command: str) -> CronMail | None:
    recipient = local.line.entry.settings.get("MAILTO")
    sendmail = shutil.which("sendmail", path=context.environment["PATH"])
    if not recipient or not sendmail:
        return None
    return CronMail((sendmail, "-ti"), (f"To: {recipient}", f"Subject: cron: {command}"))


def _cronie_mail(local: LocalJobCrontabLine, context: JobContext, command: str) -> CronMail | None:
    user, environment = context.account.pw_name, context.environment
    service = read_cron_service(cron_root())
    daemon_variables = {"USER": "root", **service.environment}  # systemd adds USER
    recipient = _expand(environment.get("MAILTO", user), daemon_variables)
    sender = _expand(environment.get("MAILFROM", ""), daemon_variables)
    if not CRONIE_ADDRESS.fullmatch(sender):
        sender = user
    options = service.options
    custom = options.get("-m", "").split()
    sendmail = _find_sendmail()
    if "-s" in options or custom == ["off"] or not (custom or sendmail):
        return None
    if not CRONIE_ADDRESS.fullmatch(recipient):
        return CronMail()
    default = sendmail, "-FCronDaemon", "-i", "-odi", "-oem", "-oi", "-t", "-f", sender
    encoding = environment.get("CONTENT_TRANSFER_ENCODING", local.cron.mail_encoding)
    header = (
        f'From: "(Cron Daemon)" <{sender}>',
        f"To: {recipient}",
        "Auto-Submitted: auto-generated",
        "Precedence: bulk",
        *_common_fields(user, command, environment, encoding),
    )
    return CronMail(tuple(custom) or default, header)


def _debian_mail(local: LocalJobCrontabLine, context: JobContext, command: str) -> CronMail | None:
    # PAM's variables neither affect the mail nor appear in it.
    names = (*local.line.entry.settings, "SHELL", "HOME", "PATH", "LOGNAME")
    variables = {name: context.environment[name] for name in names}
    user, sendmail = context.account.pw_name, _find_sendmail()
    recipient, sender = variables.get("MAILTO", user), variables.get("MAILFROM") or "root (Cron Daemon)"
    if not sendmail:
        return None
    if not DEBIAN_ADDRESS.fullmatch(recipient):
        return CronMail()
    # If the crontab declares an encoding, the job must apply it.
    declared = variables.get("CONTENT_TRANSFER_ENCODING")
    encoding = declared or local.cron.mail_encoding
    return CronMail(
        (sendmail, "-FCronDaemon", "-i", "-B8BITMIME", "-oem", recipient),
        (f"From: {sender}", f"To: {recipient}", *_common_fields(user, command, variables, encoding)),
        is_quoted_printable=encoding == QUOTED_PRINTABLE and not declared,
    )


def _common_fields(user: str, command: str, variables: Mapping[str, str], encoding: str) -> tuple[str, ...]:
    host = socket.gethostname().partition(".")[0]
    return (
        f"Subject: Cron <{user}@{host}> {command}",
        "MIME-Version: 1.0",
        f"Content-Type: {variables.get('CONTENT_TYPE', 'text/plain; charset=UTF-8')}",
        f"Content-Transfer-Encoding: {encoding}",
        *(f"X-Cron-Env: <{name}={value}>" for name, value in variables.items()),
    )


def _quoted_printable(line: bytes) -> bytes:
    """Encode a line, or a part of one. Only its newline stays a line break."""
    line_break = b"\n" if line.endswith(b"\n") else b"=\n"
    return binascii.b2a_qp(line.removesuffix(b"\n"), istext=False) + line_break


def _expand(text: str, variables: Mapping[str, str]) -> str:
    return VARIABLE.sub(lambda match: variables.get(match[1] or match[2], ""), text)


def _find_sendmail() -> str:
    path = cron_root() / SENDMAIL
    return str(path) if os.access(path, os.X_OK) else ""
