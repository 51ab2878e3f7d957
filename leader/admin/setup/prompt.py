"""Read a join token or a password from a pipe, or from the terminal without echo."""

import os
import select
import sys
import termios
import tty
from collections.abc import Iterator
from contextlib import contextmanager
from getpass import getpass

from leader.admin.setup.files import SetupFiles
from leader.admin.setup.tokens import MAX_TOKEN_BYTES, decode_token, find_token
from leader.errors import Refused

PASTE_IDLE_S = 0.5
"""A paste counts as finished after this long without input."""
_STDIN = 0
_CTRL_D = "\x04"
_ENCODING = "latin-1"
"""Accepts any bytes, and keeps the ASCII letters of both UTF-8 and UTF-16."""


def read_password() -> str:
    """Read the password of external Redis servers."""
    if not os.isatty(_STDIN):
        return sys.stdin.read(MAX_TOKEN_BYTES).rstrip("\n")
    try:
        return getpass("The servers' password, if they have one: ")
    except EOFError:
        raise Refused("no password was given: press Enter if the servers have none") from None


def read_token() -> SetupFiles:
    """Read and decode the token that lets this machine join a cluster.

    The prompt waits for the complete token; otherwise the rest of a slow paste would go to the shell.
    """
    if not os.isatty(_STDIN):
        return decode_token(sys.stdin.buffer.read(MAX_TOKEN_BYTES).decode(_ENCODING))
    text = ""
    with _hidden_input():
        _show("Join token (from `leader setup --token` on another node): ")
        while True:
            pasted = _read_paste(None)
            text += pasted
            if find_token(text) or _CTRL_D in pasted:
                return decode_token(text.replace(_CTRL_D, ""))
            if "\n" in pasted and text.strip():
                _show("\nThe token is incomplete. Paste the rest or all of it, or press Ctrl-D: ")


def _read_paste(timeout_s: float | None) -> str:
    """Read pasted text from the terminal until the input pauses; treat a closed terminal as Ctrl-D."""
    text = ""
    while select.select([_STDIN], [], [], PASTE_IDLE_S if text else timeout_s)[0]:
        if not (chunk := os.read(_STDIN, MAX_TOKEN_BYTES)):
            return text + _CTRL_D
        text += chunk.decode(_ENCODING)
    return text


@contextmanager
def _hidden_input() -> Iterator[None]:
    """Hide terminal input while the context is active, and discard unread input on exit.

    Line editing is also turned off, because it limits a line to 4,096 bytes.
    """
    saved = termios.tcgetattr(_STDIN)
    hidden = list(saved)
    hidden[tty.LFLAG] &= ~(termios.ECHO | termios.ICANON)
    termios.tcsetattr(_STDIN, termios.TCSANOW, hidden)
    try:
        yield
    except KeyboardInterrupt:
        _read_paste(PASTE_IDLE_S)
        raise
    finally:
        termios.tcsetattr(_STDIN, termios.TCSAFLUSH, saved)
        _show("\n")


def _show(text: str) -> None:
    os.write(sys.stderr.fileno(), text.encode())
