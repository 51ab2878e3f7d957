"""The packaged guide is usable at its installed location."""

import runpy
from pathlib import Path

import pytest

from tests.support.node import PROJECT
from tests.support.pages import broken_links


def test_links_of_the_installed_guide_resolve(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Relative links point to installed files and their headings."""
    monkeypatch.syspath_prepend(PROJECT / "packaging")
    runpy.run_path(str(PROJECT / "packaging" / "contents.py"))["add_guide"](tmp_path)
    pages = sorted(tmp_path.rglob("*.md"))
    assert tmp_path / "leader" / "manual" / "guide" / "crontab.md" in pages
    assert (tmp_path / "examples" / "prometheus" / "alerts.yml").is_file()
    assert [(page.name, link) for page in pages for link in broken_links(page)] == []
