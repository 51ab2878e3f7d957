"""The checks before a late or manual run, its umask and its mail, with real PAM and a real shell."""

import os
import pwd
import subprocess
import sys
from pathlib import Path

import pytest

from leader.errors import Refused
from leader.guards.crontab_shell import current_user
from leader.jobs.crontab import host
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN, CronDialect
from leader.jobs.crontab.execution.job_context import job_context
from leader.jobs.crontab.execution.mail import cron_mail
from leader.jobs.crontab.execution.pam import check_account, session_umask
from leader.jobs.crontab.job_lines import LocalJobCrontabLine, read_job_lines
from leader.model.job_status import JobStatus
from tests.support.inventories import CrontabTree
from tests.unit.jobs.crontab.test_installed_cron import install
from tests.unit.jobs.crontab.test_scanner import JOBS, SPOOL

USER = current_user()
RUN_LINE = """
import sys
from leader.jobs.crontab import dialects, host, job_lines
from leader.jobs.crontab.execution import late_run, manual_run
from leader.errors import Refused
from leader.model.job_status import JobStatus

cron, file, kind = sys.argv[1:]
host.detect_cron = lambda: getattr(dialects, cron)
(line,) = job_lines.read_job_lines(file, JobStatus("report"))
try:
    if kind == "manual":
        sys.exit(manual_run.run_line(line))
    sys.exit(late_run.run_late_line(line, 0, inherits_from_cron=False))
except Refused as error:
    sys.exit(str(error))
"""
"""Runs in its own process, since it forks and redirects the output."""
NEVER_CALLED = "exit; leader once report -- true"
"""Makes a line that of the job `report`, without needing an agent."""


@pytest.fixture
def tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> CrontabTree:
    """Provide an empty root directory for the crontabs, PAM and the mailer."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    return CrontabTree(tmp_path)


def run(cron: str, kind: str = "late", file: str = JOBS) -> tuple[int, str]:
    """Run the job `report`, and return the exit code and the output."""
    command = [sys.executable, "-c", RUN_LINE, cron, file, kind]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    return done.returncode, done.stdout


def read_line(tree: CrontabTree, cron: CronDialect, settings: str = "") -> LocalJobCrontabLine:
    """Write a crontab of the current user, and return its line."""
    tree.write(f"{settings}0 0 * * * leader once report -- true\n", f"{SPOOL}/{USER}")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(host, "detect_cron", lambda: cron)
        (line,) = read_job_lines(f"{SPOOL}/{USER}", JobStatus("report"))
    return line


def install_mailer(tree: CrontabTree, script: str) -> None:
    """Install a shell script as sendmail."""
    install(tree.root, {"usr/sbin/sendmail": f"#!/bin/sh\n{script}\n"})
    (tree.root / "usr/sbin/sendmail").chmod(0o755)


def test_account_check_applies_access_rules_for_cron(tmp_path: Path) -> None:
    """The rule names cron as the origin of the login."""
    rules = f"account required pam_access.so accessfile={tmp_path}/access.conf\n"
    install(tmp_path, {"etc/pam.d/crond": rules, "access.conf": "-:nobody:cron\n"})
    check_account(tmp_path, CRONIE, "root")
    with pytest.raises(Refused, match="PAM denies cron jobs to nobody"):
        check_account(tmp_path, CRONIE, "nobody")


@pytest.mark.needs("root")
@pytest.mark.parametrize(
    ("cron", "file", "kind", "runs"),
    [
        ("DEBIAN", JOBS, "late", False),
        ("DEBIAN", JOBS, "manual", True),
        ("CRONIE", JOBS, "late", True),
        ("CRONIE", f"{SPOOL}/root", "late", False),
        ("BUSYBOX", f"{SPOOL}/root", "late", True),
    ],
)
def test_pam_refuses_a_late_run_only_where_cron_asks_it(
    tree: CrontabTree, cron: str, file: str, kind: str, *, runs: bool
) -> None:
    """PAM denies every account here, as it does root's after its password has aged."""
    install(tree.root, {"etc/pam.d/crond": "account required pam_deny.so\n"})
    tree.write(f"0 0 * * * {'root' if file == JOBS else ''} echo ran; {NEVER_CALLED}\n", file)
    code, output = run(cron, kind, file)
    assert (code == 0, output.startswith("ran" if runs else "PAM denies")) == (runs, True), output


@pytest.mark.parametrize("kind", ["late", "manual"])
def test_missing_home_refuses_the_run_only_under_cronie(tree: CrontabTree, kind: str) -> None:
    """The directory stands for a volume that is not mounted."""
    tree.write(f"HOME={tree.root}/data\n0 0 * * * {USER} echo ran; {NEVER_CALLED}\n")
    assert run("DEBIAN", kind) == (0, "ran\n")
    assert run("CRONIE", kind) == (
        1,
        f"{USER} cannot enter HOME={tree.root}/data, so cron would not run it\n",
    )


@pytest.mark.parametrize(
    ("files", "umask"),
    [
        ({}, "0022"),
        ({"etc/login.defs": "#UMASK 077\nUMASK\t002\n"}, "0022"),
        ({"etc/login.defs": "UMASK 027\n"}, "0027"),
        ({"etc/systemd/system/cron.service": "[Service]\nUMask=0077\n"}, "0077"),
        ({"etc/pam.d/cron": "session optional pam_umask.so umask=066\n"}, "0066"),
    ],
)
def test_manual_run_has_no_wider_umask_than_the_default(
    tree: CrontabTree, files: dict[str, str], umask: str
) -> None:
    """The default comes from login.defs, cron's unit or PAM."""
    install(tree.root, files)
    tree.write(f"0 0 * * * {USER} umask; {NEVER_CALLED}\n")
    assert run("DEBIAN", "manual") == (0, f"{umask}\n")


@pytest.mark.parametrize(
    ("session", "gecos", "umask"),
    [
        ("#session optional pam_umask.so", "", 0),
        ("session optional pam_umask.so", "", 0o027),
        ("session optional pam_umask.so umask=0077", "", 0o077),
        ("session optional pam_umask.so umask=0077", "Backups,,,,umask=066", 0o066),
    ],
)
def test_session_umask_follows_pam_umask(tmp_path: Path, session: str, gecos: str, umask: int) -> None:
    """The module is in an included file, and the files include each other."""
    files = {"etc/pam.d/cron": "session include common\n", "etc/pam.d/common": f"@include cron\n{session}\n"}
    install(tmp_path, {**files, "etc/login.defs": "UMASK 027\n"})
    account = pwd.struct_passwd(("app", "x", 1000, 1000, gecos, "/", "/bin/sh"))
    assert session_umask(tmp_path, DEBIAN, account) == umask


@pytest.mark.parametrize(
    ("cron", "expected"), [(DEBIAN, set()), (CRONIE, {"LANG"}), (BUSYBOX, {"LANG", "DATABASE_URL"})]
)
def test_variables_are_inherited_only_if_cron_started_the_launcher(
    tree: CrontabTree, monkeypatch: pytest.MonkeyPatch, cron: CronDialect, expected: set[str]
) -> None:
    """An operator's shell must not reach the job."""
    names = {"LANG", "DATABASE_URL", "OLDPWD"}
    for name in names:
        monkeypatch.setenv(name, "C")
    line = read_line(tree, cron)
    assert names & job_context(line, is_started_by_cron=True).environment.keys() == expected
    assert not names & job_context(line).environment.keys()


@pytest.mark.parametrize(
    ("options", "command"),
    [
        ("-s", None),
        ("-ns", None),
        ("-m off", None),
        ("-m /bin/relay -moff", None),
        ("-m '/bin/relay -t'", ("/bin/relay", "-t")),
        ("-n -m/usr/sbin/mailer", ("/usr/sbin/mailer",)),
        ("-nPm /bin/relay", ("/bin/relay",)),
        ("-xsch -m/bin/relay", ("/bin/relay",)),
        ("-Z --unknown -m/bin/relay", ("/bin/relay",)),
    ],
)
def test_mail_follows_the_options_of_cronie(
    tree: CrontabTree, options: str, command: tuple[str, ...] | None
) -> None:
    """Without a mail, the output joins the launcher's own, which cronie logs or drops likewise."""
    install_mailer(tree, "")
    install(
        tree.root, {"etc/systemd/system/crond.service": f"[Service]\nExecStart=/usr/sbin/crond {options}\n"}
    )
    line = read_line(tree, CRONIE)
    mail = cron_mail(line, job_context(line), "report")
    assert (mail and mail.command) == command


def test_mail_goes_to_sendmail_if_cronies_options_are_invalid(tree: CrontabTree) -> None:
    """A unit with which cronie cannot start must not stop a late run."""
    install_mailer(tree, "")
    install(tree.root, {"etc/systemd/system/crond.service": "[Service]\nExecStart=/usr/sbin/crond -m\n"})
    line = read_line(tree, CRONIE)
    assert cron_mail(line, job_context(line), "report").command[0].endswith("/sendmail")


def test_failing_mailer_is_reported(tree: CrontabTree) -> None:
    """It reads none of the output, which exceeds a pipe's capacity."""
    install_mailer(tree, "exit 69")
    tree.write(f"0 0 * * * {USER} seq 100000; {NEVER_CALLED}\n")
    code, output = run("DEBIAN")
    assert (code, output.endswith("sendmail exited with 69\n")) == (1, True), output


def test_mail_is_sent_although_a_background_process_keeps_the_output_open(tree: CrontabTree) -> None:
    """The process ends only once the mailer has opened the named pipe."""
    os.mkfifo(tree.root / "mailed")
    install_mailer(tree, f"cat > {tree.root}/mail; : > {tree.root}/mailed")
    tree.write(f"0 0 * * * {USER} echo started; cat {tree.root}/mailed & {NEVER_CALLED}\n")
    assert run("DEBIAN") == (0, "")
    assert (tree.root / "mail").read_text().endswith("\n\nstarted\n")
