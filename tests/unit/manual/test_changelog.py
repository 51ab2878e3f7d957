"""The changelog is short enough to read before an upgrade."""

from tests.support.node import PROJECT

MAX_WORDS = 1800


def test_changelog_stays_within_its_word_limit() -> None:
    """The newest version says what has changed, and each older one only what its user must still do."""
    assert len((PROJECT / "CHANGELOG.md").read_text().split()) <= MAX_WORDS
