"""The example files and their two-line headers: a description and the command to run."""

import ast
import json
from collections.abc import Iterator
from pathlib import Path

from tests.support.node import PROJECT

EXAMPLES = PROJECT / "examples"
INDEX = EXAMPLES / "README.md"
EXCLUDED_DIRECTORIES = {"__pycache__", "pictures"}
COMMENTS = ("# ", "-- ", "// ")
BEFORE_A_HEADER = ("#!", "#cloud-config", "---")
"""Prefixes of lines that must precede the header when present."""


def example(path: str) -> Path:
    """Return the path of an existing file under `examples/`."""
    found = EXAMPLES / path
    assert found.is_file(), f"there is no example {path}"
    return found


def all_examples() -> list[str]:
    """Return all example paths relative to `examples/`, excluding pictures and READMEs."""
    paths = (file.relative_to(EXAMPLES) for file in EXAMPLES.rglob("*") if file.is_file())
    return sorted(
        str(path) for path in paths if path.name != "README.md" and not EXCLUDED_DIRECTORIES & set(path.parts)
    )


def header_of(path: str) -> tuple[str, str]:
    """Return an example's two header lines, with an empty string for a missing one."""
    lines = _first_lines(example(path))
    return next(lines, ""), next(lines, "")


def _first_lines(file: Path) -> Iterator[str]:
    text = file.read_text()
    if file.suffix == ".py":
        described = ast.get_docstring(ast.parse(text)) or ""
        return (line.strip() for line in described.splitlines() if line.strip())
    if file.suffix == ".json":
        return iter(str(json.loads(text).get("description", "")).splitlines())
    return _first_comments(text.splitlines())


def _first_comments(lines: list[str]) -> Iterator[str]:
    for line in lines:
        if line.startswith(BEFORE_A_HEADER):
            continue
        if not line.startswith(COMMENTS):
            return
        yield line.partition(" ")[2].strip()
