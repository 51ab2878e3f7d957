"""What is wrong with these crontabs, on this machine? It is asked here what the doctor has to know of it.

What a line says to `leader`, and whether that would refuse it, is told by the commands' own parsers.
"""

import contextlib
import errno
import os
import pwd
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any

import typer

from leader.api.claims import checked_name
from leader.cli.app import build, sentence
from leader.cli.control import duration
from leader.cli.host_facts import peer_of
from leader.config.model import Config
from leader.cron.dialects import installed
from leader.cron.guarded_lines import Said
from leader.cron.parser import CronHost
from leader.doctor import Finding
from leader.doctor.crontab import LARGEST, examine_file
from leader.errors import LeaderError, UsageError
from leader.fastpath import Usage, milliseconds
from leader.fastpath import parse as read_question
from leader.jobs import fence, once, run
from leader.jobs.crontab_shell import words_of
from leader.jobs.line_name import guards_itself
from leader.jobs.options import Words, read
from leader.jobs.start import cannot_be_run, check_line, needs_shell, only_shell_knows
from leader.paths import choose_client_socket
from leader.server.peers import group_id

FILES = ("etc/crontab", "etc/anacrontab")
FOLDERS = ("etc/cron.d", "var/spool/cron/crontabs", "var/spool/cron", "etc/crontabs")
NAMES_LEADER = re.compile(rb"^[ \t]*[^#\s].*\bleader(?:-once)?(?:\s|$)", re.MULTILINE)
PATIENCE_S = 5.0
PLACE = re.compile(r"^.*?: (?:line )?\d+: ")
"""What a shell says first: its own name, and the line of a text that has but one."""

DURATION = "D"
"""What the help of all commands calls one."""

HELP = {"-h", "--help"}


def examine(paths: Iterable[str], config: Config | None, socket: str) -> list[Finding]:
    """All that is wrong with them; without a configuration, what can be said without.

    Raises:
        UsageError: one of them cannot be read.
    """
    host = this_host(config, socket)
    elections = tuple(config.elections) if config else ()
    return [finding for path in paths for finding in examine_file(path, elections, host)]


def own_crontabs(root: Path = Path("/")) -> list[str]:
    """Those of this machine that name `leader`, as far as this user may read them."""
    cron = installed()
    found = [root / file for file in FILES]
    for folder in (root / folder for folder in FOLDERS):
        with contextlib.suppress(OSError):
            is_read = cron.files.fullmatch if folder.name == "cron.d" else _is_user
            found += sorted(file for file in folder.iterdir() if is_read(file.name))
    return [str(file) for file in found if _names_leader(file)]


def _names_leader(file: Path) -> bool:
    """Whether a line of it that is no comment has the word."""
    try:
        with file.open("rb") as opened:
            return NAMES_LEADER.search(opened.read(LARGEST)) is not None
    except OSError:
        return False


def this_host(config: Config | None = None, socket: str = "") -> CronHost:
    """The machine that this runs on."""
    beside = Path(sys.executable).with_name("leader")
    program = shutil.which("leader") or (str(beside) if beside.exists() else "")
    path, usual = choose_client_socket(os.environ, socket), choose_client_socket({})
    pid, uid = peer_of(path)
    is_alone = path == usual or peer_of(usual) == (0, 0)
    return CronHost(
        _finds,
        _is_user,
        program,
        installed(),
        understand,
        understand_line,
        objects=objection,
        may_claim=lambda user: config is None or _may_claim(user, config, uid),
        socket=path if pid and is_alone else "",
        sh_is_dash=Path("/bin/sh").resolve().name == "dash",
        jobs={},
    )


@lru_cache
def _finds(program: str, path: str) -> bool:
    with contextlib.suppress(ValueError):
        return shutil.which(program, path=path) is not None
    return False


@lru_cache
def _is_user(name: str) -> bool:
    with contextlib.suppress(KeyError, ValueError):
        return bool(pwd.getpwnam(name).pw_name)
    return False


def _may_claim(user: str, config: Config, agent: int) -> bool:
    """Whether it is root, the agent's own user, of its group, or named; yes of one who is not here."""
    try:
        known = pwd.getpwnam(user)
    except KeyError:
        return True
    groups = os.getgrouplist(user, known.pw_gid)
    return known.pw_uid in (0, agent) or user in config.jobs.users or group_id(config.api.group) in groups


def objection(shell: str, line: str) -> str:
    """What that shell says of a line that it cannot read; it runs nothing of it (-n)."""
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
    """What these arguments say to that command."""
    words = list(arguments)
    try:
        match command:
            case "is-leader":
                return _question(words)
            case "once":
                return _job(read(words, once.WITH_VALUE, once.FLAGS), _check_once)
            case "run":
                return _job(read(words, run.WITH_VALUE, run.FLAGS), _check_run)
            case "fence":
                return _job(read(words, fence.WITH_VALUE, ()), _check_fence)
            case _:
                return _rest(command, words)
    except (Usage, UsageError) as why:
        return Said(refusal=str(why))


def understand_line(line: str, settings: Mapping[str, str]) -> Said | None:
    """What a line says to `leader-once`, its shell, below these settings; None if it guards itself."""
    written = os.fsencode(line)
    if guards_itself(written):
        return None
    with _environment(settings):
        try:
            words = words_of(written)
            checked_name(words.names[0], "job")
            checked_name(words.values["--election"], "election")
        except LeaderError as why:
            return Said(refusal=str(why))
    return Said(tuple(words.names), words.values, shell=words.command[0])


@contextlib.contextmanager
def _environment(settings: Mapping[str, str]) -> Iterator[None]:
    """Let the environment be that of cron, which `leader-once` reads."""
    before = dict(os.environ)
    try:
        os.environ.clear()
        os.environ.update(settings)
        yield
    finally:
        os.environ.clear()
        os.environ.update(before)


def _question(words: list[str]) -> Said:
    options = read_question(words) or {}
    for name in ("--timeout", "--for") if options else ():
        milliseconds(options, name, 0)
    said = {name: value for name, value in options.items() if value is not None}
    return Said((said.pop("ELECTION", "default"),), said)


def _job(words: Words | None, check: Callable[[Words], str]) -> Said:
    if words is None:
        return Said()
    wants_shell = bool(words.command) and only_shell_knows(words.command[0])
    return Said(tuple(words.names), words.values, check(words), wants_shell)


def _check_once(words: Words) -> str:
    if words.command and only_shell_knows(words.command[0]):
        return needs_shell((*words.names, "JOB")[0], words.command[0])
    if "-c" in words.values:
        check_line(words.values["-c"])
    once.Options(words)
    checked_name(once.job_of(words), "job")
    checked_name(words.values.get("--election", "default"), "election")
    return ""


def _check_run(words: Words) -> str:
    for option in ("--grace", "--timeout"):
        words.milliseconds(option)
    if len(words.names) > 1:
        return f"one election at a time: leave out {words.names[1]!r}"
    return _no_program(words.command[0])


def _check_fence(words: Words) -> str:
    fence.file_of(words)
    fence.refused_exit(words)
    words.milliseconds("--timeout")
    if "--term" in words.values:
        fence.term_of(words)
    return _no_program(words.command[0])


def _no_program(word: str) -> str:
    missing = FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))
    return cannot_be_run(word, missing)[1] if only_shell_knows(word) else ""


def _rest(name: str, words: list[str]) -> Said:
    """What the full command line makes of it.

    Raises:
        UsageError: it does not take it.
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
