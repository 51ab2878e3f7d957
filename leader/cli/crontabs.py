"""Collect the facts that the doctor's crontab rules need, and run the rules.

Each `leader` call is validated by that command's own parser.
"""

import os
import pwd
import re
import shutil
import subprocess
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any

import typer

from leader.cli.app import build, sentence
from leader.cli.control import duration
from leader.cli.host_facts import peer_of
from leader.config.model import Config
from leader.cron.guarded_lines import Said
from leader.cron.host import local_host
from leader.cron.parser import CronHost
from leader.cron.resolve import resolve_call
from leader.doctor import Finding
from leader.doctor.crontab import examine_file
from leader.errors import UsageError
from leader.paths import choose_client_socket
from leader.server.peers import group_id

PATIENCE_S = 5.0
PLACE = re.compile(r"^.*?: (?:line )?\d+: ")
"""The prefix of a shell's error message: its name and a line number."""

DURATION = "D"
"""The metavar of all duration options."""

HELP = {"-h", "--help"}


def examine(paths: Iterable[str], config: Config | None, socket: str) -> list[Finding]:
    """Check crontab files; without a configuration, skip the checks that need one.

    Raises:
        UsageError: a file cannot be read.
    """
    host = this_host(config, socket)
    elections = tuple(config.elections) if config else ()
    return [finding for path in paths for finding in examine_file(path, elections, host)]


def this_host(config: Config | None = None, socket: str = "") -> CronHost:
    """Describe this machine for the crontab rules, including its agent and shell syntax checks."""
    path, usual = choose_client_socket(os.environ, socket), choose_client_socket({})
    pid, uid = peer_of(path)
    is_alone = path == usual or peer_of(usual) == (0, 0)
    return replace(
        local_host(),
        understands=understand,
        objects=objection,
        may_claim=lambda user: config is None or _may_claim(user, config, uid),
        socket=path if pid and is_alone else "",
        jobs={},
    )


def _may_claim(user: str, config: Config, agent: int) -> bool:
    """Return whether a user is root, the agent's user, in its group or listed; unknown users pass."""
    try:
        known = pwd.getpwnam(user)
    except KeyError:
        return True
    groups = os.getgrouplist(user, known.pw_gid)
    return known.pw_uid in (0, agent) or user in config.jobs.users or group_id(config.api.group) in groups


def objection(shell: str, line: str) -> str:
    """Return the shell's syntax error for a line, if any, without running the line (-n)."""
    program = shutil.which(shell, path="/usr/bin:/bin")
    if program is None:
        return ""
    command = [program, "-n", "-c", line]
    try:
        asked = subprocess.run(  # noqa: S603 - a shell of the system, which only reads
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=PATIENCE_S, check=False
        )
    except (OSError, ValueError, subprocess.TimeoutExpired):
        return ""
    said = asked.stderr.decode(errors="replace").partition("\n")[0]
    return PLACE.sub("", said) if asked.returncode else ""


def understand(command: str, arguments: Sequence[str]) -> Said:
    """Parse the arguments of any `leader` command, including those that typer parses."""
    return resolve_call(command, arguments, _rest)


def _rest(name: str, words: list[str]) -> Said:
    """Parse a subcommand's arguments with typer.

    Raises:
        UsageError: the arguments are invalid.
    """
    if HELP & set(words):
        return Said()
    command = _command(name)
    try:
        said = command.make_context(name, words).params
    except typer.TyperException as error:
        raise UsageError(sentence(error, f"`leader {name} --help`")) from None
    for option in command.params:
        if option.metavar == DURATION:
            duration(option.opts[0], said[option.name] or None)
    values = {option.opts[0]: str(said[option.name]) for option in command.params if said[option.name]}
    return Said((values.pop("election"),) if "election" in values else (), values)


@lru_cache
def _command(name: str) -> Any:  # noqa: ANN401 - typer's own kind of command
    return build([name]).commands[name]
