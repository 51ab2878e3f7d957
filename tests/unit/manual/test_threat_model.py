"""Each guarantee of the threat model in SECURITY.md cites a test that exists."""

import re

from tests.support.node import PROJECT

MODEL = (PROJECT / "leader/SECURITY.md").read_text().partition("\n## Threat model\n")[2].partition("\n## ")[0]
GUARANTEE = re.compile(r"^- .*\n(?:  .*\n)*", re.MULTILINE)
CITATION = re.compile(r"`([\w/]+\.py)::(\w+)`")


def is_defined(file: str, name: str) -> bool:
    """Return whether a file under `tests/` defines this test."""
    path = PROJECT / "tests" / file
    return path.is_file() and bool(re.search(rf"(?m)^(async )?def (?=test_){name}\(", path.read_text()))


def test_every_guarantee_cites_an_existing_test() -> None:
    """After renaming a test, rename it in the threat model too."""
    guarantees = GUARANTEE.findall(MODEL)
    assert guarantees
    assert [guarantee for guarantee in guarantees if not CITATION.search(guarantee)] == []
    citations = CITATION.findall(MODEL)
    assert len(citations) == MODEL.count("::")
    assert [citation for citation in citations if not is_defined(*citation)] == []
    # A guarantee outside the lists would need no test.
    assert re.findall(r".*\b(?:cannot|never)\b.*", GUARANTEE.sub("", MODEL)) == []
