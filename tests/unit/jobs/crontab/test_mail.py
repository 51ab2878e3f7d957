"""The mail of a late run, as each cron would send it."""

import io
import socket
from dataclasses import replace

import pytest

from leader.errors import Refused
from leader.guards.crontab_shell import current_user
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN, QUOTED_PRINTABLE
from leader.jobs.crontab.execution.job_context import job_context
from leader.jobs.crontab.execution.mail import MAX_READ_BYTES, CronMail, cron_mail
from leader.jobs.crontab.job_lines import read_job_lines
from leader.model.job_status import JobStatus
from tests.support.inventories import CrontabTree

USER = current_user()


@pytest.fixture
def tree(tmp_path, monkeypatch):
    """Provide a machine with a sendmail that saves its input."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    tree = CrontabTree(tmp_path)
    tree.sendmail = tree.write(f"#!/bin/sh\ncat > {tmp_path}/mail\n", "/usr/sbin/sendmail", 0o755)
    return tree


def prepare(tree, cron, *settings):
    """Return the mail of a line with these variables, and its context."""
    tree.write("\n".join((*settings, f"@daily {USER} leader once report -- true\n")))
    (local,) = read_job_lines("/etc/cron.d/jobs", JobStatus("report"))
    local = replace(local, cron=cron)
    context = job_context(local)
    if cron is BUSYBOX:
        context = replace(context, environment={"PATH": str(tree.sendmail.parent)})
    return cron_mail(local, context, "report"), context


@pytest.mark.parametrize(
    ("cron", "settings", "sender", "recipient"),
    [
        (DEBIAN, [], "root (Cron Daemon)", USER),
        (DEBIAN, ["MAILTO=ops", "MAILFROM=cron@example.com"], "cron@example.com", "ops"),
        (CRONIE, ["MAILFROM=-oQ/tmp"], f'"(Cron Daemon)" <{USER}>', USER),
        (
            CRONIE,
            ["MAILTO=${USER}-ops$UNSET", "MAILFROM=$USER@host"],
            '"(Cron Daemon)" <root@host>',
            "root-ops",
        ),
    ],
)
def test_addresses_come_from_the_crontab_or_the_user(tree, cron, settings, sender, recipient):
    """Only cronie expands variables, and takes them from its daemon."""
    mail, _ = prepare(tree, cron, *settings)
    assert (mail.command[0], mail.header[:2]) == (str(tree.sendmail), (f"From: {sender}", f"To: {recipient}"))
    assert f"Subject: Cron <{USER}@{socket.gethostname().partition('.')[0]}> report" in mail.header


@pytest.mark.parametrize("cron", [DEBIAN, CRONIE])
@pytest.mark.parametrize("recipient", ['""', "-oQ/tmp"])
def test_output_is_discarded_for_an_empty_or_unsafe_recipient(tree, cron, recipient):
    """The mailer could take it for an option."""
    assert prepare(tree, cron, f"MAILTO={recipient}")[0] == CronMail()


@pytest.mark.parametrize("cron", [DEBIAN, CRONIE, BUSYBOX])
def test_nothing_is_mailed_without_a_mailer(tree, cron):
    """The output then joins the launcher's."""
    tree.sendmail.chmod(0o644)
    assert prepare(tree, cron, "MAILTO=ops")[0] is None


def test_busybox_mails_only_to_an_explicit_recipient(tree):
    """It looks for the mailer in PATH."""
    assert prepare(tree, BUSYBOX)[0] is None
    expected = CronMail((str(tree.sendmail), "-ti"), ("To: ops", "Subject: cron: report"))
    assert prepare(tree, BUSYBOX, "MAILTO=ops")[0] == expected


@pytest.mark.parametrize(
    ("default", "declared", "body"),
    [(QUOTED_PRINTABLE, "", "caf=C3=A9\nend=\n"), (QUOTED_PRINTABLE, QUOTED_PRINTABLE, ""), ("8bit", "", "")],
)
def test_output_is_encoded_unless_the_crontab_declares_an_encoding(tree, default, declared, body):
    """The job must then apply it. A last line without its break gets a soft one."""
    settings = [f"CONTENT_TRANSFER_ENCODING={declared}"] * bool(declared)
    mail, context = prepare(tree, replace(DEBIAN, mail_encoding=default), *settings)
    mail.send(io.BytesIO("café\nend".encode()), context)
    header, _, sent = (tree.root / "mail").read_text().partition("\n\n")
    assert f"Content-Transfer-Encoding: {default}" in header.splitlines()
    assert sent == (body or "café\nend")


@pytest.mark.parametrize(
    ("script", "cause"), [("#!/bin/sh\nexit 69", "exited with 69"), ("", "format error")]
)
def test_mailer_that_fails_or_cannot_start_is_reported(tree, script, cause):
    """It reads none of the output, which exceeds a pipe's capacity."""
    tree.sendmail.write_text(script)
    mail, context = prepare(tree, DEBIAN)
    with pytest.raises(Refused, match=f"its output cannot be mailed: .*{cause}"):
        mail.send(io.BytesIO(bytes(4 * MAX_READ_BYTES)), context)


def test_custom_mailer_of_cronie_needs_no_sendmail(tree):
    """Its `-m` option names the whole command."""
    tree.sendmail.unlink()
    tree.write('CRONDARGS="-m /bin/relay"\n', "/etc/sysconfig/crond")
    assert prepare(tree, CRONIE)[0].command == ("/bin/relay",)


@pytest.mark.parametrize("cron", [DEBIAN, CRONIE])
def test_header_has_the_encoding_that_the_crontab_declares(tree, cron):
    """The job applies it, and the reader must undo it."""
    mail, _ = prepare(tree, cron, "CONTENT_TRANSFER_ENCODING=base64")
    assert "Content-Transfer-Encoding: base64" in mail.header


def test_carriage_return_is_encoded(tree):
    """A mail server would otherwise take it for a part of the line break."""
    mail, context = prepare(tree, replace(DEBIAN, mail_encoding=QUOTED_PRINTABLE))
    mail.send(io.BytesIO(b"10%\r20%\r\n"), context)
    assert (tree.root / "mail").read_bytes().endswith(b"\n\n10%=0D20%=0D\n")
