"""Resolve a guard's arguments to its job name, election and options, with the command's own parser."""

import contextlib
import errno
import os
from collections.abc import Callable, Iterator, Mapping, Sequence

from leader.api.claims import checked_name
from leader.cron.guarded_lines import Said
from leader.errors import LeaderError, UsageError
from leader.fastpath import Usage, milliseconds
from leader.fastpath import parse as read_question
from leader.jobs import fence, once, run
from leader.jobs.crontab_shell import words_of
from leader.jobs.line_name import guards_itself
from leader.jobs.options import Words, read
from leader.jobs.start import cannot_be_run, check_line, needs_shell, only_shell_knows


def resolve_call(
    command: str, arguments: Sequence[str], fallback: Callable[[str, list[str]], Said] | None = None
) -> Said:
    """Parse the arguments of a `leader` subcommand; a usage error is returned in the result.

    Subcommands other than is-leader, once, run and fence are passed to `fallback`, if given.
    """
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
                return fallback(command, words) if fallback else Said()
    except (Usage, UsageError) as why:
        return Said(refusal=str(why))


def understand_line(line: str, settings: Mapping[str, str]) -> Said | None:
    """Resolve a line under SHELL=leader-once; return None if the line has its own guard.

    This is not thread-safe: it temporarily replaces the process environment with `settings`.
    """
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
    """Temporarily replace the environment with the crontab's variables, which `leader-once` reads."""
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
