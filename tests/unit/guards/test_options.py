"""The parser for the options of the job commands."""

import pytest

from leader.errors import UsageError
from leader.guards.options import ParsedArguments, parse_job_arguments


def parse(line: str) -> ParsedArguments | None:
    """Parse the words of a line, for a command with a few options and one flag."""
    return parse_job_arguments(line.split(), ("--wait", "--code", "--log", "-c"), ("--force",))


@pytest.mark.parametrize(
    ("line", "positionals", "values", "command"),
    [
        ("-- work", [], {}, ["work"]),
        ("a b -- work --wait 1s -- -h", ["a", "b"], {}, ["work", "--wait", "1s", "--", "-h"]),
        ("--wait 1s a --force -- work", ["a"], {"--wait": "1s", "--force": ""}, ["work"]),
        ("--wait=a=b -- work", [], {"--wait": "a=b"}, ["work"]),
        ("--wait= a -c work", ["a"], {"--wait": "", "-c": "work"}, []),
        ("-c=work", [], {"-c": "work"}, []),
    ],
)
def test_command_line_is_split_into_positionals_options_and_command(line, positionals, values, command):
    """Everything after the first `--` belongs to the command."""
    args = parse(line)
    assert (args.positionals, args.values, args.command) == (positionals, values, command)


@pytest.mark.parametrize("line", ["-h", "a --help -- work"])
def test_request_for_help_returns_none(line):
    """The full command line then prints the help."""
    assert parse(line) is None


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("a", "no command is given"),
        ("a --", "no command is given"),
        ("-c work -- work", "there are two commands"),
        ("-- --wait=1s work", "--wait comes after --"),
        ("-- --force work", "--force comes after --"),
        ("--wait", "--wait needs a value"),
        ("--wait -- work", "--wait needs a value"),
        ("--force=yes -- work", "--force takes no value"),
        ("-x -- work", "there is no option '-x': there are --code, --force, --log, --wait, -c;"),
    ],
)
def test_invalid_command_line_is_a_usage_error(line, message):
    """The message names the mistake."""
    with pytest.raises(UsageError, match=message):
        parse(line)


def test_values_are_converted_and_have_defaults():
    """An exit code may be as high as 254."""
    given, absent = parse("--wait 2s --code 254 --log JSON -- work"), parse("-- work")
    assert (given.milliseconds("--wait"), given.exit_code("--code", 9), given.log_style()) == (
        2000,
        254,
        "json",
    )
    assert (absent.milliseconds("--wait"), absent.exit_code("--code", 0), absent.log_style()) == (
        None,
        0,
        "text",
    )


@pytest.mark.parametrize("option", ["--wait=soon", "--code=255", "--code=-1", "--log=xml"])
def test_invalid_value_is_a_usage_error_that_names_its_option(option):
    """The value is checked when it is read."""
    args = parse(f"{option} -- work")
    with pytest.raises(UsageError, match=option.partition("=")[0]):
        _ = args.milliseconds("--wait"), args.exit_code("--code", 0), args.log_style()
