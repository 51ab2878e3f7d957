"""The demo's nodes, each with its own directory and agent process."""

import os
import subprocess
from pathlib import Path

from leader.api.client import Client
from leader.base.durations import format_duration
from leader.base.files import read_stripped
from leader.base.paths import CRON_ROOT_VARIABLE, NO_CRON_ROOT
from leader.base.python_command import python_command
from leader.base.snapshot import LeadershipStatus
from leader.errors import AgentUnreachable

CLUSTER = "demo"
ELECTION = "default"
SERVICE_MANAGER_VARIABLES = (
    "RUNTIME_DIRECTORY",
    "STATE_DIRECTORY",
    "NOTIFY_SOCKET",
    "WATCHDOG_USEC",
    "WATCHDOG_PID",
)
"""Variables that a service manager may set for the demo and that its agents must not inherit."""


def clean_environment() -> dict[str, str]:
    """Return the environment without the variables that would reconfigure an agent or client."""
    return {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("LEADER_") and name not in SERVICE_MANAGER_VARIABLES
    }


def render_config(name: str, instances: dict[str, str], lease_ms: int) -> str:
    """Return the text of one node's configuration file."""
    listed = ", ".join(f'{instance} = "{url}"' for instance, url in instances.items())
    return (
        f'cluster = "{CLUSTER}"\n\n[node]\nname = "{name}"\n\n'
        f'[quorum]\ninstances = {{ {listed} }}\nlease = "{format_duration(lease_ms)}"\n\n'
        "[jobs]\nkeep_output = true\nlog_output = true\n"
    )


class DemoNode:
    """A demo node whose agent process can be started, stopped and restarted."""

    def __init__(self, name: str, directory: Path, settings: str) -> None:
        self.name = name
        self.directory = directory
        self.process: subprocess.Popen[bytes] | None = None
        directory.mkdir(mode=0o700)
        self._config = directory / "leader.toml"
        self._config.write_text(settings)
        self.socket = directory / "leader.sock"
        self.client = Client(self.socket)

    def start(self, group: int) -> None:
        """Start this node's agent in process group `group`, without waiting for it to become ready."""
        environment = clean_environment()
        environment["LEADER_RUNTIME_DIR"] = str(self.directory)
        environment[CRON_ROOT_VARIABLE] = NO_CRON_ROOT
        environment["LEADER_STATE_DIR"] = str(self.directory / "state")
        command = [*python_command(), "-m", "leader", "agent", "--config", str(self._config)]
        with self._log.open("ab") as log:
            self.process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=log,
                env=environment,
                process_group=group,
            )

    def kill(self) -> None:
        """Kill the agent with SIGKILL if it is running."""
        process, self.process = self.process, None
        if process is not None:
            process.kill()
            process.wait()

    def terminate(self) -> None:
        """Send SIGTERM, which makes the agent pass its leadership to another node and exit."""
        assert self.process is not None, "the agent does not run"
        self.process.terminate()

    def has_exited(self) -> bool:
        """Return whether the agent has exited, and reap it if so."""
        if self.process is not None and self.process.poll() is not None:
            self.process = None
        return self.process is None

    def leadership(self) -> LeadershipStatus | None:
        """Return the agent's response to `is-leader`, or None if it is unreachable."""
        try:
            return self.client.leadership(ELECTION)
        except AgentUnreachable:
            return None

    def status(self) -> dict[str, object] | None:
        """Return the agent's status, or None if it is unreachable."""
        try:
            return self.client.status()
        except AgentUnreachable:
            return None

    def last_log_line(self) -> str:
        """Return the last line of the agent's log."""
        lines = read_stripped(self._log).splitlines()
        return lines[-1] if lines else "nothing"

    @property
    def _log(self) -> Path:
        return self.directory / "log"
