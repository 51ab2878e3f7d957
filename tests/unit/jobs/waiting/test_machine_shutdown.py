"""What a stopping agent concludes. `packaging/test_held_locks.py` uses a real systemd."""

import subprocess
import sys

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


@pytest.mark.needs("root", "unshare")
def test_container_ends_with_the_agent_that_is_its_command():
    """The agent leaves its own init as process 1."""
    program = (
        "import asyncio; from leader.cli import pid1; from leader.jobs.waiting import machine_shutdown;"
        "pid1.fork_under_init({}); print(asyncio.run(machine_shutdown.may_be_shutting_down(uses_cron=False)))"
    )
    command = ["unshare", "--pid", "--fork", "--mount-proc", sys.executable, "-c", program, "agent"]
    assert subprocess.check_output(command, text=True) == "True\n"
