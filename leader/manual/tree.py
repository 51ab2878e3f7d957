"""What does the command line offer? Its commands, their words and help, for manual and completion.

Read from the same declarations that `--help` is made of, so that neither can say anything else.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from leader.cli.app import build
from leader.cli.main import COMMANDS

NAMES = ("ELECTION", "NODE", "JOB")
"""What `leader status` lists under these headings, asked when it is completed."""
FILES = ("FILE", "PATH")


@dataclass(frozen=True, slots=True)
class WordKind:
    """What a word is: one of the names that the agent knows, a file, one of some words, or nobody knows."""

    names: str = ""
    is_file: bool = False
    choices: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Option:
    """One option: its names, the short one first; what its value is called, empty for a flag; its default."""

    names: tuple[str, ...]
    metavar: str
    help: str
    default: str


HELP = Option(("-h", "--help"), "", "Show this message and exit.", "")
"""The one that typer adds by itself."""


@dataclass(frozen=True, slots=True)
class Argument:
    """One word without a name: what it is called, whether it may be left out or be many, and its default."""

    metavar: str
    help: str
    is_required: bool
    is_many: bool
    default: str


@dataclass(frozen=True, slots=True)
class Command:
    """One command, such as `leader config check`: a line on it, its help in paragraphs, and what it takes."""

    path: tuple[str, ...]
    short: str
    paragraphs: tuple[str, ...]
    arguments: tuple[Argument, ...]
    options: tuple[Option, ...]
    commands: tuple["Command", ...]

    @property
    def name(self) -> str:
        """The last word."""
        return self.path[-1]

    @property
    def first_argument(self) -> Argument | None:
        """The first that is no command behind --, which has words of its own."""
        return next((one for one in self.arguments if not one.metavar.startswith("-- ")), None)

    def leaves(self) -> Iterator["Command"]:
        """Every command below that takes words of its own, those within others too."""
        for command in self.commands:
            yield from command.commands or (command,)


def read_tree() -> Command:
    """The whole of it, from `leader` down."""
    return _command(("leader",), build(COMMANDS))


def kind_of(metavar: str) -> WordKind:
    """What a word that is called so is."""
    word = metavar.rstrip("…")
    if word in NAMES:
        return WordKind(names=word)
    return WordKind(is_file=word in FILES, choices=tuple(word.split("|")) if "|" in word else ())


def _command(path: tuple[str, ...], command: Any) -> Command:  # noqa: ANN401 - typer's own kind of command
    paragraphs = tuple(" ".join(part.split()) for part in (command.help or "").split("\n\n"))
    within = getattr(command, "commands", {})
    return Command(
        path,
        command.short_help or paragraphs[0],
        paragraphs,
        tuple(_argument(one) for one in command.params if one.param_type_name == "argument"),
        (*(_option(one) for one in command.params if one.param_type_name == "option"), HELP),
        tuple(_command((*path, name), one) for name, one in within.items()),
    )


def _option(option: Any) -> Option:  # noqa: ANN401
    names = tuple(sorted(option.opts, key=len))
    default = "" if option.is_flag or option.default in (None, "", []) else str(option.default)
    return Option(names, "" if option.is_flag else option.metavar or "VALUE", option.help or "", default)


def _argument(argument: Any) -> Argument:  # noqa: ANN401
    metavar = argument.metavar or argument.name.upper()
    is_many = argument.nargs != 1
    default = "" if is_many else str(argument.default or "")
    return Argument(metavar, argument.help or "", argument.required, is_many, default)
