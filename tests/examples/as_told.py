"""Helpers that run an example on a node with the command in its header, filling in uppercase placeholders."""

import os
import shlex
import sys
from collections.abc import Mapping

from tests.support import processes
from tests.support.examples import example, header_of
from tests.support.node import Node, ProcessResult


def documented_command(path: str, words: Mapping[str, object]) -> str:
    """Return the command in the header's second line, with these placeholders replaced."""
    line = header_of(path)[1].removeprefix("Run: ")
    for word, meant in words.items():
        assert word in line, f"{word} does not stand in: {line}"
        line = line.replace(word, shlex.quote(str(meant)))
    return line


def run_as_documented(node: Node, path: str, words: Mapping[str, object]) -> ProcessResult:
    """Run an example's documented command in the node's environment."""
    return shell(node, documented_command(path, words))


def shell(node: Node, line: str) -> ProcessResult:
    """Run a shell command in the node's environment."""
    return processes.run(["sh", "-c", line], environment_of(node))


def run_unguarded(node: Node, path: str, *words: object, term: int) -> ProcessResult:
    """Run an example without a guard, with `LEADER_TERM` set."""
    environment = environment_of(node) | {"LEADER_TERM": str(term)}
    return processes.run([str(example(path)), *map(str, words)], environment)


def environment_of(node: Node) -> dict[str, str]:
    """Return the node's environment, with this checkout's `leader` first in PATH."""
    folder = node.directory / "bin"
    if not folder.exists():
        folder.mkdir()
        program = folder / "leader"
        program.write_text(f'#!/bin/sh\nexec {sys.executable} -m leader "$@"\n')
        program.chmod(0o755)
    return {**node.base_environment(), **node.environment, "PATH": f"{folder}:{os.environ['PATH']}"}
