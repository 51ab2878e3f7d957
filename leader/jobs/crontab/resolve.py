"""Resolve a guard's arguments to its job name, election and options, with the command's own parser."""

import errno
import os
from collections.abc import Callable, Mapping, Sequence

from leader.api.claims import validate_name
from leader.errors import LeaderError, UsageError
from leader.fastpath import ArgumentError, duration_option_ms
from leader.fastpath import parse_arguments as read_question
from leader.guards import fence, once, run
from leader.guards.crontab_shell import args_for_line
from leader.guards.line_name import is_once_call
from leader.guards.options import MissingCommandError, ParsedArguments, parse_job_arguments
from leader.guards.start import check_line, describe_exec_error, requires_shell, shell_required_message
from leader.jobs.crontab.guarded_lines import LeaderCommandArguments
from leader.jobs.crontab.user_lookup import first_name


def resolve_call(
    command: str,
    arguments: Sequence[str],
    fallback: Callable[[str, list[str]], LeaderCommandArguments] | None = None,
) -> LeaderCommandArguments:
    """Parse the arguments of a `leader` subcommand in a crontab line.

    Invalid arguments set the result's `error` field instead of raising an exception. `fallback` is an
    optional parser for subcommands other than `is-leader`, `once`, `run` and `fence`.
    """
    args = list(arguments)
    try:
        match command:
            case "is-leader":
                return _resolve_is_leader(args)
            case "once":
                return _resolve_job(parse_job_arguments(args, once.WITH_VALUE, once.FLAGS), _check_once)
            case "run":
                return _resolve_job(parse_job_arguments(args, run.WITH_VALUE, run.FLAGS), _check_run)
            case "fence":
                return _resolve_job(parse_job_arguments(args, fence.WITH_VALUE, ()), _check_fence)
            case _:
                return fallback(command, args) if fallback else LeaderCommandArguments()
    except (ArgumentError, UsageError) as why:
        return LeaderCommandArguments(error=str(why), lacks_command=isinstance(why, MissingCommandError))


def resolve_line(line: str, settings: Mapping[str, str], user: str = "") -> LeaderCommandArguments | None:
    """Return the job name and options for a crontab command that runs under SHELL=leader-once.

    `settings` are the crontab's variables, and `user` is the user who runs the command.
    Return None if the whole command is a single `leader once` invocation, which names its own job.
    """
    encoded = os.fsencode(line)
    if is_once_call(encoded):
        return None
    try:
        args = args_for_line(encoded, dict(settings), first_name(user))
        validate_name(args.positionals[0], "job")
        validate_name(args.values["--election"], "election")
    except LeaderError as why:
        return LeaderCommandArguments(error=str(why))
    return LeaderCommandArguments(tuple(args.positionals), args.values, shell=args.command[0])


def _resolve_is_leader(args: list[str]) -> LeaderCommandArguments:
    options = read_question(args) or {}
    for name in ("--timeout", "--for") if options else ():
        duration_option_ms(options, name, 0)
    values = {name: value for name, value in options.items() if value is not None}
    return LeaderCommandArguments((values.pop("ELECTION", "default"),), values)


def _resolve_job(
    args: ParsedArguments | None, check: Callable[[ParsedArguments], str]
) -> LeaderCommandArguments:
    if args is None:
        return LeaderCommandArguments()
    wants_shell = bool(args.command) and requires_shell(args.command[0])
    return LeaderCommandArguments(tuple(args.positionals), args.values, check(args), wants_shell)


def _check_once(args: ParsedArguments) -> str:
    once.OnceCommandOptions(args)
    if args.command and requires_shell(args.command[0]):
        return shell_required_message((*args.positionals, "JOB")[0], args.command[0])
    if "-c" in args.values:
        check_line(args.values["-c"])
    validate_name(once.job_argument(args), "job")
    validate_name(args.values.get("--election", "default"), "election")
    return ""


def _check_run(args: ParsedArguments) -> str:
    for option in ("--grace", "--timeout"):
        args.milliseconds(option)
    if len(args.positionals) > 1:
        return f"one election at a time: leave out {args.positionals[1]!r}"
    return _shell_builtin_error(args.command[0])


def _check_fence(args: ParsedArguments) -> str:
    fence.file_argument(args)
    fence.refused_exit(args)
    args.milliseconds("--timeout")
    if "--term" in args.values:
        fence.term_argument(args)
    return _shell_builtin_error(args.command[0])


def _shell_builtin_error(word: str) -> str:
    missing = FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))
    return describe_exec_error(word, missing)[1] if requires_shell(word) else ""
