"""What an agent keeps on disk: the highest terms (R9), the holders that a restart may resume (R5), its pause.

Terms stand in the state directory and are durable before anyone acts on them. Holders stand in the runtime
directory, which a reboot empties. Knows files only: what they mean is the protocol's business.

A text is replaced in one write, over the older of two that stand in one file. A new file under an old name
costs a journalling file system two commits, each some milliseconds; writing over blocks that a file has
already costs the device one flush, if it is to be durable, and needs no room on a full disk. A write that was
torn leaves the other text, which is whole: each has a number and a checksum. Source: fdatasync(2).

A thread of its own waits for the disk: one that hangs holds up neither renewals nor the agent's end. It is a
daemon: the process ends without it, which the loop's own pool of threads would not allow.
"""

import asyncio
import errno
import json
import os
import threading
import zlib
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass
from dataclasses import replace as changed
from pathlib import Path
from queue import SimpleQueue

from leader import clock
from leader.errors import ConfigurationError, UnsavedTerm
from leader.files import MOST_KEPT_BYTES, check_place, open_own, read_limited, remove_durably, replace
from leader.protocol import resume
from leader.protocol.calls import LARGEST_TERM, Holder
from leader.protocol.snapshot import PauseView
from leader.threads import start_deaf

BLOCK = 4096
"""What file systems write at once; each slot is one or more of them."""

SLOTS = 2


@dataclass(frozen=True, slots=True)
class _Place:
    """The file as this process knows it: which one it is, how long a slot is, what the last write was."""

    device: int
    inode: int
    slot_bytes: int
    newest: int
    """The number of the text that is in force; its slot is the number's remainder."""


class TwoSlots:
    """One file, which nobody else writes to; what is written `durably` outlives a crash of the machine."""

    def __init__(self, path: Path, *, durably: bool) -> None:
        self._path = path
        self._durably = durably
        self._place: _Place | None = None

    def read(self) -> str:
        """The text in force; all of the file, if it does not hold two of this kind.

        Raises:
            OSError: there is no file, or it cannot be read, or is larger than any of ours.
            UnicodeDecodeError: it is no text.
        """
        content = read_limited(self._path, MOST_KEPT_BYTES)
        slot_bytes = len(content) // SLOTS
        slots = [content[at : at + slot_bytes] for at in range(0, SLOTS * slot_bytes, slot_bytes or 1)]
        texts = dict(filter(None, map(_parsed, slots)))
        if not texts or slot_bytes % BLOCK:
            return content.decode()
        newest = max(texts)
        self._place = self._found(slot_bytes, newest)
        return texts[newest]

    def write(self, text: str) -> None:
        """Return when this text is in force, for good.

        Raises:
            OSError: it cannot be written; the one before is in force.
        """
        place = self._place
        if place is None or not self._overwrites(place, text):
            self._place = None
            self._place = self._made_anew(text, place.newest + 1 if place else 0)

    def _overwrites(self, place: _Place, text: str) -> bool:
        """Whether it could be written in place: the file is still that one, and the text fits.

        One that failed half-way is written over by the next, since the number that it had is free again.
        """
        number = place.newest + 1
        slot = _slot(number, text, place.slot_bytes)
        if slot is None:
            return False
        try:
            descriptor = open_own(self._path, os.O_WRONLY)
        except FileNotFoundError:
            return False
        try:
            status = os.fstat(descriptor)
            is_it = (status.st_dev, status.st_ino) == (place.device, place.inode)
            if not is_it or status.st_size != SLOTS * place.slot_bytes:
                return False
            if os.pwrite(descriptor, slot, number % SLOTS * place.slot_bytes) < len(slot):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(self._path))
            if self._durably:
                os.fdatasync(descriptor)
        finally:
            os.close(descriptor)
        self._place = _Place(place.device, place.inode, place.slot_bytes, number)
        return True

    def _made_anew(self, text: str, number: int) -> _Place:
        """Put a new file in the place of what is there, with room for the text to grow."""
        slot_bytes = BLOCK
        while (slot := _slot(number, text, slot_bytes)) is None:
            slot_bytes += BLOCK
        blank = b" " * (slot_bytes - 1) + b"\n"
        slots = [slot, blank] if number % SLOTS == 0 else [blank, slot]
        replace(self._path, b"".join(slots).decode(), durably=self._durably)
        return self._found(slot_bytes, number)

    def _found(self, slot_bytes: int, newest: int) -> _Place:
        status = self._path.stat()
        return _Place(status.st_dev, status.st_ino, slot_bytes, newest)


def _slot(number: int, text: str, slot_bytes: int) -> bytes | None:
    """A line with number, checksum and text, filled up with blanks; None if it does not fit."""
    line = f"{number} {_checksum(number, text):08x} {text}".encode()
    return line.ljust(slot_bytes - 1) + b"\n" if len(line) < slot_bytes else None


def _parsed(slot: bytes) -> tuple[int, str] | None:
    """Number and text, if the slot was written to its end."""
    try:
        number, checksum, text = slot.decode().rstrip().split(" ", 2)
        is_whole = int(checksum, 16) == _checksum(int(number), text)
    except ValueError:
        return None
    return (int(number), text) if is_whole else None


def _checksum(number: int, text: str) -> int:
    return zlib.crc32(f"{number} {text}".encode())


TERMS_FILE = "terms.json"
HOLDERS_FILE = "holders.json"


def make_directory(path: Path, mode: int) -> None:
    """Make a directory of the agent's, with this mode whatever the umask; one that is there stays as it is.

    Raises:
        ConfigurationError: it cannot be made, or others decide what stands in it.
    """
    try:
        if not path.is_dir():
            path.mkdir(parents=True, exist_ok=True)
            path.chmod(mode)
    except OSError as error:
        message = f"the directory {path} cannot be made ({error.strerror}): make it, or choose another one"
        raise ConfigurationError(message) from error
    check_place(path)


class TermStore:
    """The highest term ever seen, by cluster and election, in the state directory."""

    def __init__(self, directory: Path, cluster: str) -> None:
        self._path = directory / TERMS_FILE
        self._slots = TwoSlots(self._path, durably=True)
        self._cluster = cluster
        self._all = self._read()

    def _read(self) -> dict[str, dict[str, int]]:
        try:
            terms = json.loads(self._slots.read())
            return {str(c): {str(e): _term(t) for e, t in es.items()} for c, es in terms.items()}
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, AttributeError, TypeError, RecursionError) as error:
            message = (
                f"{self._path} cannot be read ({error}): it keeps the highest terms, so put it back from a "
                "backup, or, if every instance still has its data, remove it"
            )
            raise ConfigurationError(message) from error

    def highest(self, election: str) -> int:
        """The highest term on disk for this election; 0 if none is."""
        return self._all.get(self._cluster, {}).get(election, 0)

    def save(self, election: str, term: int) -> None:
        """Return when this term, or a higher one, is durable.

        Raises:
            UnsavedTerm: the disk is full or read-only; what was saved before is still there.
        """
        if term <= self.highest(election):
            return
        terms = {cluster: dict(elections) for cluster, elections in self._all.items()}
        terms.setdefault(self._cluster, {})[election] = term
        try:
            self._slots.write(json.dumps(terms))
        except OSError as error:
            message = (
                f"{self._path} cannot be written ({error.strerror}), so this node claims no leadership: "
                "make room or make it writable"
            )
            raise UnsavedTerm(message) from error
        self._all = terms


def _term(value: object) -> int:
    if not isinstance(value, int) or not 0 <= value <= LARGEST_TERM:
        message = f"{value!r} is not a term"
        raise ValueError(message)
    return value


class HolderStore:
    """The file of holders in the runtime directory, whose lock the caller has."""

    def __init__(self, directory: Path, place: resume.Place, hooked: Iterable[str] = ()) -> None:
        """`hooked`: the elections that have hooks."""
        self.set_up = dict.fromkeys(hooked, 0)
        """The terms that hooks have set up and not taken down; 0 is none."""
        self._path = directory / HOLDERS_FILE
        self._slots = TwoSlots(self._path, durably=False)
        self._place = place
        self._holders: dict[str, tuple[Holder, ...]] = {}

    def load(self) -> dict[str, tuple[Holder, ...]]:
        """Return the holders that may be resumed, by election; a file from elsewhere is deleted unread.

        Raises:
            ConfigurationError: the file is there, and the system does not let this user read or delete it.
        """
        try:
            return self._load()
        except OSError as error:
            raise ConfigurationError(
                f"{self._path} cannot be read ({error.strerror}): it names what this node held; "
                "run the agent as the user that owns it, or remove it"
            ) from error

    def _load(self) -> dict[str, tuple[Holder, ...]]:
        try:
            text = self._slots.read()
        except FileNotFoundError:
            text = ""
        except UnicodeDecodeError:
            text = "not ours"
        self._holders = resume.resumable(text, self._place)
        self.set_up = resume.set_up(text, self._place, self.set_up)
        if text and not self._holders:
            self._path.unlink(missing_ok=True)
            if any(self.set_up.values()):
                self._write()
        return dict(self._holders)

    def save(self, election: str, holders: tuple[Holder, ...]) -> None:
        """Rewrite the file: this election has these holders from now on, or none.

        Raises:
            OSError: the file could not be rewritten; it says what it said before.
        """
        before, self._holders = self._holders, {**self._holders, election: holders}
        try:
            self._write()
        except OSError:
            self._holders = before
            raise

    def save_hooks(self, election: str, term: int) -> None:
        """Rewrite the file: hooks have set up this term, or none if it is 0.

        Raises:
            OSError: the file could not be rewritten.
        """
        self.set_up[election] = term
        self._write()

    def _write(self) -> None:
        self._slots.write(resume.write(self._place, self._holders, self.set_up))

    def move(self, directory: str) -> None:
        """Write the file again, since its directory is another one now.

        Raises:
            OSError: the file could not be written.
        """
        self._place = changed(self._place, directory=directory)
        self._write()


def boot_id() -> str:
    """Which boot of this machine it is; empty where the kernel does not tell, so that nothing is resumed."""
    return _first_line(Path("/proc/sys/kernel/random/boot_id"))


def machine_id() -> str:
    """Which machine this is."""
    return _first_line(Path("/etc/machine-id")) or os.uname().nodename


def directory_id(path: Path) -> str:
    """Which directory this is: a copy of it is another one."""
    status = path.stat()
    return f"{status.st_dev}:{status.st_ino}"


def _first_line(path: Path) -> str:
    try:
        return path.read_text().strip()
    except OSError:
        return ""


Written = Callable[[str, int, UnsavedTerm | None], None]
"""Called on the event loop with election, term, and what kept the term from being saved, if anything did."""

SEEN_WAITS_S = 0.2
"""How long a term that was only seen waits: at a hand-over all nodes see one, while the successor hurries."""


class TermWriter:
    """Saves terms one after the other, as they are asked for, and tells when each is durable."""

    def __init__(self, terms: TermStore, written: Written) -> None:
        self._terms = terms
        self._written = written
        self._seen: dict[str, int] = {}
        """Terms that no claim waits for, by election."""
        self._timer: asyncio.TimerHandle | None = None
        self._wanted: SimpleQueue[tuple[str, int] | None] = SimpleQueue()

    def start(self) -> None:
        """Begin to work; must be called on the event loop, as all the rest."""
        loop = asyncio.get_running_loop()
        start_deaf(threading.Thread(target=self._work, args=(loop,), name="terms", daemon=True))

    def save(self, election: str, term: int, *, at_once: bool) -> None:
        """Save this term, at once or in a moment, and tell afterwards."""
        if at_once:
            self._wanted.put((election, term))
            return
        self._seen[election] = term
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(SEEN_WAITS_S, self.hurry)

    def hurry(self) -> None:
        """Save now what waits for its moment."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for wanted in self._seen.items():
            self._wanted.put(wanted)
        self._seen.clear()

    def close(self) -> None:
        """Save nothing more than what was asked for, and wait for nothing."""
        self.hurry()
        self._wanted.put(None)

    def _work(self, loop: asyncio.AbstractEventLoop) -> None:
        while (wanted := self._wanted.get()) is not None:
            failure = None
            try:
                self._terms.save(*wanted)
            except UnsavedTerm as error:
                failure = error
            try:
                loop.call_soon_threadsafe(self._written, *wanted, failure)
            except RuntimeError:
                return  # the loop is closed: nobody waits for it any more


FILE = "pause.json"


@dataclass(frozen=True, slots=True)
class Pause:
    """Why, by whom, since when and until when, in wall-clock milliseconds; None: until it is resumed."""

    reason: str
    by: str
    since_ms: int
    until_ms: int | None

    @property
    def left_ms(self) -> int | None:
        """How much of it is left; None if it has no end of its own."""
        return None if self.until_ms is None else max(0, self.until_ms - clock.wall_ms())

    @property
    def is_over(self) -> bool:
        """Whether its time has come."""
        return self.left_ms == 0

    @property
    def sentence(self) -> str:
        """It in words, to stand behind `paused`."""
        until = "" if self.until_ms is None else f" until {clock.utc_iso(self.until_ms)}"
        return f"by {self.by}{until}" + (f": {self.reason}" if self.reason else "")

    def view(self) -> PauseView:
        """It as it is shown now."""
        return PauseView(self.reason, self.by, clock.utc_iso(self.since_ms), self.left_ms)


class PauseStore:
    """The file in the state directory, whose lock the caller has."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE

    def load(self) -> Pause | None:
        """The pause that a process before this one has kept; its time may be over.

        Raises:
            ConfigurationError: there is one that cannot be read.
        """
        try:
            values = json.loads(read_limited(self._path, MOST_KEPT_BYTES))
            until_ms = values["until_ms"]
            return Pause(
                str(values["reason"]),
                str(values["by"]),
                int(values["since_ms"]),
                None if until_ms is None else int(until_ms),
            )
        except FileNotFoundError:
            return None
        except (OSError, ValueError, KeyError, TypeError, RecursionError) as error:
            raise ConfigurationError(
                f"{self._path} cannot be read ({error}): it keeps this node from leading; remove it, and "
                "pause the node anew with `leader pause` if it is not to lead"
            ) from error

    def save(self, pause: Pause) -> None:
        """Keep it, durably.

        Raises:
            OSError: that failed; what was kept before still is.
        """
        replace(self._path, json.dumps(asdict(pause)), durably=True)

    def remove(self) -> None:
        """Keep none any more, durably.

        Raises:
            OSError: that failed.
        """
        remove_durably(self._path)
