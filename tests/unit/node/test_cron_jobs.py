"""Which of cron's processes a drain waits for."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS, MILLISECOND_NS
from leader.jobs.crontab.daemon import TICK_NS, CronJobProcess
from leader.jobs.history.status_builder import ClusterCrontabLines
from leader.model.inventory import CronGuardCommand, CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import CronDaemonObservation, NodeCronSnapshot
from leader.model.schedule import Schedule
from leader.node import cron_jobs
from leader.node.cron_jobs import CronJobSearch, describe_jobs, find_cron_jobs, has_asking_line, still_running

DUE_MS = 100 * HOUR_MS
NOW_NS = (DUE_MS + HOUR_MS // 2) * MILLISECOND_NS
GUARDED_SHELL = ("/bin/sh", "-c", "leader is-leader && backup --password=secret")


@pytest.fixture
def processes(monkeypatch: pytest.MonkeyPatch) -> list[CronJobProcess]:
    """Provide the list of cron's jobs, half an hour after they were due. Cron started an hour before that."""
    running: list[CronJobProcess] = []
    daemon = CronDaemonObservation(9, 0, 0, (DUE_MS - HOUR_MS) * MILLISECOND_NS // TICK_NS)
    monkeypatch.setattr(cron_jobs, "running_cron_jobs", lambda **_: running)
    monkeypatch.setattr(
        cron_jobs, "CronDaemonMonitor", lambda: SimpleNamespace(is_running=bool, daemon=daemon)
    )
    monkeypatch.setattr(clock, "now_ns", lambda: NOW_NS)
    return running


def job(command: tuple[str, ...], delay_ms: int = 1000) -> CronJobProcess:
    """Return a process that started `delay_ms` after the line was due, and has a child."""
    name = command[0].rpartition("/")[2]
    return CronJobProcess(70, name, "deploy", command, (DUE_MS + delay_ms) * MILLISECOND_NS, (71, "child"))


def test_every_job_is_awaited_unless_it_started_after_the_node_last_led(processes):
    """A script may have asked, although its line shows no guard."""
    processes += job(("/bin/sh", "-c", "/srv/sync")), job(("backup",), 2000), job(GUARDED_SHELL, 2010)
    assert find_cron_jobs(0, processes[1].started_ns) == CronJobSearch(tuple(processes[:2]))


@pytest.mark.parametrize(
    ("delay_ms", "is_daemon"),
    [
        pytest.param(-23 * HOUR_MS, False, id="23.5 hours old"),
        pytest.param(-24 * HOUR_MS, True, id="24.5 hours old"),
        pytest.param(-HOUR_MS - 10, False, id="from before a restart of cron"),
        pytest.param(-HOUR_MS, True, id="started with cron"),
        pytest.param(-HOUR_MS + 2000, False, id="started later"),
    ],
)
def test_daemon_is_named_but_not_awaited(processes, delay_ms, is_daemon):
    """It would never end."""
    processes.append(job(GUARDED_SHELL, delay_ms))
    search = find_cron_jobs(0, NOW_NS)
    assert (bool(search.jobs), describe_jobs(processes) in search.warning) == (not is_daemon, is_daemon)


def test_hidden_proc_causes_a_warning(monkeypatch):
    """The drain cannot tell whether a job runs."""
    monkeypatch.setattr(cron_jobs, "running_cron_jobs", lambda **_: None)
    search = find_cron_jobs(0, NOW_NS)
    assert ("/proc hides" in search.warning, search.is_proc_hidden) == (True, True)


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


@pytest.mark.parametrize(
    ("changes", "is_asking"),
    [
        ({}, True),
        ({"schedule": Schedule("0~59 * * * *", minutes=0)}, True),
        ({"may_claim": False}, True),
        ({"may_claim": False, "file": "/var/spool/cron/crontabs/guest"}, False),
        ({"schedule": Schedule("@reboot", minutes=0)}, False),
        ({"is_claiming": True}, False),
        ({"guard": CronGuardCommand.ONCE}, False),
    ],
)
def test_drain_and_disable_fail_only_for_a_protected_scheduled_line_that_asks(changes, is_asking):
    """Otherwise a guest's crontab could stop root's scripts."""
    line = GuardedCrontabLine("sync", guard=CronGuardCommand.IS_LEADER, file="/etc/cron.d/app")
    node = NodeCronSnapshot("a", inventory=CrontabInventory((replace(line, **changes),)))
    (view,) = ClusterCrontabLines([node]).views(line.job_key, DUE_MS)
    assert (has_asking_line(node), view.ignores_disable) == (is_asking, is_asking)
