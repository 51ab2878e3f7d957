"""`leader job run` starts only the job that was typed, and refuses `--ssh` where it cannot work."""

import signal
from types import SimpleNamespace

import pytest

from leader.base.snapshot import LeadershipStatus
from leader.cli import job_argument, job_run
from leader.errors import Refused, UsageError
from leader.guards.crontab_shell import current_user
from leader.guards.line_name import job_name_for_line
from leader.jobs.crontab.execution.ssh_run import SshProcess
from leader.model.annotations import AnnotationReport
from leader.model.job_status import JobCrontabLineView, JobStatus, JobStatusReport
from tests.support.inventories import CrontabTree

AGENT = SimpleNamespace(socket_path="/run/leader/leader.sock")
USER = current_user()


@pytest.fixture
def run_report(tmp_path, monkeypatch):
    """Provide a function that runs `report` while the agent describes the line of `wipe` in some file."""
    tree, started = CrontabTree(tmp_path), []
    tree.write(f"0 4 * * * {USER} leader once report -- true\n0 0 1 7 * {USER} leader once wipe -- true\n")
    tree.write(f"0 4 * * * {USER} leader once report -- wipe\n", "/srv/jobs")
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(job_run, "run_line", lambda local, _option: started.append(local.guard.job) or 0)

    def run(described_job, file):
        line = JobCrontabLineView(file, 2, USER, "once", "0 0 1 7 *", "UTC", True, None, ("a",))
        report = JobStatusReport("a", 0, (JobStatus(described_job, lines=(line,)),))
        monkeypatch.setattr(job_run, "fetch_job_status", lambda *_: report)
        job_run.run_job(AGENT, "report", None, "", force=True)
        return started

    return run


def test_line_is_selected_by_the_typed_name(run_report):
    """The agent's line number and schedule are ignored."""
    assert run_report("report", "/etc/cron.d/jobs") == ["report"]


@pytest.mark.parametrize(("job", "file"), [("wipe", "/etc/cron.d/jobs"), ("report", "/srv/jobs")])
def test_response_with_another_job_or_file_is_refused(run_report, job, file):
    """The agent's account is less privileged than the administrator."""
    with pytest.raises(Refused):
        run_report(job, file)


@pytest.fixture
def run_short_name(tmp_path, monkeypatch):
    """Provide a function that runs a typed name, which the agent resolves to the line with some command."""
    tree, started = CrontabTree(tmp_path), []
    commands = "dump shop", "app sync", "app wipe", "report all"
    tree.write("SHELL=/usr/bin/leader-once\n" + "".join(f"0 4 * * * {USER} {each}\n" for each in commands))
    tree.write(f"0 4 * * * {USER} leader once report -- true\n", "/etc/cron.d/other")
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(job_run, "run_line", lambda local, _option: started.append(local.guard.number) or 0)
    monkeypatch.setattr(job_argument, "fetch_annotations", lambda *_: AnnotationReport())

    def run(typed, command):
        line = JobCrontabLineView("/etc/cron.d/jobs", 1, USER, "leader-once", "", "UTC", True, None, ("a",))
        job = JobStatus(job_name_for_line(USER, "default", command.encode()), lines=(line,))
        monkeypatch.setattr(job_run, "fetch_job_status", lambda *_: JobStatusReport("a", 0, (job,)))
        job_run.run_job(AGENT, typed, None, "", force=True)
        return started

    return run


APP_SYNC = job_name_for_line(USER, "default", b"app sync")[:8]


@pytest.mark.parametrize(
    ("typed", "command", "number"), [("dump", "dump shop", 2), (APP_SYNC, "app sync", 3)]
)
def test_short_name_runs_the_line_that_the_crontabs_confirm(run_short_name, typed, command, number):
    """The agent's line number is ignored."""
    assert run_short_name(typed, command) == [number]


@pytest.mark.parametrize(
    ("typed", "command"),
    [("dump", "app wipe"), ("app", "app wipe"), (APP_SYNC, "app wipe"), ("report", "report all")],
    ids=["other-program", "ambiguous", "other-line", "chosen-name"],
)
def test_agent_cannot_choose_the_line_of_a_short_name(run_short_name, typed, command):
    """The local crontabs contradict its response."""
    with pytest.raises(Refused):
        run_short_name(typed, command)


@pytest.fixture
def run_on_follower(tmp_path, monkeypatch):
    """Provide a function that runs `report` on a follower, whose PATH is the test's empty directory."""
    line = JobCrontabLineView("/etc/cron.d/jobs", 1, "app", "once", "@daily", "UTC", True, None, ("b",))
    report = JobStatusReport("a", 0, (JobStatus("report", lines=(line,)),))
    monkeypatch.setattr(job_run, "fetch_job_status", lambda *_: report)
    monkeypatch.setenv("PATH", str(tmp_path))

    def run(ssh="admin@{}", holder="b", *, force=False):
        agent = SimpleNamespace(leadership=lambda name: LeadershipStatus(name, "a", False, 1, holder, 0))
        return job_run.run_job(agent, "report", None, "", force=force, ssh=ssh)

    return run


def write_program(path, script):
    """Create a shell script."""
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


@pytest.mark.parametrize(
    ("options", "error", "message"),
    [
        ({"force": True}, UsageError, "give one of them"),
        ({"ssh": ""}, UsageError, "such as admin@"),
        ({"ssh": "--force"}, UsageError, "such as admin@"),
        ({"ssh": "{} -p 22"}, UsageError, "such as admin@"),
        ({"holder": ""}, Refused, "no leader.*replace --ssh with --force"),
        ({}, Refused, "ssh is not installed"),
    ],
)
def test_unusable_ssh_option_is_refused(run_on_follower, options, error, message):
    """The handler of Ctrl-C is restored."""
    handler = signal.getsignal(signal.SIGINT)
    with pytest.raises(error, match=message):
        run_on_follower(**options)
    assert signal.getsignal(signal.SIGINT) == handler


@pytest.mark.parametrize(
    ("uid", "login", "program"), [(0, "toor", "leader"), (5, "app", "leader"), (6, "admin", "sudo -n leader")]
)
def test_sudo_is_used_unless_the_login_is_root_or_the_jobs_user(
    run_on_follower, tmp_path, capfd, uid, login, program
):
    """The fake ssh runs its last argument. The exit code arrives, and carriage returns do not."""
    (tmp_path / "sh").symlink_to("/bin/sh")
    write_program(tmp_path / "ssh", 'for line; do :; done; eval "$line"')
    write_program(tmp_path / "id", f'[ "$1" = -u ] && echo {uid} || echo {login}')
    for name in ("leader", "sudo"):
        write_program(tmp_path / name, rf'printf "{name} %s\r\n" "$*"; exit 7')
    assert run_on_follower() == 7
    assert capfd.readouterr().out == f"{program} job run report\n"


def test_failed_ssh_is_explained_and_not_retried(run_on_follower, tmp_path, capfd):
    """The destination is printed first."""
    write_program(tmp_path / "ssh", "echo lost >&2; exit 255")
    assert run_on_follower() == 255
    destination, error, advice = capfd.readouterr().err.splitlines()
    assert ("admin@b" in destination, error, "may have started" in advice) == (True, "lost", True)


def test_ctrl_c_during_the_login_ends_ssh(tmp_path, monkeypatch):
    """A typed Ctrl-C would be lost, and the job would start afterwards."""
    write_program(tmp_path / "ssh", "exec /usr/bin/head -c 1")
    monkeypatch.setenv("PATH", str(tmp_path))
    ssh = SshProcess("b", "true", is_interactive=False)
    ssh.handle_signal(signal.SIGINT, None)
    assert ssh.wait() == 255
