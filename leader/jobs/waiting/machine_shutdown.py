"""Whether a stopping agent's machine or container is going down with it. The signal is the same."""

import os
from contextlib import suppress

import psutil

from leader.base import subprocesses
from leader.base.paths import has_systemd
from leader.base.replica import is_replica_agent
from leader.jobs.crontab.daemon import CronDaemonMonitor

SYSTEMCTL_TIMEOUT_S = 2
UP_STATES, STOPPING = ("initializing", "starting", "running", "degraded", "maintenance"), "stopping"
"""Source: is-system-running in systemctl(1)."""


async def may_be_shutting_down(*, uses_cron: bool) -> bool:
    """Return whether the running commands are likely to be killed soon after this agent exits."""
    if is_replica_agent() or _is_container_command():
        return True
    state = await systemd_state()
    if state in (*UP_STATES, STOPPING):
        return state == STOPPING
    # Without D-Bus, systemd answers only root. But the agent's unit makes a shutdown stop cron first.
    # Under another init, cron's absence means something only if it has been running here.
    return (state is not None or uses_cron) and not CronDaemonMonitor().is_running()


async def systemd_state() -> str | None:
    """Return what `systemctl is-system-running` prints, which may be an error. None means no systemd."""
    if not has_systemd():
        return None
    with suppress(OSError):
        command = "systemctl", "is-system-running"
        return (await subprocesses.run(command, SYSTEMCTL_TIMEOUT_S, {}, contained=True)).last_line
    return ""


def _is_container_command() -> bool:
    """Return whether process 1 exists only to run this agent, as in `tini -- leader agent`."""
    with suppress(psutil.Error, OSError):
        return os.getppid() == 1 and "agent" in psutil.Process(1).cmdline()
    return False
