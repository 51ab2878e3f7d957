"""What a stopping agent concludes. `packaging/test_held_locks.py` uses a real systemd."""

import subprocess
import sys
from types import SimpleNamespace

import psutil
import pytest

from leader.jobs.crontab.daemon import CronDaemonMonitor
from leader.jobs.waiting import machine_shutdown

NO_BUS = "Failed to connect to bus: No such file or directory"


@pytest.mark.parametrize(
    ("state", "uses_cron", "is_cron_running", "expected"),
    [
        ("degraded", True, False, False),
        ("stopping", True, True, True),
        (NO_BUS, True, True, False),
        (NO_BUS, False, False, True),
        (None, True, True, False),
        (None, True, False, True),
        (None, False, False, False),
    ],
)
async def test_cron_decides_only_if_systemd_does_not_answer(
    monkeypatch, state, uses_cron, is_cron_running, expected
):
    """The state is None without systemd."""

    async def systemd_state():
        return state

    monkeypatch.setattr(machine_shutdown, "systemd_state", systemd_state)
    monkeypatch.setattr(CronDaemonMonitor, "is_running", lambda _monitor: is_cron_running)
    assert await machine_shutdown.may_be_shutting_down(uses_cron=uses_cron) is expected


@pytest.mark.parametrize(
    ("is_replica", "parent_pid", "init_command", "expected"),
    [
        pytest.param(True, 2, ["init"], True, id="replica"),
        pytest.param(False, 1, ["tini", "--", "leader", "agent"], True, id="command of a container"),
        pytest.param(False, 2, ["tini", "--", "leader", "agent"], False, id="second agent"),
        pytest.param(False, 1, ["init"], False, id="daemon"),
        pytest.param(False, 1, None, False, id="hidden process 1"),
    ],
)
async def test_commands_end_with_the_agent_of_a_replica_or_container(
    monkeypatch, is_replica, parent_pid, init_command, expected
):
    """There is neither systemd nor cron to ask."""

    def process(_pid):
        if init_command is None:
            raise psutil.AccessDenied
        return SimpleNamespace(cmdline=lambda: init_command)

    monkeypatch.setattr(machine_shutdown, "is_replica_agent", lambda: is_replica)
    monkeypatch.setattr(machine_shutdown, "has_systemd", lambda: False)
    monkeypatch.setattr(machine_shutdown, "os", SimpleNamespace(getppid=lambda: parent_pid))
    monkeypatch.setattr(machine_shutdown, "psutil", SimpleNamespace(Process=process, Error=psutil.Error))
    assert await machine_shutdown.may_be_shutting_down(uses_cron=False) is expected


@pytest.mark.parametrize(("has_systemd", "state"), [(True, "stopping"), (False, None)])
async def test_systemctl_is_asked_only_under_systemd(monkeypatch, has_systemd, state):
    """Elsewhere it would only print an error."""

    async def run(command, *_, contained):
        assert (command, contained) == (("systemctl", "is-system-running"), True)
        return SimpleNamespace(last_line="stopping")

    monkeypatch.setattr(machine_shutdown, "has_systemd", lambda: has_systemd)
    monkeypatch.setattr(machine_shutdown.subprocesses, "run", run)
    assert await machine_shutdown.systemd_state() == state


@pytest.mark.needs("root", "unshare")
def test_container_ends_with_the_agent_that_is_its_command():
    """The agent leaves its own init as process 1."""
    program = (
        "import asyncio; from leader.cli import pid1; from leader.jobs.waiting import machine_shutdown;"
        "pid1.fork_under_init({}); print(asyncio.run(machine_shutdown.may_be_shutting_down(uses_cron=False)))"
    )
    command = ["unshare", "--pid", "--fork", "--mount-proc", sys.executable, "-c", program, "agent"]
    assert subprocess.check_output(command, text=True) == "True\n"
