"""Hiding of URLs in text that is about to be logged or displayed.

A URL can contain a password in its login or query, and a webhook's path is itself a secret. Once a URL is
misspelled, the secret can be anywhere: in `redis://host?password=a@b`, the `b` looks like a host. So no
message tries to keep the harmless part of a URL.
"""

import re
import shlex
from collections.abc import Iterable

HIDDEN = "…"

_HOST_AND_PORT = re.compile(r"[\w.-]*:\d{0,5}")
_PART_OF_URL = re.compile(r"[@:?=]|(?<![\w./-])[\w-]++(\.[\w-]++)++/")
"""A separator of a URL, or a host name with a path, such as `hooks.example.org/TOKEN`."""
_URL_WITH_PASSWORD = re.compile(r":.*@|password=")
_HOST = r"(?:[^\s/?#@:]++|\[[^\s@\]]++\])(?::\d++)?"
_LOGIN = re.compile(
    rf"""
    ://
    (?! (?:(?<=http://)|(?<=https://)) {_HOST} [/?\#] )  # https://host/users/me@example.org has no login,
    (?! {_HOST} (?:/[^\s@?]*+)? \?\w+= )                 # and nor has ntfy://host/topic?email=me@example.org
    [^\s@]*+ @ (?: (?:(?!\?\w+=)[^\s@])*+ @ )*           # up to the last @ before the query
    """,
    re.VERBOSE,
)
"""A URL's login. Its password may contain an unescaped @ or /, as in `redis://p@ss/word@host`."""
_PASSWORD_OPTION = re.compile(r"(?<=[?&]password=)[^\s'\"]+")
_URL_IN_SENTENCE = re.compile(r"(?<!\S)\S*(://|:\S*@|password=)(.*@)?\S*")
"""A word with a scheme or a password. It extends to the last @, because a password may contain spaces."""
_URL_WITHOUT_SCHEME = re.compile(r"(?<![\w./-])([\w.-]+\.[a-z]{2,}|\d+(\.\d+){3}|[\w.-]+:\d+)/\S+")
"""A host with a path, such as `hooks.example.org/TOKEN` or `alerts:8080/TOKEN`."""
_HTTP_TERM = re.compile(r"\b(?:(?i:ur[il])|HTTPS?|GET|POST|PUT)\b")
_ABSOLUTE_PATH = re.compile(r"(?<![\w./-])/\S+")


def may_hold_url(value: str) -> bool:
    """Return whether a configured value may contain a URL, even one with a wrong or missing scheme."""
    return bool(_PART_OF_URL.search(value)) and not _HOST_AND_PORT.fullmatch(value)


def redact_value(value: str) -> str:
    """Return a configured value, or a placeholder if it may contain a URL."""
    return HIDDEN if may_hold_url(value) else value


def redact_command(command: str) -> str:
    """Return a shell command, or only its program if it may contain a URL."""
    if not may_hold_url(command):
        return command
    program = command.split(maxsplit=1)[0]
    # A quote may be the start of a password that contains a space.
    is_plain = re.fullmatch(r"[\w./+-]+", program) and not may_hold_url(program)
    return f"{program} {HIDDEN}" if is_plain else HIDDEN


def redact_logins(command: str) -> str:
    """Return a command with asterisks in place of the logins and `password=` options of its URLs."""
    return _LOGIN.sub("://***@", _PASSWORD_OPTION.sub("***", command))


def redact_urls(sentence: str) -> str:
    """Replace the URLs in another program's message, and keep its other words.

    HTTP libraries and servers also quote a URL's path alone, as in `Max retries exceeded with url: /TOKEN` or
    `Cannot POST /TOKEN`. That looks like a file's path, which the reader needs in `/srv/notify: not found`.
    So paths are replaced only after a term such as "url" or "POST".
    """
    sentence = _URL_WITHOUT_SCHEME.sub(HIDDEN, _URL_IN_SENTENCE.sub(HIDDEN, sentence))
    if term := _HTTP_TERM.search(sentence):
        return sentence[: term.start()] + _ABSOLUTE_PATH.sub(HIDDEN, sentence[term.start() :])
    return sentence


def redact_arguments(message: str, arguments: Iterable[str]) -> str:
    """Replace each command-line argument that an error message quotes, if it is a URL with a password."""
    for argument in arguments:
        url = argument.partition("=")[2] if argument.startswith("--") else argument
        if _URL_WITH_PASSWORD.search(url) and not url.startswith("ssh://"):
            for quoted in (repr(url), shlex.quote(url), url):
                message = message.replace(quoted, HIDDEN)
    return message
