"""Converting Markdown to troff, with all special characters printed literally."""

import pytest

from leader.manual.troff import inline, markdown


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("plain words", "plain words"),
        ("`leader run` waits", "\\fBleader run\\fR waits"),
        ("a **must**", "a \\fBmust\\fR"),
        ("see [the file](there.md#part) `--to`", "see the file (\\fIthere.md\\fR) \\fB\\-\\-to\\fR"),
        ("see [below](#part)", "see below"),
        ("a \\ back", "a \\e back"),
        (".profile", "\\&.profile"),
        ("it's 5 → 2", "it\\(aqs 5 \\[u2192] 2"),
    ],
)
def test_inline_converts_markup_and_escapes_special_characters(text: str, expected: str) -> None:
    """Dots, dashes, quotes and non-ASCII characters must not act as troff commands."""
    assert inline(text) == expected


def test_markdown_chapter_converts_to_troff_macros() -> None:
    """Code keeps even its empty lines, and a table becomes a tagged list."""
    chapter = """\
## Part one

Two lines
of one paragraph.

- first
  goes on
- second

1. numbered

```sh
a

.b
```

| code | meaning |
| --- | --- |
| `0` | good |
"""
    assert list(markdown(chapter)) == [
        *('.SH "PART ONE"', ".PP", "Two lines of one paragraph."),
        *('.IP "\\(bu" 4', "first goes on", '.IP "\\(bu" 4', "second", '.IP "1." 4', "numbered"),
        *(".PP", ".nf", ".RS 4", "a", "", "\\&.b", ".RE", ".fi"),
        *(".TP", "\\fB0\\fR", "good"),
    ]
