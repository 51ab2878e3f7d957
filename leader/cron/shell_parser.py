"""Parse a shell line into a tree of commands with source offsets.

Only the grammar that fits on one line is supported; other syntax raises an error. The module is independent
of crontabs. Source: POSIX, Shell Command Language, 2.10.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property

SIGN = re.compile(
    r"(?P<redirect>\d*+(?:>>|>\||>&|<&|<<<|<<|<>|>|<))|(?P<operator>&&|\|\||;;|[;|&()\n])", re.DOTALL
)
BOTH_STREAMS = re.compile(r"(?P<redirect>&>>?)(?P<operator>)")
BLANKS = re.compile(r"(?:[ \t]|\\\n)*+")
PLAIN = re.compile(r"""[^ \t\n;|&()<>"'\\$`]+""")
IN_QUOTES = re.compile(r"""[^"\\$`]+""")
IN_BRACKETS = re.compile(r"""[^()"'\\$`]+""")
BACKTICKS = re.compile(r"`(?:[^`\\]|\\.)*+`", re.DOTALL)
ENDS_WORD = frozenset(" \t\n;|&()<>")
CLOSERS = frozenset({"then", "elif", "else", "fi", "do", "done", "esac", "}", ")", ";;", ""})
DEEPEST = 40


class NotRead(Exception):
    """A shell line is invalid or uses syntax that this parser does not support."""


@dataclass(frozen=True)
class Edit:
    """A replacement for a range of characters in a line."""

    start: int
    end: int
    text: str


@dataclass(frozen=True)
class Text:
    """Shell text with the offset of each character in the original line."""

    text: str
    places: Sequence[int]

    def instead(self, start: int, end: int, text: str) -> Edit:
        """Return an edit of the original line that replaces this range with `text`."""
        return Edit(self.places[start], self.places[end - 1] + 1, text)

    def behind(self, at: int, text: str) -> Edit:
        """Return an edit of the original line that inserts `text` after the character at `at - 1`."""
        place = self.places[at - 1] + 1
        return Edit(place, place, text)


@dataclass(frozen=True)
class Word:
    """A word, operator or redirection as written, with its offsets."""

    raw: str
    start: int
    end: int
    kind: str = "word"

    @cached_property
    def text(self) -> str:
        """The word without its quotes; expansions are left as written."""
        if not set("\"'\\") & set(self.raw):
            return self.raw
        return unquote(Text(self.raw, range(len(self.raw)))).text

    @property
    def is_expanded(self) -> bool:
        """Whether the word is subject to shell expansion."""
        return self.raw[:1] != "'" and bool(set("$`*?[~{") & set(self.raw))


@dataclass
class Simple:
    """A simple shell command: a program, its arguments and its redirections."""

    words: list[Word] = field(default_factory=list)
    redirects: list[str] = field(default_factory=list)


@dataclass
class Compound:
    """A `{`, `(`, `if`, `while`, `until`, `for` or `case` command with its command lists in order."""

    kind: str
    lists: list["Sequel"] = field(default_factory=list)
    redirects: list[str] = field(default_factory=list)


@dataclass
class Pipeline:
    """A pipeline and the operator after it: `&&`, `||`, `;`, `&`, a newline, or none at the end."""

    parts: list[Simple | Compound]
    is_negated: bool
    pipes: list[int]
    """The offset of each `|`."""
    operator: str = ""
    start: int = 0
    """The offset of the operator."""


@dataclass
class Sequel:
    """A sequence of pipelines; `end` is the offset after the last word."""

    steps: list[Pipeline] = field(default_factory=list)
    end: int = 0


def parse(text: str, *, is_dash: bool) -> Sequel:
    """Parse a shell line.

    dash reads `&>` as `&` followed by a redirection; other shells read it as one redirection.

    Raises:
        ShellSyntaxError: the line is invalid or uses unsupported syntax.
    """
    reader = _Reader(list(_words(text, is_dash=is_dash)))
    found = reader.sequel(0)
    if reader.next:
        raise NotRead(f"{reader.next!r} closes nothing")
    return found


def unquote(text: Text, start: int = 0, end: int | None = None) -> Text:
    """Remove shell quoting from a range of text, keeping the source offsets."""
    letters, places = [], []
    at, quote, end = start, "", len(text.text) if end is None else end
    while at < end:
        sign, following = text.text[at], text.text[at + 1 : min(at + 2, end)]
        if sign in "\"'" and quote in ("", sign):
            quote = "" if quote else sign
        else:
            if sign == "\\" and following and (not quote or (quote == '"' and following in '$`"\\')):
                at += 1
            letters.append(text.text[at])
            places.append(text.places[at])
        at += 1
    return Text("".join(letters), places)


def _words(text: str, *, is_dash: bool) -> Iterator[Word]:
    """Yield the words, operators and redirections before any comment."""
    at = 0
    while (at := _behind(BLANKS, text, at)) < len(text) and text[at] != "#":
        sign = (None if is_dash else BOTH_STREAMS.match(text, at)) or SIGN.match(text, at)
        if sign:
            end, kind = sign.end(), "redirect" if sign["redirect"] else "operator"
        else:
            end, kind = at, "word"
            while end < len(text) and text[end] not in ENDS_WORD:
                end = _piece_end(text, end, 0)
        yield Word(text[at:end], at, end, kind)
        at = end


def _piece_end(text: str, at: int, depth: int) -> int:
    """Return the end offset of the quoted, expanded or plain word segment that starts at `at`."""
    if depth > DEEPEST:
        raise NotRead("it is nested too deeply")
    sign, two = text[at], text[at : at + 2]
    if sign == '"':
        return _closed_end(text, at + 1, '"', IN_QUOTES, depth)
    if two == "$(":
        return _closed_end(text, at + 2, ")", IN_BRACKETS, depth)
    if sign == "'" or two == "${":
        end = text.find("'" if sign == "'" else "}", at + 1) + 1
    elif sign == "`":
        end = _behind(BACKTICKS, text, at)
    else:
        return at + 2 if sign == "\\" else max(at + 1, _behind(PLAIN, text, at))
    if end <= at:
        raise NotRead(f"{sign} is not closed")
    return end


def _closed_end(text: str, at: int, closer: str, plain: re.Pattern[str], depth: int) -> int:
    """Return the end offset of a quoted or bracketed segment, including nested ones."""
    while text[at : at + 1] != closer:
        if at >= len(text):
            raise NotRead(f"{closer} is missing")
        if text[at] == "(" and closer == ")":
            at = _closed_end(text, at + 1, closer, plain, depth + 1) if depth < DEEPEST else len(text)
        else:
            further = _behind(plain, text, at)
            at = further if further > at else _piece_end(text, at, depth + 1)
    return at + 1


def _behind(pattern: re.Pattern[str], text: str, at: int) -> int:
    found = pattern.match(text, at)
    return found.end() if found else at


class _Reader:
    """A recursive descent parser over shell tokens."""

    def __init__(self, words: list[Word]) -> None:
        self._words = words
        self._at = 0

    @property
    def next(self) -> str:
        """Peek at the next token as written; it is empty at the end."""
        return self._words[self._at].raw if self._at < len(self._words) else ""

    @property
    def _kind(self) -> str:
        return self._words[self._at].kind if self._at < len(self._words) else ""

    def take(self, *expected: str) -> Word:
        """Consume the next token, which must be one of `expected` if any are given."""
        if not self.next or (expected and self.next not in expected):
            raise NotRead(f"{self.next!r} appears where {' or '.join(expected) or 'a word'} belongs")
        self._at += 1
        return self._words[self._at - 1]

    def _skip(self, *signs: str) -> None:
        while self.next and self.next in signs:
            self._at += 1

    def sequel(self, depth: int) -> Sequel:
        """Parse a command list up to its closing token."""
        if depth > DEEPEST:
            raise NotRead("it is nested too deeply")
        found = Sequel()
        self._skip("\n")
        while self.next not in CLOSERS:
            step = self._step(depth)
            found.steps.append(step)
            found.end = self._words[self._at - 1].end
            if self.next not in ("&&", "||", ";", "&", "\n"):
                break
            operator = self.take()
            step.operator, step.start = operator.raw, operator.start
            self._skip("\n")
        if not found.steps or found.steps[-1].operator in ("&&", "||"):
            raise NotRead(f"{self.next!r} stands where a command belongs")
        return found

    def _step(self, depth: int) -> Pipeline:
        is_negated = self.next == "!"
        self._skip("!")
        parts, pipes = [self._command(depth)], list[int]()
        while self.next == "|":
            pipes.append(self.take("|").start)
            self._skip("\n")
            parts.append(self._command(depth))
        return Pipeline(parts, is_negated, pipes)

    def _command(self, depth: int) -> Simple | Compound:
        kind = self.next
        if kind not in ("{", "(", "if", "while", "until", "for", "case"):
            return self._simple()
        found = Compound(self.take().raw)
        if kind == "for":
            self._loop_head()
        if kind == "case":
            self._cases(found, depth)
        elif kind in ("{", "("):
            found.lists.append(self.sequel(depth + 1))
            self.take("}" if kind == "{" else ")")
        else:
            self._lists(found, depth)
        while self._kind == "redirect":
            self._redirect(found.redirects)
        return found

    def _lists(self, found: Compound, depth: int) -> None:
        """Parse the command lists and keywords of an `if` or a loop."""
        if found.kind != "for":
            found.lists.append(self.sequel(depth + 1))
        word = self.take("then" if found.kind == "if" else "do").raw
        while word not in ("fi", "done"):
            found.lists.append(self.sequel(depth + 1))
            ends = {"then": ("elif", "else", "fi"), "elif": ("then",), "else": ("fi",), "do": ("done",)}
            word = self.take(*ends[word]).raw

    def _loop_head(self) -> None:
        self.take()
        if self.next == "in":
            while self._kind == "word":
                self.take()
        self._skip(";", "\n")

    def _cases(self, found: Compound, depth: int) -> None:
        self.take()
        self._skip("\n")
        self.take("in")
        self._skip("\n")
        while self.next != "esac":
            self._skip("(")
            while self.take().raw != ")":
                pass
            self._skip("\n")
            if self.next not in (";;", "esac"):
                found.lists.append(self.sequel(depth + 1))
            self._skip(";;", "\n")
        self.take("esac")

    def _simple(self) -> Simple:
        found = Simple()
        while self._kind in ("word", "redirect"):
            if self._kind == "redirect":
                self._redirect(found.redirects)
                continue
            found.words.append(self.take())
            if found.words[0].raw == "[[":
                while found.words[-1].raw != "]]":
                    found.words.append(self.take())
        if self.next == "(" or not (found.words or found.redirects):
            raise NotRead(f"{self.next!r} stands where a command belongs")
        return found

    def _redirect(self, into: list[str]) -> None:
        sign = self.take().raw
        if self._kind != "word":
            raise NotRead(f"nothing stands behind {sign}")
        into.append(sign + self.take().text)
