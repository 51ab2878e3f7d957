"""The command that a user probably meant, when its words are right but their order or group is not."""

import shlex
from collections.abc import Container
from difflib import get_close_matches

SUBCOMMANDS = {
    "job": ("runs", "logs", "run", "stop", "catch-up", "disable", "enable", "clear"),
    "config": ("check", "show", "init", "set", "unset", "test-alert"),
}
"""The commands of each group. They are listed here because typer is slow to import."""
DISPLAY_VERBS = ("list", "ls", "show", "status", "history", "info")


def describe_misplaced_command(arguments: list[str], commands: Container[str]) -> str:
    """Return the error for invalid arguments if another command was obviously meant, or else "".

    `commands` has the names of the top-level commands.
    """
    words = _intended_arguments(arguments, commands)
    return f"there is no such command: did you mean `leader {shlex.join(words)}`?" if words else ""


def _intended_arguments(arguments: list[str], commands: Container[str]) -> list[str]:
    """Return the arguments that were probably meant, or none.

    `leader jobs [NAME]` shows jobs, and `leader job ACTION NAME` acts on one. Users mix up the two.
    """
    actions = SUBCOMMANDS["job"]
    match arguments:
        case ["job", word, *_] if word in actions or word.startswith("-"):
            pass  # `job logs` or `job --help`: the command exists, so its own error applies
        case ["jobs", action, *rest] if action in actions and _starts_with_name(rest):
            return ["job", action, *rest]  # `jobs logs backup`
        # `job list`, or `jobs show backup`. A lone `jobs status` asks for a job of that name.
        case ["job" | "jobs" as group, verb, *rest] if verb in DISPLAY_VERBS and (
            group == "job" or _starts_with_name(rest)
        ):
            return ["jobs", *rest]
        case ["job" | "jobs", name, action, *rest] if action in actions and not name.startswith("-"):
            return ["job", action, name, *rest]  # `job backup logs`
        case ["job", name, *rest] if not _is_mistyped_action(name, rest):
            return ["jobs", name, *rest]  # `job backup`
        case [command, *_] if command not in commands:  # `logs backup`, without its group
            return next(([group, *arguments] for group, names in SUBCOMMANDS.items() if command in names), [])
    return []


def _is_mistyped_action(word: str, rest: list[str]) -> bool:
    # All other actions need a job's name, so a lone `cleanup` is a job, and not a mistyped `clear`.
    return _starts_with_name(rest) or bool(get_close_matches(word, ["catch-up"], cutoff=0.8))


def _starts_with_name(words: list[str]) -> bool:
    return bool(words) and not words[0].startswith("-")
