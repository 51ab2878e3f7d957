"""The join token prompt on a real terminal."""

import os
import random
import select
import subprocess
import sys
import termios
import textwrap
import time
import tty
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from leader.admin.setup.prompt import PASTE_IDLE_S
from leader.admin.setup.tokens import encode_token
from tests.support.node import PROJECT

FILES = {"leader.toml": random.Random(1).randbytes(4_000).hex()}
TOKEN = encode_token(FILES)
"""Longer than a terminal's line buffer."""
PROGRAM = """
import sys
from leader.admin.setup import prompt
prompt.PASTE_IDLE_S = float(sys.argv[1])
print("length", len(prompt.read_token()["leader.toml"]))
"""
ACCEPTED = b"length 8000\r\n"


def read_until(terminal: int, ending: bytes) -> bytes:
    """Read the terminal's output until it contains `ending`."""
    output = b""
    while ending not in output:
        assert select.select([terminal], [], [], 30)[0], output
        output += os.read(terminal, 65_536)
    return output


@contextmanager
def prompt(paste_idle_s: float = PASTE_IDLE_S) -> Iterator[int]:
    """Yield a terminal at the prompt; then check that it is restored and has no input left for a shell."""
    terminal, device = os.openpty()
    settings = termios.tcgetattr(device)
    command = [sys.executable, "-c", PROGRAM, str(paste_idle_s)]
    with subprocess.Popen(command, stdin=device, stdout=device, stderr=device, cwd=PROJECT) as process:
        try:
            read_until(terminal, b"node): ")
            yield terminal
            process.wait(30)
            assert termios.tcgetattr(device) == settings
            tty.setcbreak(device, termios.TCSANOW)
            assert not select.select([device], [], [], 0)[0]
        finally:
            process.kill()
            os.close(terminal)
            os.close(device)


@pytest.mark.parametrize(
    "lines", [[TOKEN], ["", "```", *textwrap.wrap(TOKEN, 72), "```"]], ids=["line", "fenced"]
)
def test_pasted_token_is_read_completely_and_not_echoed(lines: list[str]) -> None:
    """Even if its lines arrive one by one."""
    # With the default, a stall of this test between two lines would count as the end of the paste.
    with prompt(paste_idle_s=3) as terminal:
        for line in lines:
            os.write(terminal, f"{line}\r".encode())
            time.sleep(0.01)
        assert read_until(terminal, ACCEPTED) == b"\r\n" + ACCEPTED


@pytest.mark.parametrize("second", [TOKEN[100:], TOKEN], ids=["rest", "all"])
def test_prompt_stays_open_after_part_of_a_token(second: str) -> None:
    """A second paste completes or replaces the first."""
    with prompt() as terminal:
        os.write(terminal, f"{TOKEN[:100]}\r".encode())
        read_until(terminal, b"Ctrl-D: ")
        os.write(terminal, second.encode())
        assert read_until(terminal, ACCEPTED) == b"\r\n" + ACCEPTED


def test_ctrl_d_ends_the_prompt() -> None:
    """It raises an expected error, which the command prints as one sentence."""
    with prompt() as terminal:
        os.write(terminal, b"\x04")
        assert b"leader.errors.Refused" in read_until(terminal, b"no join token was given")
