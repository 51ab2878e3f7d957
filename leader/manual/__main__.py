"""Writes man pages, completions or the reference into a folder: `python -m leader.manual man build/man`."""

import argparse
import sys
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path

from leader.cli.app import run
from leader.cli.main import COMMANDS
from leader.manual import bash, fish, zsh
from leader.manual.pages import pages
from leader.manual.reference import reference
from leader.manual.tree import Command, read_tree


def completions(tree: Command) -> dict[str, str]:
    """Return the completion scripts, keyed by the file name that each shell expects."""
    return {"leader.bash": bash.script(tree), "_leader": zsh.script(tree), "leader.fish": fish.script(tree)}


def front(_tree: Command) -> dict[str, str]:
    """Pre-render `leader --help`, which would otherwise have to import every command."""
    with redirect_stdout(StringIO()) as said:
        run(["--help"], COMMANDS)
    return {"help.txt": said.getvalue()}


KINDS = {"man": pages, "completions": completions, "reference": reference, "help": front}


def main(words: list[str]) -> None:
    """Generate the kind of files named by the first argument in the directory named by the second."""
    parser = argparse.ArgumentParser(prog="python -m leader.manual", description=__doc__)
    parser.add_argument("kind", choices=KINDS)
    parser.add_argument("directory", type=Path)
    asked = parser.parse_args(words)
    asked.directory.mkdir(parents=True, exist_ok=True)
    for name, text in KINDS[asked.kind](read_tree()).items():
        (asked.directory / name).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(sys.argv[1:])
