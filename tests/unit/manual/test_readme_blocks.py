"""Links in the README, the guide and the manual resolve."""

import re
from pathlib import Path

import pytest

from tests.support.node import PROJECT
from tests.support.pages import GUIDE, README

LINKING = [
    file for place in ("", "leader/**/", "examples/**/", "tests/**/") for file in PROJECT.glob(f"{place}*.md")
]
"""All that is written in Markdown."""


def anchors(file: Path) -> set[str]:
    """What can stand behind # in a link to a text."""
    titles = re.findall(r"^#+ (.*)$", file.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles}


@pytest.mark.parametrize("file", sorted(LINKING), ids=lambda file: str(file.relative_to(PROJECT)))
def test_every_link_leads_somewhere(file: Path) -> None:
    """To a file of the project, and to a heading in it."""
    for target in re.findall(r"\]\(([^)\s]+)\)", file.read_text()):
        if target.startswith("https://"):
            continue
        path, _, anchor = target.partition("#")
        there = file.parent / path if path else file
        assert there.exists(), target
        assert not anchor or anchor in anchors(there), target


def test_the_readme_links_every_page_of_the_guide() -> None:
    """With a line on what it answers; nobody finds a page that nothing leads to."""
    linked = re.findall(
        r"^\| \[[^]]+\]\(leader/manual/guide/(\S+)\) \| .+\? \|$", README.read_text(), re.MULTILINE
    )
    assert sorted(linked) == sorted(page.name for page in GUIDE.iterdir())
