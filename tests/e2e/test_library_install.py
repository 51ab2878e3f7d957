"""The manual's commands install the library beside an application's conflicting dependencies."""

import os
import shlex
import subprocess
import sys
import venv
from pathlib import Path

import pytest

from leader.model.runs import RunState
from tests.e2e.installed import run
from tests.support.agents import short_directory
from tests.support.pages import blocks
from tests.support.polling import WAIT_TIMEOUT_S
from tests.unit.api.fakes import thread
from tests.unit.api.lease_clock import long_lease_source

pytestmark = pytest.mark.stage("cron")  # it downloads packages
APPLICATION_PINS = {"redis": "5.2.1", "typer": "0.15.4", "rich": "13.9.4"}
APPLICATION = f"""
import asyncio, sys
from importlib.metadata import version
import leader

async def main():
    client = leader.AsyncClient(sys.argv[1], {WAIT_TIMEOUT_S})
    async with client.run_while_leader(), client.once("async-job"):
        pass

client = leader.Client(sys.argv[1], {WAIT_TIMEOUT_S})
with client.run_while_leader(), client.once("sync-job"):
    asyncio.run(main())
print(*map(version, {list(APPLICATION_PINS)}))
"""


def test_library_works_beside_older_redis_typer_and_rich(tmp_path: Path) -> None:
    """The application keeps its versions, and both clients run their blocks."""
    venv.create(tmp_path / "env", with_pip=False, symlinks=True)
    python = str(tmp_path / "env/bin/python")
    pip = [sys.executable, "-m", "pip", "--python", python, "--disable-pip-version-check"]
    run([*pip, "install", "--no-compile", *(f"{name}=={pin}" for name, pin in APPLICATION_PINS.items())])

    (documented,) = blocks("sh", "Installing in an application")
    # The wheel must not stay in the source tree.
    commands = documented.replace(" dist", f" {shlex.quote(str(tmp_path / 'dist'))}")
    run(["sh", "-ec", f'pip() {{ {shlex.join(pip)} "$@"; }}\n{commands}'])

    source = long_lease_source()
    source.decides.set()
    with short_directory() as directory, thread(directory / "leader.sock", source):
        command = [python, "-I", "-c", APPLICATION, os.fspath(directory / "leader.sock")]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.split() == list(APPLICATION_PINS.values())
    assert [(ended.job, ended.state) for ended in source.ended] == [
        ("async-job", RunState.DONE),
        ("sync-job", RunState.DONE),
    ]
