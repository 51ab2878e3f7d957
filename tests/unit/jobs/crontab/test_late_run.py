"""The checks before a late or manual run, its umask and its mail, with real PAM and a real shell."""

import os
import pwd
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from signal import SIGCHLD, SIGTERM
from types import SimpleNamespace

import psutil
import pytest

from leader.errors import Refused
from leader.guards.crontab_shell import current_user
from leader.jobs.crontab import host
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN, CronDialect
from leader.jobs.crontab.execution import late_run, pam
from leader.jobs.crontab.execution.job_context import job_context
from leader.jobs.crontab.execution.mail import cron_mail
from leader.jobs.crontab.execution.pam import check_account, session_umask
from leader.jobs.crontab.job_lines import LocalJobCrontabLine, read_job_lines
from leader.model.job_status import JobStatus
from tests.support.inventories import CrontabTree
from tests.support.scheduler import scheduler_crontab
from tests.unit.jobs.crontab.cron_files import install
from tests.unit.jobs.crontab.crontab_tree import JOBS, SPOOL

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


@pytest.mark.stage("process")  # starts many processes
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


@pytest.mark.stage("process")  # starts many processes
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


@pytest.mark.parametrize(
    ("name", "arguments", "uid", "expected"),
    [
        ("cron", ["/usr/sbin/cron", "-f"], 0, True),
        ("crond", [], 1000, True),
        ("busybox", ["busybox", "crond", "-f"], 0, True),
        ("busybox", ["busybox", "sh", "crond"], 0, False),
        ("bash", ["cron"], 0, False),
        ("cron", [], 1001, False),
    ],
)
def test_process_is_from_cron_only_below_a_daemon_of_root_or_its_user(
    monkeypatch, name, arguments, uid, expected
):
    """Any other user can give a process that name. This one runs as user 1000."""
    daemon = SimpleNamespace(
        name=lambda: name, cmdline=lambda: arguments, uids=lambda: SimpleNamespace(real=uid)
    )
    processes = {os.getpgrp(): SimpleNamespace(ppid=lambda: -1), -1: daemon}
    monkeypatch.setattr(psutil, "Process", processes.get)
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert late_run.is_started_by_cron() == expected


def test_process_whose_group_leader_has_exited_is_not_from_cron(monkeypatch):
    """Its variables are then of unknown origin. No process has this ID."""
    monkeypatch.setattr(os, "getpgrp", lambda: 2**30)
    assert not late_run.is_started_by_cron()


@pytest.fixture
def run_late(tree, monkeypatch):
    """Provide a function that runs a line in this process. It prints its option, and then `error`."""
    install_mailer(tree, f"cat > {tree.root}/mail")

    def run_late(local, code=0, *, is_silent=False):
        def run_line(_local, option, _context):
            if not is_silent:
                os.write(1, f"{option}\n".encode())
                os.write(2, b"error\n")
            return code

        monkeypatch.setattr(late_run, "run_line", run_line)
        assert late_run.run_late_line(local, 60_000, inherits_from_cron=False) == code
        mail = tree.root / "mail"
        return mail.read_text().partition("\n\n")[2] if mail.exists() else None

    return run_late


def test_both_streams_are_mailed_and_then_restored(tree, run_late, capfd):
    """The launcher's own messages must not go into a job's mail."""
    line, descriptors = read_line(tree, DEBIAN), psutil.Process().num_fds()
    assert run_late(line) == "--late=60000\nerror\n"
    os.write(1, b"next")
    assert (capfd.readouterr(), psutil.Process().num_fds() <= descriptors) == (("next", ""), True)


def test_no_mail_is_sent_without_output_or_recipient(tree, run_late, capfd):
    """With an empty MAILTO, cron discards the output."""
    assert run_late(read_line(tree, DEBIAN), 3, is_silent=True) is None
    assert run_late(read_line(tree, DEBIAN, 'MAILTO=""\n'), 3) is None
    assert capfd.readouterr() == ("", "")


@pytest.mark.parametrize(("code", "is_mailed"), [(0, False), (3, True)])
def test_line_with_option_n_is_mailed_only_after_a_failure(tree, run_late, monkeypatch, code, is_mailed):
    """The option is cronie's, which needs a home directory. The user `nobody` has none."""
    tree.write(f"HOME=/\n0 0 * * * {USER} -n leader once report -- true\n")
    monkeypatch.setattr(host, "detect_cron", lambda: CRONIE)
    (line,) = read_job_lines(JOBS, JobStatus("report"))
    assert bool(run_late(line, code)) == is_mailed


def test_output_goes_to_a_terminal_instead_of_the_mail(tree, run_late, monkeypatch, capfd):
    """An operator has started the launcher by hand."""
    monkeypatch.setattr(os, "isatty", lambda _descriptor: True)
    assert (run_late(read_line(tree, DEBIAN)), capfd.readouterr().out) == (None, "--late=60000\n")


def test_run_is_refused_if_its_output_cannot_be_stored(tree, run_late, monkeypatch):
    """The temporary directory is missing."""
    line = read_line(tree, DEBIAN)
    with monkeypatch.context() as patch:
        patch.setattr(tempfile, "tempdir", str(tree.root / "missing"))
        with pytest.raises(Refused, match="its output cannot be stored for the mail"):
            run_late(line)


@pytest.mark.parametrize(
    ("uid", "cron", "users"), [(0, DEBIAN, [USER]), (0, BUSYBOX, []), (1000, DEBIAN, [])]
)
def test_account_is_checked_only_by_root_and_only_if_cron_uses_pam(
    tree, run_late, monkeypatch, uid, cron, users
):
    """For any other caller, cron has just checked it."""
    line, checked = read_line(tree, cron), []
    monkeypatch.setattr(late_run, "check_account", lambda _root, _cron, user: checked.append(user))
    monkeypatch.setattr(os, "geteuid", lambda: uid)
    run_late(line, is_silent=True)
    assert checked == users


def test_account_check_without_the_library_refuses_only_if_cron_uses_pam(tmp_path, monkeypatch):
    """A cron without a PAM file was built without PAM."""
    monkeypatch.setattr(pam, "LIBRARY", "libmissing.so")
    check_account(tmp_path, DEBIAN, "app")
    install(tmp_path, {"etc/pam.d/cron": ""})
    with pytest.raises(Refused, match=r"PAM cannot check the account of app: libmissing\.so is missing"):
        check_account(tmp_path, DEBIAN, "app")


def test_late_run_of_a_scheduler_is_logged_with_its_jobs_name(tree, capfd):
    """Its input arrives, and nothing is mailed."""
    tree.write(f"SHELL=/bin/sh\n0 0 * * * {USER} cat; (exit 3); {NEVER_CALLED}%hello\n")
    (line,) = read_job_lines(JOBS, JobStatus("report"))
    line = replace(line, scheduler=scheduler_crontab(""))
    assert late_run.run_late_line(line, 60_000, inherits_from_cron=False) == 3
    assert capfd.readouterr().out == "report | hello\n"


@pytest.mark.parametrize(
    ("number", "is_running", "has_waiting_message", "expected"),
    [
        pytest.param(SIGTERM, True, False, ["poll", SIGTERM, "poll"], id="running job"),
        pytest.param(SIGCHLD, True, False, ["poll", "poll"], id="exit of a child"),
        pytest.param(SIGTERM, False, True, ["poll", "poll"], id="result not logged yet"),
        pytest.param(SIGTERM, False, False, ["poll"], id="only a daemon is left"),
    ],
)
def test_signal_goes_to_a_logged_run_or_ends_the_wait_for_its_daemon(
    tree, monkeypatch, number, is_running, has_waiting_message, expected
):
    """The signal arrives at the first poll, and the output is closed at the second."""
    events, output = [], SimpleNamespace(has_waiting_message=has_waiting_message)
    call = SimpleNamespace(is_running=is_running, output=output, process=SimpleNamespace(returncode=0))
    call.send_input, call.send_signal = str, events.append

    def poll(_timeout_ms):
        events.append("poll")
        if len(events) == 1:
            return bytes([number])
        monitor.calls.clear()
        return b""

    monitor = SimpleNamespace(calls=[], poll=poll)
    monkeypatch.setattr(late_run, "CallMonitor", lambda *_: monitor)
    monkeypatch.setattr(late_run, "LoggedCall", lambda *_: call)
    monkeypatch.setattr(late_run.LateRunLog, "finish", lambda _log: events.append("finish"))
    line = replace(read_line(tree, DEBIAN, "SHELL=/bin/sh\n"), scheduler=scheduler_crontab(""))
    late_run.run_late_line(line, 60_000, inherits_from_cron=False)
    assert events == [*expected, "finish"]
