"""Lease files with one fault each, for testing the shell script's checks."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from leader.base.clock import now_ns
from leader.election.lease_files import process_marker

TICKS_PER_S = 100
NS_PER_TICK = 10_000_000


@dataclass(frozen=True, slots=True)
class Fault:
    """A named fault, and a function that creates it from the directory and a valid file name's fields."""

    name: str
    make: Callable[[Path, list[str]], None]


def valid_fields(election: str = "default", left_s: float = 60) -> list[str]:
    """Return the file name fields of a valid lease that this process holds for another `left_s` seconds."""
    now = now_ns() // NS_PER_TICK
    until = now + round(left_s * TICKS_PER_S)
    return [election, "7", "a", str(now - 100), str(until), *process_marker().split(":")]


def write(leases: Path, words: list[str], text: str = "\n") -> Path:
    """Write a lease file named after these fields."""
    path = leases / ":".join(words)
    path.write_text(text)
    return path


def change_field(index: int, change: Callable[[str], str]) -> Callable[[Path, list[str]], None]:
    """Return a function that writes a lease file with one field changed."""

    def make(leases: Path, words: list[str]) -> None:
        words[index] = change(words[index])
        write(leases, words)

    return make


def leave_nothing(_leases: Path, _words: list[str]) -> None:
    """Create no file."""


def empty(leases: Path, words: list[str]) -> None:
    """Write an empty file, as the agent leaves when it cannot remove one."""
    write(leases, words, "")


def twice(leases: Path, words: list[str]) -> None:
    """Write two files, as a reader sees during a concurrent rename."""
    write(leases, words)
    write(leases, [*words[:3], add(-1)(words[3]), *words[4:]])


def write_extra_field(leases: Path, words: list[str]) -> None:
    """Write a file whose name has an extra field."""
    write(leases, [*words, "more"])


def write_missing_field(leases: Path, words: list[str]) -> None:
    """Write a file whose name lacks a field."""
    write(leases, [*words[:2], *words[3:]])


def make_fifo(leases: Path, words: list[str]) -> None:
    """Create a FIFO, which would block a reader."""
    os.mkfifo(leases / ":".join(words))


def make_symlink_loop(leases: Path, words: list[str]) -> None:
    """Create a symlink to itself."""
    name = ":".join(words)
    (leases / name).symlink_to(name)


def write_zombie_lease(leases: Path, words: list[str]) -> None:
    """Write the lease file of a killed, unreaped agent, of which only the main thread is left."""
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
    """Return a function that adds `ticks` to a numeric field."""
    return lambda number: str(int(number) + ticks)


ELECTION, SINCE, UNTIL, THREAD, MARKER = 0, 3, 4, 5, 6

FAULTS = (
    Fault("no file", leave_nothing),
    Fault("empty file", empty),
    Fault("two files", twice),
    Fault("FIFO", make_fifo),
    Fault("symlink loop", make_symlink_loop),
    Fault("extra field", write_extra_field),
    Fault("missing field", write_missing_field),
    Fault("shell metacharacters", change_field(UNTIL, lambda _: "\\$(touch x) `id` * ? [a-z] \n")),
    Fault("another election", change_field(ELECTION, lambda _: "other")),
    Fault("longer election name", change_field(ELECTION, lambda text: text + "s")),
    Fault("glob as election name", change_field(ELECTION, lambda _: "*")),
    Fault("start in the future", change_field(SINCE, add(6000))),
    Fault("just expired", change_field(UNTIL, add(-6000))),
    Fault("expired long ago", change_field(UNTIL, lambda _: "1")),
    Fault("non-numeric expiry", change_field(UNTIL, lambda text: text + "x")),
    Fault("blank expiry", change_field(UNTIL, lambda _: " ")),
    Fault("negative start", change_field(SINCE, lambda text: "-" + text)),
    Fault("30-digit expiry", change_field(UNTIL, lambda _: "9" * 30)),
    Fault("30-digit start", change_field(SINCE, lambda _: "9" * 30)),
    Fault("another thread", change_field(THREAD, lambda _: "1")),
    Fault("no such thread", change_field(THREAD, lambda _: "99999999")),
    Fault("non-numeric thread", change_field(THREAD, lambda _: "self")),
    Fault("no thread", change_field(THREAD, lambda _: "")),
    Fault("wrong marker", change_field(MARKER, lambda text: text[:-1] + "-")),
    Fault("truncated marker", change_field(MARKER, lambda text: text[:-1])),
    Fault("empty marker", change_field(MARKER, lambda _: "")),
    Fault("zombie agent", write_zombie_lease),
)
