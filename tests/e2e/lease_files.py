"""Lease files made by hand, one fault each, and the lines of the script that see to them."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from leader.agent.lease_files import process_marker
from leader.clock import now_ns

TICKS_PER_S = 100
NS_PER_TICK = 10_000_000


@dataclass(frozen=True, slots=True)
class Fault:
    """One thing that is wrong, and how it is made so: from the directory and the words of a good name."""

    name: str
    make: Callable[[Path, list[str]], None]


def good_words(election: str = "default", left_s: float = 60) -> list[str]:
    """A good name, of an agent that is the test's own process, so many seconds before its end."""
    now = now_ns() // NS_PER_TICK
    until = now + round(left_s * TICKS_PER_S)
    return [election, "7", "a", str(now - 100), str(until), *process_marker().split(":")]


def write(leases: Path, words: list[str], text: str = "\n") -> Path:
    """A file of this name."""
    path = leases / ":".join(words)
    path.write_text(text)
    return path


def word(index: int, change: Callable[[str], str]) -> Callable[[Path, list[str]], None]:
    """What changes one word."""

    def make(leases: Path, words: list[str]) -> None:
        words[index] = change(words[index])
        write(leases, words)

    return make


def leave_nothing(_leases: Path, _words: list[str]) -> None:
    """There is no file."""


def empty(leases: Path, words: list[str]) -> None:
    """It could not be removed."""
    write(leases, words, "")


def twice(leases: Path, words: list[str]) -> None:
    """It is renamed while the directory is read."""
    write(leases, words)
    write(leases, [*words[:3], add(-1)(words[3]), *words[4:]])


def a_word_more(leases: Path, words: list[str]) -> None:
    """Another format."""
    write(leases, [*words, "more"])


def a_word_less(leases: Path, words: list[str]) -> None:
    """Another format."""
    write(leases, [*words[:2], *words[3:]])


def a_fifo(leases: Path, words: list[str]) -> None:
    """A reader would hang."""
    os.mkfifo(leases / ":".join(words))


def a_loop(leases: Path, words: list[str]) -> None:
    """A link to itself."""
    name = ":".join(words)
    (leases / name).symlink_to(name)


def of_a_zombie(leases: Path, words: list[str]) -> None:
    """The agent was killed, and its parent has not looked yet: of its process the first thread is left."""
    there, here = os.pipe()
    pid = os.fork()
    if pid == 0:
        process_marker.cache_clear()
        os.write(here, process_marker().encode())
        os._exit(0)
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    words[5:] = os.read(there, 100).decode().split(":")
    for end in (there, here):
        os.close(end)
    write(leases, words)


def add(ticks: int) -> Callable[[str], str]:
    """What makes a number so much greater."""
    return lambda number: str(int(number) + ticks)


ELECTION, SINCE, UNTIL, THREAD, SIGN = 0, 3, 4, 5, 6

FAULTS = (
    Fault("no file", leave_nothing),
    Fault("an empty one", empty),
    Fault("two of them", twice),
    Fault("a pipe", a_fifo),
    Fault("a link to itself", a_loop),
    Fault("a word too many", a_word_more),
    Fault("a word too few", a_word_less),
    Fault("noise", word(UNTIL, lambda _: "\\$(touch x) `id` * ? [a-z] \n")),
    Fault("another election", word(ELECTION, lambda _: "other")),
    Fault("a longer election", word(ELECTION, lambda text: text + "s")),
    Fault("an election that is a pattern", word(ELECTION, lambda _: "*")),
    Fault("from the future", word(SINCE, add(6000))),
    Fault("its time is over", word(UNTIL, add(-6000))),
    Fault("its time was over long ago", word(UNTIL, lambda _: "1")),
    Fault("a time that is no number", word(UNTIL, lambda text: text + "x")),
    Fault("a time that is a blank", word(UNTIL, lambda _: " ")),
    Fault("a negative time", word(SINCE, lambda text: "-" + text)),
    Fault("a time of thirty digits", word(UNTIL, lambda _: "9" * 30)),
    Fault("a beginning of thirty digits", word(SINCE, lambda _: "9" * 30)),
    Fault("another thread", word(THREAD, lambda _: "1")),
    Fault("no such thread", word(THREAD, lambda _: "99999999")),
    Fault("a thread that is no number", word(THREAD, lambda _: "self")),
    Fault("no thread", word(THREAD, lambda _: "")),
    Fault("another sign", word(SIGN, lambda text: text[:-1] + "-")),
    Fault("the beginning of a sign", word(SIGN, lambda text: text[:-1])),
    Fault("no sign", word(SIGN, lambda _: "")),
    Fault("a process that ended", of_a_zombie),
)
