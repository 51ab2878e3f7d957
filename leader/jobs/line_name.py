"""Job names and leading variable assignments of crontab lines.

The name decides which calls are the same job, so the algorithm is a stored format, pinned by tests: any
change splits a job in two, during an upgrade or permanently. Names omit command arguments, which may be
secrets. Lines are handled as bytes, so the locale has no effect.
"""

from collections.abc import Iterator

from leader.jobs.start import DIGITS, LETTERS, is_assignment
from leader.sanitize import LONGEST_NAME

ALPHABET = "abcdefghijklmnopqrstuvwxyz234567"
"""Source: base 32, RFC 4648."""
CHARACTERS = 10
BITS = 5 * CHARACTERS
BLANKS = " \t\r\n"
SINGLE = "()\n"
JOINED = "&;|<>"
"""Operator characters; consecutive ones form a single operator."""
SUBSTITUTED = "$"
"""Placeholder for the output of a command substitution."""
WITHOUT_PROGRAM = "line"

OF_THE_SHELL = frozenset(
    (
        *(".", ":", "[", "[[", "case", "cd", "echo", "exit", "export", "false", "for", "leader", "popd"),
        *("printf", "pushd", "read", "set", "shopt", "sleep", "source", "test", "trap", "true", "ulimit"),
        *("umask", "unset", "wait"),
    )
)
"""Commands that only prepare or guard a line's main command."""
STARTERS = frozenset(
    (
        *("!", "{", "}", "builtin", "chronic", "command", "do", "done", "elif", "else", "env", "esac"),
        *("exec", "fi", "if", "ionice", "nice", "nohup", "setsid", "sudo", "then", "time", "timeout"),
        *("until", "while"),
    )
)
"""Keywords and wrappers that precede a command."""
WITH_NAME = "-u"
"""The option of `env` and `sudo` that takes a name."""


def name_of_line(user: str, election: str, line: bytes) -> str:
    """Derive a job name: the program name plus a ten-character hash of user, election and line."""
    text = line.strip(BLANKS.encode())
    digest = _sha256(b"\0".join((user.encode("utf-8", "surrogateescape"), election.encode(), text)))
    number = int.from_bytes(digest, "big") >> (8 * len(digest) - BITS)
    code = "".join(ALPHABET[number >> shift & 31] for shift in range(BITS - 5, -1, -5))
    return f"{_readable(program_of(commands_of(text)))[: LONGEST_NAME - CHARACTERS - 1]}-{code}"


def settings_of(line: bytes) -> dict[str, str]:
    """Return the variables assigned before the line's first command."""
    settings: dict[str, str] = {}
    for words in commands_of(line):
        for word in words:
            if not is_assignment(word):
                return settings
            name, _, value = word.partition("=")
            settings[name] = value.encode("latin-1").decode("utf-8", "surrogateescape")
    return settings


def guards_itself(line: bytes) -> bool:
    """Return whether the line is nothing but a call of `leader once`."""
    commands = commands_of(line)
    words = [word for word in commands[0] if not is_assignment(word)] if len(commands) == 1 else []
    return [word.rpartition("/")[2] for word in words[:2]] == ["leader", "once"]


# The program.


def program_of(commands: list[list[str]]) -> str:
    """Return the first program that is not a shell builtin or wrapper, or "" if there is none."""
    return next(filter(None, map(_program_in, commands)), "")


def _program_in(words: list[str]) -> str:
    is_name = False
    for word in words:
        base = word.rpartition("/")[2]
        if is_name or is_assignment(word) or _is_option(word) or base in STARTERS:
            is_name = word == WITH_NAME
        else:
            return "" if base in OF_THE_SHELL else word
    return ""


def _is_option(word: str) -> bool:
    """Return whether a word is an option, or a number as in `nice -n 10` and `timeout 5m`."""
    return word[:1] == "-" or (word[:1] in DIGITS and set(word) <= DIGITS | set(".smhd"))


def _readable(program: str) -> str:
    """Return the program's base name, with dashes for characters that job names do not allow."""
    kept = LETTERS | DIGITS | {".", "-"}
    marked = "".join(char if char in kept else " " for char in program.rpartition("/")[2])
    return "-".join(marked.split()).strip(".-") or WITHOUT_PROGRAM


def _sha256(data: bytes) -> bytes:
    """Compute SHA-256 without OpenSSL, which takes longer to load than a job takes to start."""
    try:
        from _sha2 import sha256  # type: ignore[import-not-found] # noqa: PLC0415 - since Python 3.12
    except ImportError:
        try:
            from _sha256 import sha256  # type: ignore[import-not-found] # noqa: PLC0415 - before
        except ImportError:
            from hashlib import sha256  # noqa: PLC0415 - a Python that was built otherwise
    return bytes(sha256(data).digest())


# A minimal shell tokenizer.


def commands_of(line: bytes) -> list[list[str]]:
    """Split a line into simple commands, as Latin-1 words without quotes or redirections."""
    commands: list[list[str]] = [[]]
    is_target = False
    for token, is_operator in _tokens(line.decode("latin-1")):
        if not is_operator:
            commands[-1] += [] if is_target else [token]
            is_target = False
        elif set(token) & {"<", ">"}:
            is_target = True
        else:
            commands.append([])
            is_target = False
    return [words for words in commands if words]


def _tokens(text: str) -> Iterator[tuple[str, bool]]:
    """Yield (token, is_operator) for each word and operator."""
    at = 0
    while at < len(text):
        begin, said = at, ""
        if text[at] in BLANKS.replace("\n", ""):
            at += 1
        elif text[at] == "#":
            at = (text.find("\n", at) + 1 or len(text) + 1) - 1
        elif text[at] in SINGLE:
            at += 1
            yield text[begin], True
        elif text[at] in JOINED:
            while at < len(text) and text[at] in JOINED:
                at += 1
            yield text[begin:at], True
        else:
            while at < len(text) and text[at] not in BLANKS + SINGLE + JOINED:
                part, at = _part(text, at)
                said += part
            yield said, False


def _part(text: str, at: int, *, is_quoted: bool = False) -> tuple[str, int]:
    """Read one quoted string, substitution or character; return its value and the next index."""
    if text[at] == "\\":
        return text[at + 1 : at + 2], at + 2
    if text[at] == "`":
        return SUBSTITUTED, _behind(text, at + 1, "`")
    if text.startswith("$(", at):
        return SUBSTITUTED, _behind(text, at + 2, ")")
    if text[at] == "'" and not is_quoted:
        end = text.find("'", at + 1) % (len(text) + 1)
        return text[at + 1 : end], end + 1
    if text[at] != '"' or is_quoted:
        return text[at], at + 1
    said, at = "", at + 1
    while at < len(text) and text[at] != '"':
        part, at = _part(text, at, is_quoted=True)
        said += part
    return said, at + 1


def _behind(text: str, at: int, end: str) -> int:
    """Return the index after the `end` delimiter of a possibly nested substitution."""
    while at < len(text) and text[at] != end:
        at = _behind(text, at + 1, ")") if text[at] == "(" else _part(text, at)[1]
    return at + 1
