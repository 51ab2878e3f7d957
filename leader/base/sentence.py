"""Sentences that know which of their words are names and times, so that each reader gets its own form.

    text = Sentence(t"{name:node} has been paused since {utc_iso(at_ms):time}")

As a string, for a pipe, an alert or JSON, that is "web1.example.com has been paused since
2026-01-31T12:00:00Z". A screen calls `reword`, and shows "web1 has been paused since 2026-01-31 13:00:00
CET". No code has to search the words of a finished sentence.

`MARKS` lists what an interpolation can be marked as. The plural, as in `{names:nodes}`, takes a list. Leave a
name unmarked where it must stay exact, as in a command. A t-string, `+`, `join` and `fill` keep the marks of
the sentences that they combine. An f-string or a method of `str` gives plain text.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from string import Formatter
from typing import Any, NamedTuple, Self
lazy from string.templatelib import Template

from leader.base.plurals import MAX_LISTED_NAMES

MARKS = "node", "server", "job", "election", "time", "limit"
"""A `time` is in UTC, as from `utc_iso`. A `limit` is the duration that a slow run has exceeded."""


class Mention(NamedTuple):
    """A part of a sentence that some readers want in another form. `text` is that of pipes and alerts."""

    kind: str
    text: str


type Part = str | Mention


class Sentence(str):
    """A string that is joined from plain text and mentions, and remembers those parts."""

    __slots__ = ("parts",)
    parts: tuple[Part, ...]

    def __new__(cls, *pieces: Template | Part) -> Self:
        """Join t-strings, sentences, plain text and mentions."""
        parts = tuple([*_split(piece) for piece in pieces])
        sentence = super().__new__(
            cls, "".join([each if isinstance(each, str) else each.text for each in parts])
        )
        sentence.parts = parts
        return sentence

    def __add__(self, other: str) -> Sentence:
        return Sentence(self, other)

    def __radd__(self, other: str) -> Sentence:
        return Sentence(other, self)


def parts_of(text: str) -> tuple[Part, ...]:
    """Return the parts of a sentence. Plain text is a single part."""
    return text.parts if isinstance(text, Sentence) else (text,)


def reword(text: str, **words_by_kind: Callable[[str], Part]) -> Sentence:
    """Replace the mentions of these kinds with the reader's own words, and keep all others."""
    return Sentence(
        *(
            words_by_kind[part.kind](part.text)
            if isinstance(part, Mention) and part.kind in words_by_kind
            else part
            for part in parts_of(text)
        )
    )


def join(separator: str, texts: Iterable[str]) -> Sentence:
    """Join the texts that are not empty."""
    return Sentence(*[*(separator, text) for text in texts if text][1:])


def fill(template: str, **values: object) -> Sentence:
    """Format a template like `str.format`, but with the marks of a t-string: "start cron on {node:node}"."""
    pieces: list[Part] = []
    for text, name, mark, _ in Formatter().parse(template):
        pieces += [text, *_interpolate(values[name], mark or "")] if name else [text]
    return Sentence(*pieces)


def list_mentions(kind: str, names: Sequence[str], limit: int = MAX_LISTED_NAMES) -> Sentence:
    """List names like `list_names`, as in "a, b, c and 2 more", and mark each."""
    more = len(names) - limit
    listed = join(", ", (Sentence(Mention(kind, name)) for name in names[:limit]))
    return listed + f" and {more} more" if more > 0 else listed


def nodes_are(names: Sequence[str]) -> Sentence:
    """List nodes with their verb, such as "a is" or "a, b are"."""
    return Sentence(t"{names:nodes} {'is' if len(names) == 1 else 'are'}")


def _split(piece: Template | Part) -> Iterator[Part]:
    if isinstance(piece, Mention):
        yield piece
    elif isinstance(piece, str):
        yield from filter(None, parts_of(piece))
    else:
        for item in piece:
            yield from (item,) if isinstance(item, str) else _interpolate(item.value, item.format_spec)


def _interpolate(value: Any, mark: str) -> Sequence[Part]:  # noqa: ANN401 - whatever a t-string may have
    if mark in MARKS:
        return [Mention(mark, value)]
    if mark[:-1] in MARKS:
        return list_mentions(mark[:-1], value).parts
    return value.parts if isinstance(value, Sentence) and not mark else [format(value, mark)]
