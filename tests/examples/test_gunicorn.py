"""The gunicorn example: one of several workers does the leader's work."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from leader.base.process_group import KillOnExitProcessGroup
from tests.support.agents import short_directory
from tests.support.examples import example
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, always, until
from tests.support.processes import running
from tests.support.unix import UnixConnection
from tests.unit.api.fakes import thread
from tests.unit.api.lease_clock import long_lease_source

CONFIGURATION = example("gunicorn/gunicorn.conf.py")
WORKERS = 3
OBSERVATION_S = 0.5


@contextmanager
def gunicorn(directory: Path, *options: str) -> Iterator[None]:
    """Run gunicorn with the example's configuration. Its sockets, lock file and log are in `directory`."""
    command = [sys.executable, "-B", "-m", "gunicorn", "--config", CONFIGURATION, f"--workers={WORKERS}"]
    command += [
        f"--bind=unix:{directory}/web.sock",
        "--timeout=0",
        *options,
        "wsgiref.simple_server:demo_app",
    ]
    environment = {
        "HOME": str(directory),
        "LEADER_SOCKET": str(directory / "leader.sock"),
        "LOCK_FILE": str(directory / "work.lock"),
    }
    with (
        closing(KillOnExitProcessGroup()) as group,
        (directory / "log").open("a") as log,
        running(
            command,
            env=environment,
            cwd=directory,
            stdout=log,
            stderr=subprocess.STDOUT,
            process_group=group.id,
        ),
    ):
        yield


def get_status(directory: Path) -> int:
    """Send gunicorn a request, and return the HTTP status."""
    deadline_ns = now_ns() + int(WAIT_TIMEOUT_S * NS_PER_S)
    with closing(UnixConnection(str(directory / "web.sock"), deadline_ns)) as connection:
        connection.request("GET", "/")
        with connection.getresponse() as response:
            response.read()
            return response.status


@pytest.mark.parametrize(
    "options",
    [["--worker-class=sync"], ["--worker-class=gevent", "--preload"]],
    ids=["sync", "gevent-preload"],
)
def test_one_worker_does_leader_work_and_another_takes_over(options: list[str]) -> None:
    """Workers serve requests while they wait. If the working one is killed, exactly one other continues."""
    source = long_lease_source(leads=False)
    with (
        short_directory() as directory,
        thread(directory / "leader.sock", source),
        gunicorn(directory, *options),
    ):

        def working_pids() -> set[str]:
            return set(re.findall(r"worker (\d+) of web-1 works", (directory / "log").read_text()))

        until(lambda: (directory / "log").read_text().count("Booting worker") == WORKERS, "all workers start")
        assert get_status(directory) == 200
        assert not working_pids()

        source.leads = True
        (first,) = until(working_pids, "a worker starts to work")
        always(lambda: working_pids() == {first}, "no other worker starts", OBSERVATION_S)
        assert get_status(directory) == 200

        os.kill(int(first), signal.SIGKILL)
        (second,) = until(lambda: working_pids() - {first}, "another worker takes over")
        always(lambda: working_pids() == {first, second}, "no third worker starts", OBSERVATION_S)
