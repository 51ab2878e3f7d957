"""One machine's part of a quorum change: its configuration file, its Redis server and its agent.

Every operation can be repeated. Arguments and results are JSON values, so that `ssh.py` can relay them.
"""

import asyncio
import os
from dataclasses import asdict
from pathlib import Path
from typing import Any, Protocol, TypedDict

from leader.admin.reconfigure.local_agent import fetch_running_quorum, is_agents_file, reload_agent
from leader.admin.reconfigure.managed_file import find_overwrite_warnings
from leader.admin.reconfigure.plan import ParsedConfigFile
from leader.admin.reconfigure.setting_checks import check_not_mounted
from leader.admin.setup import files
from leader.admin.setup.cluster import CONFIG_PATH
from leader.admin.setup.join import adapt_to_this_machine
from leader.admin.setup.output_check import check_output_stays_encrypted
from leader.admin.setup.quorum_edit import QuorumStep
from leader.admin.setup.redis_server import find_local_server, runs_servers
from leader.admin.setup.servers import query_servers
from leader.admin.setup.services import (
    REDIS,
    has_systemd_units,
    is_active,
    is_enabled,
    start_agent,
    start_server,
    systemctl,
)
from leader.admin.setup.toml_edit import restore_line_endings
from leader.base.paths import may_exist
from leader.config.load import load
from leader.config.model import Config
from leader.election.configuration import compatibility_key
from leader.errors import Refused
from leader.node.reload_check import check_reload
from leader.problems.configured_safeguards import check_alert_programs
from leader.redis_client.failures import RedisFailure


class MachinePreflightReport(TypedDict):
    """The result of checking one machine before a quorum change, including its access to the Redis servers.

    `configuration` has the fields of the agent's `QuorumCompatibilityKey`, and is None if no agent runs.
    `server` names the Redis server hosted on this machine, if any. `problems` maps server names to errors.
    `warnings` lists faults that do not prevent the change.
    """

    cluster: str
    node: str
    configuration: dict[str, Any] | None
    server: str
    problems: dict[str, str]
    warnings: list[str]


class QuorumChangeHost(Protocol):
    """The interface to a local or remote host for changing its quorum settings.

    Each method may raise a `LeaderError`.
    """

    def is_configured(self) -> bool:
        """Return whether the machine has a configuration file."""

    def inspect(self, step: QuorumStep, join_files: files.SetupFiles | None) -> MachinePreflightReport:
        """Validate the quorum settings in `step` and test access to their Redis servers, changing nothing.

        A machine that is not configured yet needs `join_files`, the cluster's configuration and secrets.
        """

    def install(self, step: QuorumStep) -> None:
        """Write the quorum settings in `step` to the machine's configuration file.

        If they list a Redis server on this machine, start that server too.
        """

    def activate(self) -> None:
        """Start or reload the machine's agent, so that it uses the quorum settings in its configuration file.

        The switch may happen after this returns, because a leader first waits for a successor.
        """

    def stop_retired_server(self) -> bool:
        """Stop the machine's Redis server if the quorum no longer lists it; return whether it was stopped."""


def read_config_file(path: str) -> ParsedConfigFile:
    """Load a configuration file for editing.

    Raises:
        ConfigurationError: the file is invalid.
        Refused: it cannot be replaced, or an environment variable overrides its quorum settings.
    """
    for variable in ("LEADER_QUORUM", "LEADER_LEASE"):
        if os.environ.get(variable):
            raise Refused(f"{variable} overrides the file: move its value into {path} on every node first")
    config = load(path)
    if not os.access(Path(path).resolve().parent, os.W_OK):
        raise Refused(f"{path} cannot be replaced: run this as root, as in `sudo leader quorum`")
    check_not_mounted(path)
    return ParsedConfigFile(Path(path).read_text(encoding="utf-8-sig"), config)


class LocalQuorumChangeHost:
    """The machine that this process runs on, as the target of a quorum change."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._join_files: files.SetupFiles = {}
        self._expected_step: QuorumStep | None = None
        """The file's step when it was last read or written here, to detect a concurrent change."""

    def is_configured(self) -> bool:
        """Return whether the machine has a configuration file."""
        return may_exist(self._path)

    def inspect(self, step: QuorumStep, join_files: files.SetupFiles | None) -> MachinePreflightReport:
        """Validate the quorum settings in `step` and test access to their Redis servers, changing nothing.

        A machine that is not configured yet needs `join_files`, the cluster's configuration and secrets.
        """
        if join_files and not self.is_configured():
            files.check_conflicts(join_files)
            with files.staged_config(join_files) as config:
                text, advice = adapt_to_this_machine(join_files[files.CONFIGURATION], config)
                report = _report(config)
            self._join_files = {**join_files, files.CONFIGURATION: text}
            report["warnings"] += [advice] if advice else []
            return report
        current = read_config_file(self._path)
        self._expected_step = self._expected_step or current.step
        new = current.with_step(step)
        check_output_stays_encrypted(current.config, new.config)
        report = _report(new.config)
        report["warnings"] += find_overwrite_warnings(self._path, current.text, new.text)
        return report

    def install(self, step: QuorumStep) -> None:
        """Write the quorum settings in `step` to the machine's configuration file.

        If they list a Redis server on this machine, start that server too.
        """
        if not self.is_configured():
            files.write(self._join_files)
            files.set_permissions(load(self._path))
        current = read_config_file(self._path)
        if self._expected_step and current.step not in (self._expected_step, step):
            raise Refused(f"{self._path} has changed meanwhile: run only one `leader quorum` at a time")
        new = current.with_step(step)
        if running := fetch_running_quorum():
            asyncio.run(check_reload(running, new.config))
        server = _managed_server(new.config)
        old_server = _managed_server(current.config)
        if not server and old_server:
            # Other nodes still need its vote. "Running but disabled" marks it for `stop_retired_server`.
            systemctl(f"disable {REDIS}")
        if new.text != current.text:
            path = Path(self._path)
            files.replace_file(path, restore_line_endings(path.read_bytes().decode(), new.text))
        self._expected_step = step
        is_wanted = any(listed.name == server for listed in new.config.quorum.instances)
        # If this machine's address has changed, its running server still listens on the old one.
        if is_wanted and not (old_server and is_enabled(REDIS) and is_active(REDIS)):
            start_server(new.config, server)

    def activate(self) -> None:
        """Start or reload the machine's agent, so that it uses the quorum settings in its configuration file.

        The switch may happen after this returns, because a leader first waits for a successor.
        """
        running = fetch_running_quorum()
        if running is None:
            if self._path != CONFIG_PATH or not has_systemd_units():
                raise Refused("no agent runs on this machine: start it, then run this command again")
            start_agent(reload=False)
        elif running.configuration != compatibility_key(load(self._path)):
            reload_agent()

    def stop_retired_server(self) -> bool:
        """Stop the machine's Redis server if the quorum no longer lists it; return whether it was stopped."""
        config = load(self._path)
        if not (runs_servers(config) and has_systemd_units()) or find_local_server(config):
            return False
        is_retired = is_active(REDIS) and not is_enabled(REDIS)
        if is_retired:
            systemctl(f"stop {REDIS}")
        return is_retired


def _report(config: Config) -> MachinePreflightReport:
    running = fetch_running_quorum()
    if running and not is_agents_file(running, config):
        raise Refused(f"the agent reads {running.source}: run this command on its machine with that --config")
    replies, delivery = query_servers(config), check_alert_programs(config)
    return MachinePreflightReport(
        cluster=config.cluster,
        node=config.node.name,
        configuration=asdict(running.configuration) if running else None,
        server=_managed_server(config),
        problems={name: str(reply) for name, reply in replies.items() if isinstance(reply, RedisFailure)},
        warnings=[delivery.describe_with_remedy()] if delivery.reasons else [],
    )


def _managed_server(config: Config) -> str:
    """Return the name of the Redis server that this machine should run as a systemd service.

    Return "" if the configuration assigns it no server, or the systemd units are not installed.
    """
    server = find_local_server(config) if has_systemd_units() else None
    return server[0].name if server else ""
