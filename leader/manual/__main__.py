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
    """The scripts of all shells, by the names under which the shells look for them."""
    return {"leader.bash": bash.script(tree), "_leader": zsh.script(tree), "leader.fish": fish.script(tree)}


def front(_tree: Command) -> dict[str, str]:
    """What `leader --help` says, written down: to say it afresh, every command would have to be loaded."""
    with redirect_stdout(StringIO()) as said:
        run(["--help"], COMMANDS)
    return {"help.txt": said.getvalue()}


KINDS = {"man": pages, "completions": completions, "reference": reference, "help": front}


def main(words: list[str]) -> None:
    """Write the kind of files that the first word names into the directory that the second one names."""
    parser = argparse.ArgumentParser(prog="python -m leader.manual", description=__doc__)
    parser.add_argument("kind", choices=KINDS)
    parser.add_argument("directory", type=Path)
    asked = parser.parse_args(words)
    asked.directory.mkdir(parents=True, exist_ok=True)
    for name, text in KINDS[asked.kind](read_tree()).items():
        (asked.directory / name).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(sys.argv[1:])
