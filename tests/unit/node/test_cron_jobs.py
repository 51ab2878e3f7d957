"""Which of cron's processes a drain takes for the job of an `is-leader` line."""

from dataclasses import replace

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS, MILLISECOND_NS
from leader.jobs.crontab.daemon import CronJobProcess
from leader.model.inventory import CronGuardCommand, GuardedCrontabLine
from leader.model.schedule import Schedule
from leader.node import is_leader_jobs
from leader.node.is_leader_jobs import IsLeaderJobSearch, describe_jobs, find_is_leader_jobs, still_running

DUE_MS = 20_000 * 24 * HOUR_MS
LINE = GuardedCrontabLine(
    "backup", guard=CronGuardCommand.IS_LEADER, schedule=Schedule("0 * * * *", minutes=1), user="deploy"
)
GUARDED_SHELL = ("/bin/sh", "-c", "leader is-leader && backup --password=secret")


@pytest.fixture
def processes(monkeypatch: pytest.MonkeyPatch) -> list[CronJobProcess]:
    """Provide the list of cron's jobs, half an hour after the line was due. Both clocks are equal."""
    running: list[CronJobProcess] = []
    monkeypatch.setattr(is_leader_jobs, "running_cron_jobs", lambda **_: running)
    monkeypatch.setattr(clock, "wall_ms", lambda: DUE_MS + HOUR_MS // 2)
    monkeypatch.setattr(clock, "now_ns", lambda: clock.wall_ms() * MILLISECOND_NS)
    return running


def job(command: tuple[str, ...], delay_ms: int = 1000, user: str = "deploy") -> CronJobProcess:
    """Return a process that started `delay_ms` after the line was due, and has a child."""
    name = command[0].rpartition("/")[2]
    return CronJobProcess(70, name, user, command, (DUE_MS + delay_ms) * MILLISECOND_NS, (71, "child"))


@pytest.mark.parametrize(
    ("process", "is_awaited"),
    [
        pytest.param(job(GUARDED_SHELL), True, id="shell with the guard"),
        pytest.param(job(GUARDED_SHELL, 300_000, "other"), True, id="shell of an unknown or delayed line"),
        pytest.param(job(("/bin/sh", "-c", "backup")), False, id="shell without the guard"),
        pytest.param(job(("backup",)), True, id="program"),
        pytest.param(job(("backup",), -10), True, id="program whose start time is rounded down"),
        pytest.param(job(("backup",), 9900), True, id="program of a slow cron"),
        pytest.param(job(("backup",), 10_100), False, id="program that started later"),
        pytest.param(job(("backup",), -59_000), False, id="program of the previous minute"),
        pytest.param(job(("backup",), user="root"), False, id="program of another user"),
        pytest.param(job(("sh", "-c", "backup; report")), True, id="program that is a shell"),
        pytest.param(job(("/usr/bin/publish", "-c", "site.conf")), True, id="program whose name ends in sh"),
    ],
)
def test_process_is_awaited_only_if_it_may_be_guarded(processes, process, is_awaited):
    """The line is deploy's, and is due at every full hour."""
    processes.append(process)
    assert find_is_leader_jobs([LINE], 0) == IsLeaderJobSearch((process,) if is_awaited else ())


@pytest.mark.parametrize("command", [GUARDED_SHELL, ("backup",)])
def test_process_of_over_a_day_is_named_but_not_awaited(processes, command):
    """They have run for 23.5 and 24.5 hours."""
    processes += job(command, -23 * HOUR_MS), job(command, -24 * HOUR_MS)
    search = find_is_leader_jobs([LINE], 0)
    assert search.jobs == (processes[0],)
    assert describe_jobs(processes[1:]) in search.warning


def test_hidden_proc_causes_a_warning_only_if_there_is_a_line(monkeypatch):
    """A node that has only `leader once` jobs needs no /proc for its drain."""
    monkeypatch.setattr(is_leader_jobs, "running_cron_jobs", lambda **_: None)
    assert "/proc hides" in find_is_leader_jobs([LINE], 0).warning
    assert find_is_leader_jobs([], 0) == IsLeaderJobSearch()


def test_job_is_awaited_after_an_exec_but_not_after_its_pid_is_reused(processes):
    """The shell has replaced itself with the job, and that has ended before the next minute."""
    shell = job(GUARDED_SHELL)
    processes.append(job(("backup",)))
    assert still_running([shell]) == tuple(processes)
    processes[0] = job(GUARDED_SHELL, 61_000)
    assert still_running([shell]) == ()


def test_description_has_the_program_but_no_arguments_or_control_characters():
    """A shell's name would say nothing, so its child is shown."""
    shell, program = job(GUARDED_SHELL), job(("backup", "--password=secret"))
    assert describe_jobs([shell]) == "cron job child (user deploy, pid 71)"
    assert describe_jobs([program]) == "cron job backup (user deploy, pid 70)"
    assert describe_jobs([replace(program, name="a\x1b[2J\n")]).isprintable()
