"""The user documentation (README, guide and configuration page) and its code blocks."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.node import PROJECT

README = PROJECT / "README.md"
GUIDE = PROJECT / "leader" / "manual" / "guide"
CONFIGURATION = GUIDE.parent / "configuration.md"
PAGES = (README, CONFIGURATION, *sorted(GUIDE.glob("*.md")))


@dataclass(frozen=True, slots=True)
class Block:
    """A code block and its location."""

    page: Path
    section: str
    language: str
    text: str


def blocks_of(page: Path) -> Iterator[Block]:
    """Yield a Markdown page's code blocks in order, each with its second-level heading."""
    section = ""
    for part in re.split(r"^(## .*|```[\s\S]*?^```)$", page.read_text(), flags=re.MULTILINE):
        if part.startswith("## "):
            section = part.removeprefix("## ")
        elif part.startswith("```"):
            language, _, text = part.removeprefix("```").removesuffix("```").partition("\n")
            yield Block(page, section, language, text)


def blocks(language: str, section: str = "") -> list[str]:
    """Return the text of all code blocks in one language, optionally limited to one section."""
    found = (block for page in PAGES for block in blocks_of(page))
    return [block.text for block in found if block.language == language and section in ("", block.section)]


def all_pages_text() -> str:
    """Return the text of all pages."""
    return "\n".join(page.read_text() for page in PAGES)
