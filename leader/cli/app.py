"""Build and run the typer application with a chosen subset of the commands."""

import gc
from collections.abc import Container, Iterable
from importlib import import_module
from typing import Any

import typer.main
from typer._completion_classes import FishComplete
from typer.core import TyperArgument, TyperCommand

from leader.cli import COMMANDS
from leader.errors import UsageError

DURATIONS = "D is a duration, such as 500ms, 10s, 2m, 1h30m or 7d."


class PlainHelpCommand(TyperCommand):
    """A command whose help writes arguments as the manual does, without typer's braces and Python types."""

    def collect_usage_pieces(self, ctx: Any) -> list[str]:  # noqa: ANN401 - typer's internal context type
        """Return the words of the usage line, such as `[OPTIONS] KEY [VALUE…]`."""
        arguments = (each for each in self.get_params(ctx) if isinstance(each, TyperArgument))
        return [
            "[OPTIONS]",
            *(_placeholder(each) if each.required else f"[{_placeholder(each)}]" for each in arguments),
        ]

    def format_options(self, ctx: Any, formatter: Any) -> None:  # noqa: ANN401 - typer's internal types
        """Write the lists of arguments and options. If one takes a duration, the epilog explains it."""
        if any(parameter.metavar == "D" for parameter in self.params):
            self.epilog = DURATIONS
        arguments, options = [], []
        for parameter in self.get_params(ctx):
            record = parameter.get_help_record(ctx)
            if record and isinstance(parameter, TyperArgument):
                arguments.append((_placeholder(parameter), record[1]))
            elif record:
                options.append(record)
        for title, records in (("Arguments", arguments), ("Options", options)):
            if records:
                with formatter.section(title):
                    formatter.write_dl(records)


def _placeholder(argument: TyperArgument) -> str:
    return str(argument.metavar).removesuffix("…") + ("" if argument.nargs == 1 else "…")


def run(arguments: list[str], names: Iterable[str]) -> object:
    """Run the command line `arguments` with typer, and return the command's result.

    Only the subcommands listed in `names` are imported.

    Raises:
        UsageError: the command or its arguments are invalid.
    """
    command = build(names)
    gc.freeze()
    gc.enable()  # imports are done, and some commands run for days
    try:
        return command(args=arguments, standalone_mode=False, prog_name="leader")
    except typer.TyperException as error:
        help_hint = " ".join(["leader", *command_path(command, arguments), "--help"])
        raise UsageError(format_usage_error(error, f"`{help_hint}`")) from None


def command_path(command: object, arguments: list[str]) -> list[str]:
    """Return the subcommand names at the start of `arguments`, such as `["job", "run"]`.

    Usage messages need them, because some typer errors do not say which subcommand failed.
    """
    subcommands = getattr(command, "commands", {})
    return (
        [arguments[0], *command_path(subcommands[arguments[0]], arguments[1:])]
        if arguments and arguments[0] in subcommands
        else []
    )


def format_usage_error(error: typer.TyperException, help_hint: str) -> str:
    """Format a typer error message, and append "see `help_hint`" with suitable punctuation."""
    message = error.format_message()
    text = message[:1].lower() + message[1:]
    return f"{text} See {help_hint}" if text.endswith("?") else f"{text.rstrip('.')}: see {help_hint}"


def print_completions(line: str) -> None:
    """Print what may complete a shell's `line`, one to a line, with any help after a tab.

    Typer's own output would take the help for rich's markup, and wrap it.
    """
    command = build(COMMANDS, imported=line.split()[1:2])
    completer = FishComplete(command, {}, "leader", "")  # it reads the line from the environment too
    for item in completer.get_completions(*completer.get_completion_args()):
        print(f"{item.value}\t{item.help}" if item.help else item.value)


def build(names: Iterable[str], imported: Container[str] = COMMANDS) -> Any:  # noqa: ANN401 - typer's type
    """Build the typer application with only the named commands.

    A command that is not in `imported` has only its name and summary. That suffices to complete it, and
    importing all commands would take a second for each Tab.
    """
    app = typer.Typer(
        name="leader",
        rich_markup_mode=None,
        add_completion=False,  # the packages install the scripts of `manual/completions.py`
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    app.callback()(top_level)
    for name in names:
        module, short_help = COMMANDS[name]
        command = getattr(import_module(module), name.replace("-", "_")) if name in imported else lambda: None
        if isinstance(command, typer.Typer):
            for subcommand in command.registered_commands:
                subcommand.cls = PlainHelpCommand
            app.add_typer(command, name=name, short_help=short_help)
        else:
            app.command(name=name, short_help=short_help, cls=PlainHelpCommand)(command)
    return typer.main.get_command(app)


# `run` in `main.py` answers --version, so the option is declared only for the manual and completion.
def top_level(version: bool = typer.Option(False, "--version", help="Print the version.")) -> None:
    """A leader election agent without Kubernetes."""  # noqa: D401 - the first line of `leader --help`
