"""Which words only a shell knows."""

import pytest

from leader.jobs.start import requires_shell


@pytest.mark.parametrize(
    "word", ["cd", ".", "exec", "A=1", "_a1=", "PATH=/usr/bin:/bin", "[[", "!", "cd /srv", "a && b", "a; b"]
)
def test_words_of_the_shell(word: str) -> None:
    """No program can be started by them."""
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
def test_words_that_can_be_a_programs(word: str) -> None:
    """They are looked for when the job starts, as ever."""
    assert not requires_shell(word)
