"""The hints for commands whose words are misplaced."""

import pytest

from leader.cli.app import build
from leader.cli.main import COMMANDS, main
from leader.display.command_hints import SUBCOMMANDS


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("job report", "`leader jobs report`"),
        ("job cleanup --json", "`leader jobs cleanup --json`"),
        ("job list", "`leader jobs`"),
        ("job status report", "`leader jobs report`"),
        ("jobs show report", "`leader jobs report`"),
        ("job report logs", "`leader job logs report`"),
        ("jobs report run", "`leader job run report`"),
        ("jobs clear report", "`leader job clear report`"),
        ("jobs disable report --for 2h", "`leader job disable report --for 2h`"),
        ("logs report", "`leader job logs report`"),
        ("stop report", "`leader job stop report`"),
        ("test-alert", "`leader config test-alert`"),
        ("job rn report", "Did you mean 'run', 'runs'?"),
        ("job catchup", "Did you mean 'catch-up'?"),
        ("job logs", "missing argument 'JOB'"),
        ("job --json", "no such option"),
        ("jobs a b", "unexpected extra argument"),
        ("jobs run --wrong", "no such option: --wrong"),
        ("status logs report", "unexpected extra argument"),
    ],
)
def test_usage_error_names_the_intended_command(
    typed: str, expected: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """The last cases keep their own error, because no other command was meant."""
    assert main(typed.split()) == 2
    assert expected in capsys.readouterr().err


def test_listed_subcommands_are_those_of_the_application() -> None:
    """A new subcommand must get its hint too."""
    groups = {name: getattr(command, "commands", {}) for name, command in build(COMMANDS).commands.items()}
    assert {name: set(commands) for name, commands in groups.items() if commands} == {
        name: set(commands) for name, commands in SUBCOMMANDS.items()
    }
