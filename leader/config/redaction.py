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
_LOGIN = re.compile(r"(?<=://)\S+(?=@)|(?<=[?&]password=)[^\s'\"]+")
_URL_IN_SENTENCE = re.compile(r"(?<!\S)\S*(://|:\S*@|password=)(.*@)?\S*")
"""A word with a scheme or a password. It extends to the last @, because a password may contain spaces."""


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
    return _LOGIN.sub("***", command)


def redact_urls(sentence: str) -> str:
    """Replace the URLs in another program's message, and keep its other words."""
    return _URL_IN_SENTENCE.sub(HIDDEN, sentence)


def redact_arguments(message: str, arguments: Iterable[str]) -> str:
    """Replace each command-line argument that an error message quotes, if it is a URL with a password."""
    for argument in arguments:
        url = argument.partition("=")[2] if argument.startswith("--") else argument
        if _URL_WITH_PASSWORD.search(url) and not url.startswith("ssh://"):
            for quoted in (repr(url), shlex.quote(url), url):
                message = message.replace(quoted, HIDDEN)
    return message
