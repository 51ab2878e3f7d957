"""Links in the README, the guide and the manual resolve."""

import re
from pathlib import Path

import pytest

from tests.support.node import PROJECT
from tests.support.pages import GUIDE, README

LINKING = [
    file for place in ("", "leader/**/", "examples/**/", "tests/**/") for file in PROJECT.glob(f"{place}*.md")
]
"""All Markdown files."""


def anchors(file: Path) -> set[str]:
    """Return the anchors of all headings in a file."""
    titles = re.findall(r"^#+ (.*)$", file.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles}


@pytest.mark.parametrize("file", sorted(LINKING), ids=lambda file: str(file.relative_to(PROJECT)))
def test_every_link_resolves(file: Path) -> None:
    """The file exists, and so does the heading."""
    for target in re.findall(r"\]\(([^)\s]+)\)", file.read_text()):
        if target.startswith("https://"):
            continue
        path, _, anchor = target.partition("#")
        destination = file.parent / path if path else file
        assert destination.exists(), target
        assert not anchor or anchor in anchors(destination), target


def test_the_readme_links_every_page_of_the_guide() -> None:
    """Its table has one row for each page."""
    linked = re.findall(
        r"^\| \[[^]]+\]\(leader/manual/guide/(\S+)\) \| .+ \|$", README.read_text(), re.MULTILINE
    )
    assert sorted(linked) == sorted(page.name for page in GUIDE.iterdir())


def test_manual_index_links_every_page() -> None:
    """This covers the guide and the command pages."""
    index = GUIDE.parent / "README.md"
    linked = {index.parent / path for path in re.findall(r"\]\(([^)#\s]+)", index.read_text())}
    assert set(index.parent.rglob("*.md")) - linked == {index}
