"""`requires_shell`: which command words only a shell can run."""

import pytest

from leader.guards.start import requires_shell


@pytest.mark.parametrize(
    "word", ["cd", ".", "exec", "A=1", "_a1=", "PATH=/usr/bin:/bin", "[[", "!", "cd /srv", "a && b", "a; b"]
)
def test_shell_builtins_and_syntax_require_shell(word: str) -> None:
    """They do not name a program."""
    assert requires_shell(word)


@pytest.mark.parametrize(
    "word",
    [
        "[",
        "test",
        "env",
        "nice",
        "echo",
        "true",
        "./a=b",
        "1=2",
        "=",
        "a-b=c",
        "",
        "time",
        "command",
        "täg=1",
        "/srv/a program",
        "cd-rip",
    ],
)
def test_possible_program_names_do_not_require_shell(word: str) -> None:
    """They are looked up as usual when the job starts."""
    assert not requires_shell(word)
