"""The user, groups, environment, umask and directory of a late or manual run."""

import os
import pwd
import subprocess
from dataclasses import replace

import pytest

from leader.errors import Refused
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN
from leader.jobs.crontab.execution import job_context as module
from leader.jobs.crontab.execution.job_context import JobContext, job_context, own_umask
from leader.jobs.crontab.job_lines import read_job_lines
from leader.model.job_status import JobStatus
from tests.support.inventories import CrontabTree

NOBODY = pwd.getpwnam("nobody")
PAM_UMASK = "session optional pam_umask.so umask=005\n"


@pytest.fixture
def tree(tmp_path, monkeypatch):
    """Provide the machine's cron files."""
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    return CrontabTree(tmp_path)


def line_of(tree, user="root", cron=DEBIAN, settings=""):
    """Install a job's line, and read it."""
    tree.write(f"{settings}@daily root leader once report -- true\n")
    (local,) = read_job_lines("/etc/cron.d/jobs", JobStatus("report"))
    return replace(local, guard=replace(local.guard, user=user), cron=cron)


def output_of(script, home="/", *, requires_home=True):
    """Run a script as nobody, and return the words that it prints."""
    context = JobContext(NOBODY, {"HOME": str(home), "PATH": os.defpath}, 0o027, requires_home)
    return context.start(["/bin/sh", "-c", script], subprocess.PIPE).communicate()[0].decode().split()


@pytest.mark.needs("root")
def test_run_has_only_its_users_ids_and_groups():
    """The launcher's further group, here that of the disks, must not reach the job."""
    groups = os.getgroups()
    os.setgroups([6])
    try:
        ids = output_of("id -u; id -g; id -G")
    finally:
        os.setgroups(groups)
    assert ids == [str(NOBODY.pw_uid), str(NOBODY.pw_gid), str(NOBODY.pw_gid)]


def test_run_has_its_own_session_umask_and_directory():
    """The sixth field of a process's `stat` is its session."""
    pid, session, *rest = output_of("cut -d' ' -f1,6 /proc/$$/stat; umask; pwd", "/usr")
    assert (session, rest) == (pid, ["0027", "/usr"])


def test_missing_home_stops_the_run_only_where_cron_requires_it(monkeypatch):
    """Another cron leaves the job in its own directory."""
    with pytest.raises(Refused, match="nobody cannot enter HOME=/missing"):
        output_of("pwd", "/missing")
    monkeypatch.setattr(module, "DAEMON_DIRECTORY", "/usr")
    assert output_of("pwd", "/missing", requires_home=False) == ["/usr"]


def test_line_of_an_unknown_user_is_refused(tree):
    """The account may have been deleted since the scan."""
    with pytest.raises(Refused, match=r"the user ghost of /etc/cron\.d/jobs:1 does not exist"):
        job_context(line_of(tree, "ghost"))


@pytest.mark.parametrize(
    ("cron", "is_started_by_cron", "caller_uid", "umask"),
    [
        (DEBIAN, False, 0, 0o127),
        (DEBIAN, False, 1000, 0o127),
        (CRONIE, False, 0, 0o122),
        (DEBIAN, True, 0, 0o015),
        (DEBIAN, True, 1000, 0o010),
    ],
)
def test_umask_is_the_strictest_that_cron_may_use(
    tree, monkeypatch, cron, is_started_by_cron, caller_uid, umask
):
    """Each source sets other bits: login.defs 100, the daemon 022, the caller 010, and PAM 005."""
    for name in ("cron", "crond"):
        tree.write(PAM_UMASK, f"/etc/pam.d/{name}")
    tree.write("UMASK 100\n", "/etc/login.defs")
    local = line_of(tree, cron=cron)
    monkeypatch.setattr(os, "geteuid", lambda: caller_uid)
    before = os.umask(0o010)
    try:
        assert job_context(local, is_started_by_cron=is_started_by_cron).umask == umask
        assert own_umask() == 0o010
    finally:
        os.umask(before)


@pytest.mark.parametrize(("is_started_by_cron", "inherited"), [(True, {"LANG"}), (False, set())])
def test_run_inherits_only_the_variables_of_crons_daemon(tree, monkeypatch, is_started_by_cron, inherited):
    """The others come from the caller's own line, or from an operator's shell."""
    caller = {"LANG": "C", "SHLVL": "1", "SECRET": "x"}
    monkeypatch.setattr(module, "original_environment", lambda: caller)
    context = job_context(line_of(tree, cron=CRONIE), is_started_by_cron=is_started_by_cron)
    assert context.environment.keys() & caller.keys() == inherited
    context = job_context(line_of(tree, cron=BUSYBOX), is_started_by_cron=is_started_by_cron)
    assert "SHLVL" not in context.environment


@pytest.mark.parametrize(
    ("cron", "names"),
    [(DEBIAN, {"LOGNAME", "A"}), (CRONIE, {"LOGNAME", "USER", "A"}), (BUSYBOX, {"LOGNAME", "USER"})],
)
def test_each_cron_passes_its_own_variables(tree, cron, names):
    """BusyBox ignores a crontab's variables."""
    environment = job_context(line_of(tree, "nobody", cron, "A=1\n")).environment
    assert environment.keys() == {"SHELL", "PATH", "HOME", *names}
    assert (environment["HOME"], environment["LOGNAME"]) == (NOBODY.pw_dir, "nobody")


def test_ordinary_user_starts_a_run_without_changing_its_ids(monkeypatch):
    """Only root may set the groups, even to the current ones."""
    monkeypatch.setattr(os, "geteuid", lambda: NOBODY.pw_uid)
    monkeypatch.setattr(subprocess, "Popen", lambda _command, **options: options)
    options = JobContext(NOBODY, {}, 0o022, requires_home=False).start(["true"])
    assert [options[name] for name in ("user", "group", "extra_groups")] == [None] * 3


@pytest.mark.parametrize(
    ("cron", "file", "user", "has_pam"),
    [
        (DEBIAN, "/etc/cron.d/jobs", "root", True),
        (CRONIE, "/etc/cron.d/jobs", "root", False),
        (CRONIE, "/etc/cron.d/jobs", "nobody", True),
        (CRONIE, "/var/spool/cron/root", "root", True),
        (BUSYBOX, "/etc/crontabs/root", "root", False),
    ],
)
def test_pam_sets_the_umask_and_variables_except_for_roots_system_lines_under_cronie(
    tree, cron, file, user, has_pam
):
    """BusyBox has no PAM at all."""
    for name in ("cron", "crond"):
        tree.write(PAM_UMASK, f"/etc/pam.d/{name}")
    tree.write("PROXY=on\n", "/etc/environment")
    local = line_of(tree, user, cron)
    context = job_context(replace(local, guard=replace(local.guard, file=file)))
    assert (context.umask, "PROXY" in context.environment) == (0o027 if has_pam else 0o022, has_pam)


@pytest.mark.parametrize(("roots_shell", "shell"), [("/bin/ash", "/bin/ash"), ("", "/bin/sh")])
def test_busybox_runs_every_line_with_roots_shell(tree, monkeypatch, roots_shell, shell):
    """The user's own shell is often nologin."""
    local, root = (
        line_of(tree, "nobody", BUSYBOX),
        pwd.struct_passwd(("root", "x", 0, 0, "", "/", roots_shell)),
    )
    monkeypatch.setattr(pwd, "getpwuid", {0: root}.get)
    assert job_context(local).environment["SHELL"] == shell
