"""The options declared for help and completion match those of the hand-written parsers."""

import importlib
import re

import pytest

from leader import fastpath
from leader.cli.app import build
from leader.cli.main import COMMANDS, QUICK
from leader.errors import UsageError
from leader.guards import fence, once, run


def parser_options(command: str) -> dict[str, bool]:
    """Map each option of the command's real parser to whether it is a flag."""
    if command in QUICK:
        return probe_options(command)
    if command == "is-leader":
        assert fastpath.parse_arguments(["-v"]) == fastpath.parse_arguments(["--verbose"])
        names = [name for name in fastpath.parse_arguments([]) or () if name.startswith("-")]
        return {name: name not in fastpath.VALUE_OPTIONS for name in (*names, "-v")}
    with_value, flags = {
        "once": (once.WITH_VALUE, once.FLAGS),
        "run": (run.WITH_VALUE, run.FLAGS),
        "fence": (fence.WITH_VALUE, ()),
    }[command]
    return dict.fromkeys(with_value, False) | dict.fromkeys(flags, True)


def probe_options(command: str) -> dict[str, bool]:
    """Read the option names from a usage error, then try each with a value."""
    main = importlib.import_module(QUICK[command]).main

    def is_flag(option: str) -> bool:
        try:
            main([command, f"{option}=1", "--help"])
        except UsageError:
            return True
        return False

    with pytest.raises(UsageError) as error:
        main([command, "--unknown"])
    names = set(re.findall(r"(?<= )--?[a-z][a-z-]*", str(error.value))) - {"--unknown", "--help"}
    return {name: is_flag(name) for name in names}


@pytest.mark.parametrize(
    "command", [name for name, (module, _) in COMMANDS.items() if module == "leader.cli.quick_help"]
)
def test_help_declares_exactly_the_options_of_the_parser(command: str) -> None:
    """Both have the same option names and agree on which of them take a value."""
    parameters = build([command]).commands[command].params
    declared = {name: option.is_flag for option in parameters for name in option.opts if name.startswith("-")}
    assert declared == parser_options(command)
