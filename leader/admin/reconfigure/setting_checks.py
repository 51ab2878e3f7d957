"""Checks of a new setting against this machine, beyond those of the configuration loader."""

import os
import subprocess
from collections.abc import Collection, Iterator

from leader.admin.reconfigure.setting_syntax import KeyPath
from leader.config.model import Config, WatchdogMode
from leader.doctor.configuration import check_health_check
from leader.errors import ConfigurationError, Refused
from leader.jobs.crontab.host import is_user
from leader.node.vitals import (
    ContainerLoadAverage,
    check_limits,
    check_requirements,
    mount_points,
    read_vitals,
)
from leader.problems.configured_safeguards import check_alert_programs


def check_not_mounted(path: str) -> None:
    """Refuse a file that is a mount point, as in a container, because it cannot be replaced atomically."""
    if os.path.realpath(path) in mount_points():
        raise Refused(
            f"{path} cannot be replaced, because it is a mount point: edit the mounted file and reload the "
            "agent, or mount its directory instead"
        )


def check_shell_syntax(key: str, commands: list[str]) -> None:
    """Parse each command with the shell, without running it. An alert would otherwise fail when needed."""
    for number, command in enumerate(commands, 1):
        # Standard input keeps a secret out of the process list. The shell's message may quote it.
        parsed = subprocess.run(["/bin/sh", "-n"], input=command.encode(), capture_output=True, check=False)
        if parsed.returncode:
            raise ConfigurationError(f"{key}: command {number} has a shell syntax error: check its quotes")


def check_health(key: str, config: Config) -> None:
    """Refuse a health check that fails now. A typo on all nodes would leave the cluster without a leader.

    Its command is not run, because it would have this process's privileges instead of the agent's.
    """
    limits = config.fitness
    problems = [finding.what for finding in check_health_check(config, use_path_lookup=True)]
    if limits.command and "/" in limits.command[0] and not limits.command[0].startswith("/"):
        # The program cannot be looked up, because the agent has another working directory.
        problems.append("the program's path is not absolute")
    vitals = read_vitals(limits.min_free_disk_percent, ContainerLoadAverage())
    problems += check_limits(limits, vitals) + check_requirements(limits)
    if problems:
        raise _cannot_lead_error(key, "; ".join(problems))


def check_watchdog(key: str, config: Config) -> None:
    """Refuse to require a watchdog device that this machine lacks."""
    device = config.watchdog.device
    if config.watchdog.mode is WatchdogMode.REQUIRED and not os.access(device, os.F_OK):
        raise _cannot_lead_error(key, f"{device} does not exist")


def _cannot_lead_error(key: str, reason: str) -> Refused:
    return Refused(f"{key} would keep this node from leading ({reason}): if you intend that, edit the file")


def find_warnings(path: KeyPath, config: Config, old_elections: Collection[str]) -> Iterator[str]:
    """Yield the ways in which a valid setting may not do what the user expects."""
    key = ".".join(path)
    origin = config.origins.get(key, "")
    if origin == "node.observer" or origin.startswith("LEADER_"):
        yield f"{key} has no effect, because {origin} overrides it"
    yield from (text for text in (*config.warnings, *config.notes) if text.key == key)
    if key == "jobs.on_trouble" and (delivery := check_alert_programs(config)).reasons:
        yield delivery.describe_with_remedy()
    if key == "jobs.users":
        yield from (f"there is no user {user}" for user in config.jobs.users if not is_user(user))
    if path[0] == "elections":
        # A misspelled name creates an election.
        yield from (
            f"this adds the election {name}" for name in config.elections if name not in old_elections
        )
