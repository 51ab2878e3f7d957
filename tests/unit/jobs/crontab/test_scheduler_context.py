"""The conditions under which `leader cron` starts a line."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from leader.errors import Refused
from leader.jobs.crontab.container.scheduler_context import SchedulerJobContext, scheduler_job_context
from tests.support.scheduler import scheduler_crontab

CRONTAB = replace(scheduler_crontab(""), user="app", pid=4711)


@pytest.mark.parametrize(("directory", "expected"), [("", "/proc/4711/cwd"), ("/app", "/app")])
def test_line_inherits_the_schedulers_variables_but_no_secrets(monkeypatch, directory, expected):
    """The crontab's variables take precedence, except for LOGNAME."""
    files = {Path("/proc/4711/environ"): b"A=1=2\0B=1\0LEADER_QUORUM=secret\0"}
    with monkeypatch.context() as patch:
        patch.setattr(Path, "read_bytes", lambda path: files[path])
        context = scheduler_job_context(replace(CRONTAB, directory=directory), {"B": "2", "LOGNAME": "root"})
    assert context == SchedulerJobContext({"A": "1=2", "B": "2", "LOGNAME": "app"}, expected, CRONTAB.umask)


def test_line_is_refused_if_the_schedulers_environment_is_unreadable():
    """It would run without the application's variables. No process has the ID 0."""
    with pytest.raises(Refused, match="run this command with its user and group"):
        scheduler_job_context(replace(CRONTAB, pid=0), {})


def test_line_starts_in_a_session_of_its_own():
    """The scheduler signals its process group."""
    with SchedulerJobContext({}, "/", 0o022).start(["/bin/sh", "-c", "read line"]) as process:
        assert os.getsid(process.pid) == process.pid
