"""Parse a shell line into a tree of commands with source offsets.

Only the grammar that fits on one line is supported; other syntax raises an error. The module is independent
of crontabs. Source: POSIX, Shell Command Language, 2.10.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property

OPERATOR = re.compile(
    r"(?P<redirect>\d*+(?:>>|>\||>&|<&|<<<|<<|<>|>|<))|(?P<operator>&&|\|\||;;|[;|&()\n])", re.DOTALL
)
BOTH_STREAMS = re.compile(r"(?P<redirect>&>>?)(?P<operator>)")
WHITESPACE = re.compile(r"(?:[ \t]|\\\n)*+")
PLAIN = re.compile(r"""[^ \t\n;|&()<>"'\\$`]+""")
IN_QUOTES = re.compile(r"""[^"\\$`]+""")
IN_BRACKETS = re.compile(r"""[^()"'\\$`]+""")
BACKTICKS = re.compile(r"`(?:[^`\\]|\\.)*+`", re.DOTALL)
ENDS_WORD = frozenset(" \t\n;|&()<>")
CLOSERS = frozenset({"then", "elif", "else", "fi", "do", "done", "esac", "}", ")", ";;", ""})
MAX_DEPTH = 40


class ShellSyntaxError(Exception):
    """A shell line is invalid or uses syntax that this parser does not support."""


@dataclass(frozen=True)
class TextEdit:
    """A replacement for a range of characters in a line."""

    start: int
    end: int
    text: str


@dataclass(frozen=True)
class SourceMappedText:
    """Shell text with the offset of each character in the original line."""

    text: str
    offsets: Sequence[int]

    def replace_range(self, start: int, end: int, text: str) -> TextEdit:
        """Return an edit of the original line that replaces this range with `text`."""
        return TextEdit(self.offsets[start], self.offsets[end - 1] + 1, text)

    def insert_after(self, at: int, text: str) -> TextEdit:
        """Return an edit of the original line that inserts `text` after the character at `at - 1`."""
        offset = self.offsets[at - 1] + 1
        return TextEdit(offset, offset, text)


@dataclass(frozen=True)
class ShellToken:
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
        return unquote(SourceMappedText(self.raw, range(len(self.raw)))).text

    @property
    def is_expanded(self) -> bool:
        """Whether the word is subject to shell expansion."""
        return self.raw[:1] != "'" and bool(set("$`*?[~{") & set(self.raw))


@dataclass
class SimpleCommand:
    """A simple shell command: a program, its arguments and its redirections."""

    words: list[ShellToken] = field(default_factory=list)
    redirects: list[str] = field(default_factory=list)


@dataclass
class CompoundCommand:
    """A `{`, `(`, `if`, `while`, `until`, `for` or `case` command with its command lists in order."""

    kind: str
    lists: list["CommandList"] = field(default_factory=list)
    redirects: list[str] = field(default_factory=list)


@dataclass
class ShellPipeline:
    """A pipeline and the operator after it: `&&`, `||`, `;`, `&`, a newline, or none at the end."""

    parts: list[SimpleCommand | CompoundCommand]
    is_negated: bool
    pipes: list[int]
    """The offset of each `|`."""
    operator: str = ""
    start: int = 0
    """The offset of the operator."""


@dataclass
class CommandList:
    """A sequence of pipelines; `end` is the offset after the last word."""

    pipelines: list[ShellPipeline] = field(default_factory=list)
    end: int = 0


def parse(text: str, *, is_dash: bool) -> CommandList:
    """Parse a shell line.

    dash reads `&>` as `&` followed by a redirection; other shells read it as one redirection.

    Raises:
        ShellSyntaxError: the line is invalid or uses unsupported syntax.
    """
    parser = _ShellParser(list(_tokenize(text, is_dash=is_dash)))
    found = parser.command_list(0)
    if parser.next:
        raise ShellSyntaxError(f"{parser.next!r} closes nothing")
    return found


def unquote(text: SourceMappedText, start: int = 0, end: int | None = None) -> SourceMappedText:
    """Remove shell quoting from a range of text, keeping the source offsets."""
    characters, offsets = [], []
    at, quote, end = start, "", len(text.text) if end is None else end
    while at < end:
        sign, following = text.text[at], text.text[at + 1 : min(at + 2, end)]
        if sign in "\"'" and quote in ("", sign):
            quote = "" if quote else sign
        else:
            if sign == "\\" and following and (not quote or (quote == '"' and following in '$`"\\')):
                at += 1
            characters.append(text.text[at])
            offsets.append(text.offsets[at])
        at += 1
    return SourceMappedText("".join(characters), offsets)


def _tokenize(text: str, *, is_dash: bool) -> Iterator[ShellToken]:
    """Yield the words, operators and redirections before any comment."""
    at = 0
    while (at := _offset_after(WHITESPACE, text, at)) < len(text) and text[at] != "#":
        sign = (None if is_dash else BOTH_STREAMS.match(text, at)) or OPERATOR.match(text, at)
        if sign:
            end, kind = sign.end(), "redirect" if sign["redirect"] else "operator"
        else:
            end, kind = at, "word"
            while end < len(text) and text[end] not in ENDS_WORD:
                end = _piece_end(text, end, 0)
        yield ShellToken(text[at:end], at, end, kind)
        at = end


def _piece_end(text: str, at: int, depth: int) -> int:
    """Return the end offset of the quoted, expanded or plain word segment that starts at `at`."""
    if depth > MAX_DEPTH:
        raise ShellSyntaxError("it is nested too deeply")
    sign, two = text[at], text[at : at + 2]
    if sign == '"':
        return _closed_end(text, at + 1, '"', IN_QUOTES, depth)
    if two == "$(":
        return _closed_end(text, at + 2, ")", IN_BRACKETS, depth)
    if sign == "'" or two == "${":
        end = text.find("'" if sign == "'" else "}", at + 1) + 1
    elif sign == "`":
        end = _offset_after(BACKTICKS, text, at)
    else:
        return at + 2 if sign == "\\" else max(at + 1, _offset_after(PLAIN, text, at))
    if end <= at:
        raise ShellSyntaxError(f"{sign} is not closed")
    return end


def _closed_end(text: str, at: int, closer: str, plain: re.Pattern[str], depth: int) -> int:
    """Return the end offset of a quoted or bracketed segment, including nested ones."""
    while text[at : at + 1] != closer:
        if at >= len(text):
            raise ShellSyntaxError(f"{closer} is missing")
        if text[at] == "(" and closer == ")":
            at = _closed_end(text, at + 1, closer, plain, depth + 1) if depth < MAX_DEPTH else len(text)
        else:
            further = _offset_after(plain, text, at)
            at = further if further > at else _piece_end(text, at, depth + 1)
    return at + 1


def _offset_after(pattern: re.Pattern[str], text: str, at: int) -> int:
    found = pattern.match(text, at)
    return found.end() if found else at


class _ShellParser:
    """A recursive descent parser over shell tokens."""

    def __init__(self, words: list[ShellToken]) -> None:
        self._words = words
        self._at = 0

    @property
    def next(self) -> str:
        """Peek at the next token as written; it is empty at the end."""
        return self._words[self._at].raw if self._at < len(self._words) else ""

    @property
    def _kind(self) -> str:
        return self._words[self._at].kind if self._at < len(self._words) else ""

    def take(self, *expected: str) -> ShellToken:
        """Consume the next token, which must be one of `expected` if any are given."""
        if not self.next or (expected and self.next not in expected):
            raise ShellSyntaxError(f"{self.next!r} appears where {' or '.join(expected) or 'a word'} belongs")
        self._at += 1
        return self._words[self._at - 1]

    def _skip(self, *signs: str) -> None:
        while self.next and self.next in signs:
            self._at += 1

    def command_list(self, depth: int) -> CommandList:
        """Parse a command list up to its closing token."""
        if depth > MAX_DEPTH:
            raise ShellSyntaxError("it is nested too deeply")
        found = CommandList()
        self._skip("\n")
        while self.next not in CLOSERS:
            step = self._step(depth)
            found.pipelines.append(step)
            found.end = self._words[self._at - 1].end
            if self.next not in ("&&", "||", ";", "&", "\n"):
                break
            operator = self.take()
            step.operator, step.start = operator.raw, operator.start
            self._skip("\n")
        if not found.pipelines or found.pipelines[-1].operator in ("&&", "||"):
            raise ShellSyntaxError(f"{self.next!r} stands where a command belongs")
        return found

    def _step(self, depth: int) -> ShellPipeline:
        is_negated = self.next == "!"
        self._skip("!")
        parts, pipes = [self._command(depth)], list[int]()
        while self.next == "|":
            pipes.append(self.take("|").start)
            self._skip("\n")
            parts.append(self._command(depth))
        return ShellPipeline(parts, is_negated, pipes)

    def _command(self, depth: int) -> SimpleCommand | CompoundCommand:
        kind = self.next
        if kind not in ("{", "(", "if", "while", "until", "for", "case"):
            return self._simple()
        found = CompoundCommand(self.take().raw)
        if kind == "for":
            self._loop_head()
        if kind == "case":
            self._cases(found, depth)
        elif kind in ("{", "("):
            found.lists.append(self.command_list(depth + 1))
            self.take("}" if kind == "{" else ")")
        else:
            self._lists(found, depth)
        while self._kind == "redirect":
            self._redirect(found.redirects)
        return found

    def _lists(self, found: CompoundCommand, depth: int) -> None:
        """Parse the command lists and keywords of an `if` or a loop."""
        if found.kind != "for":
            found.lists.append(self.command_list(depth + 1))
        word = self.take("then" if found.kind == "if" else "do").raw
        while word not in ("fi", "done"):
            found.lists.append(self.command_list(depth + 1))
            ends = {"then": ("elif", "else", "fi"), "elif": ("then",), "else": ("fi",), "do": ("done",)}
            word = self.take(*ends[word]).raw

    def _loop_head(self) -> None:
        self.take()
        if self.next == "in":
            while self._kind == "word":
                self.take()
        self._skip(";", "\n")

    def _cases(self, found: CompoundCommand, depth: int) -> None:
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
                found.lists.append(self.command_list(depth + 1))
            self._skip(";;", "\n")
        self.take("esac")

    def _simple(self) -> SimpleCommand:
        found = SimpleCommand()
        while self._kind in ("word", "redirect"):
            if self._kind == "redirect":
                self._redirect(found.redirects)
                continue
            found.words.append(self.take())
            if found.words[0].raw == "[[":
                while found.words[-1].raw != "]]":
                    found.words.append(self.take())
        if self.next == "(" or not (found.words or found.redirects):
            raise ShellSyntaxError(f"{self.next!r} stands where a command belongs")
        return found

    def _redirect(self, into: list[str]) -> None:
        sign = self.take().raw
        if self._kind != "word":
            raise ShellSyntaxError(f"nothing stands behind {sign}")
        into.append(sign + self.take().text)
