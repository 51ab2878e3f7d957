"""The README's pictures are portable SVG files without external resources or local details."""

import re
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

PICTURES = sorted((Path(__file__).parents[2] / "leader" / "manual" / "pictures").glob("*.svg"))
EXPECTED_TEXT = {
    "how-it-works.svg": "watch whether the",
    "overview.svg": "runs the jobs",
    "page.svg": "OK: cluster prod has no problems",
    "status.svg": "prod: backup failed on web",
    "top.svg": "3 of 3, 2 needed",
}
"""A text that each picture must contain."""


def text_of(picture: Path) -> str:
    """Return all text in an SVG file."""
    return "".join(ET.parse(picture).getroot().itertext()).replace("\N{NO-BREAK SPACE}", " ")  # noqa: S314


def test_every_picture_has_expected_text_entry() -> None:
    """`make pictures` generates the screenshots; two pictures are diagrams."""
    assert {picture.name for picture in PICTURES} == EXPECTED_TEXT.keys()


@pytest.mark.parametrize("picture", PICTURES, ids=lambda picture: picture.name)
def test_picture_has_expected_text_and_no_local_paths_or_urls(picture: Path) -> None:
    """It must reveal nothing about the machine that generated it."""
    assert EXPECTED_TEXT[picture.name] in text_of(picture)
    source = picture.read_text().replace("SHELL=/usr/bin/leader-once", "")  # the same on every machine
    assert not re.search(r"(?:^|[\s(\"'=])/(?:tmp|home|root|var|run|usr)\b", source)
    assert set(re.findall(r"https?://[\w./-]+", picture.read_text())) <= {
        "http://www.w3.org/2000/svg",
        "https://www.textualize.io",
    }
