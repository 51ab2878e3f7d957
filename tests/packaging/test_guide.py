"""The packaged guide is usable at its installed location."""

import re
import runpy
from pathlib import Path

import pytest

from tests.support.node import PROJECT


def test_links_of_the_installed_guide_resolve(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Relative links point to installed files. The changelog is exempt: the distribution sets its path."""
    monkeypatch.syspath_prepend(PROJECT / "packaging")
    runpy.run_path(str(PROJECT / "packaging" / "contents.py"))["add_guide"](tmp_path)
    pages = sorted(tmp_path.rglob("*.md"))
    assert tmp_path / "leader" / "manual" / "guide" / "crontab.md" in pages
    assert (tmp_path / "examples" / "prometheus" / "alerts.yml").is_file()
    for page in pages:
        for target in re.findall(r"\]\(([^)#\s]+)[^)]*\)", page.read_text()):
            is_elsewhere = target.startswith("https://") or target.endswith("CHANGELOG.md")
            assert is_elsewhere or (page.parent / target).exists(), f"{page}: {target}"
