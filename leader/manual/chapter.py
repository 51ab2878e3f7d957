"""The written part of the reference: each command's examples, formats, limits and exit codes.

A chapter is Markdown in `chapters/NAME.md.in`. It goes into the command's man page and into the reference, so
its links are relative to `guide/`.
"""

from pathlib import Path

from leader.manual.findings import render_findings

CHAPTERS = Path(__file__).with_name("chapters")


def read_chapter(name: str) -> str:
    """Return the chapter of a command, or of `configuration`, with its generated parts filled in."""
    text = (CHAPTERS / f"{name}.md.in").read_text(encoding="utf-8")
    return text.replace("{findings}", render_findings()) if "{findings}" in text else text
