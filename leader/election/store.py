"""Election state on disk: the highest terms (rule R9) and the holders that a restart may resume (R5).

Terms are in the state directory and are durable before they are used. Holders are in the runtime directory,
which a reboot empties. The protocol decides what they mean.

Terms are written on a separate thread, so that a hung disk blocks neither renewals nor shutdown. It is a
daemon thread, because the event loop's pool would keep the process from exiting.

A term that a claim needs is written at once, and one that was only observed a moment later. At a hand-over
every node sees the new term, and need not sync its disk just then. No range of terms is reserved in advance:
after a restart it would be ahead of the clocks, which alone keep terms growing once all servers have lost
their data.
"""

import asyncio
import contextlib
import json
import os
import threading
from collections.abc import Callable, Iterable
from dataclasses import replace as changed
from pathlib import Path
from queue import SimpleQueue

from leader.base.files import check_directory_owner, read_stripped
from leader.base.threads import start_with_signals_blocked
from leader.election.rules import resume
from leader.election.rules.calls import MAX_TERM, LeaseHolder
from leader.election.slot_file import DoubleBufferedFile
from leader.errors import ConfigurationError, TermPersistenceError, describe_error, is_disk_unwritable

TERMS_FILE = "terms.json"
HOLDERS_FILE = "holders.json"


def make_directory(path: Path, mode: int) -> None:
    """Create a directory with this mode, ignoring the umask. An existing one is left unchanged.

    Raises:
        ConfigurationError: the directory cannot be created, or other users control it.
    """
    try:
        if not path.is_dir():
            path.mkdir(parents=True, exist_ok=True)
            path.chmod(mode)
    except OSError as error:
        message = (
            f"the directory {path} cannot be created ({error.strerror}): create it, or choose another one"
        )
        raise ConfigurationError(message, is_temporary=is_disk_unwritable(error)) from error
    check_directory_owner(path)


class TermStore:
    """On-disk storage of the highest term (leadership number) seen in each cluster and election."""

    def __init__(self, directory: Path, cluster: str) -> None:
        self._path = directory / TERMS_FILE
        self._slots = DoubleBufferedFile(self._path, durably=True)
        self._cluster = cluster
        self._all = self._read()

    def _read(self) -> dict[str, dict[str, int]]:
        try:
            terms = json.loads(self._slots.read())
            return {str(c): {str(e): _validate_term(t) for e, t in es.items()} for c, es in terms.items()}
        except FileNotFoundError:
            return {}
        except (OSError, ValueError, AttributeError, TypeError, RecursionError) as error:
            # Starting from 0 instead could reuse a term if the servers have lost their data too (R9).
            message = (
                f"{self._path} cannot be read ({describe_error(error, self._path)}): it keeps the highest "
                "terms, so restore it from a backup, or, if every Redis server still has its data, remove it"
            )
            raise ConfigurationError(message) from error

    def highest(self, election: str) -> int:
        """Return the highest saved term of an election, or 0."""
        return self._all.get(self._cluster, {}).get(election, 0)

    def save(self, election: str, term: int) -> None:
        """Save the term durably, unless an equal or higher one is already saved.

        Raises:
            TermPersistenceError: the disk is full or read-only; earlier terms remain saved.
        """
        if term <= self.highest(election):
            # A deferred write may arrive after a higher term's, and must not lower the saved term (R9).
            return
        terms = {cluster: dict(elections) for cluster, elections in self._all.items()}
        terms.setdefault(self._cluster, {})[election] = term
        try:
            self._slots.write(json.dumps(terms))
        except OSError as error:
            message = (
                f"{self._path} cannot be written ({error.strerror}), so this node cannot become leader: "
                "free up space or make it writable"
            )
            raise TermPersistenceError(message) from error
        # Only after the write succeeded, or a retry would be skipped and reported as saved (R9).
        self._all = terms


def _validate_term(value: object) -> int:
    if not isinstance(value, int) or not 0 <= value <= MAX_TERM:
        message = f"{value!r} is not a term"
        raise ValueError(message)
    return value


class ResumableLeaseStore:
    """On-disk storage of the leases that this node holds, so that a restarted agent can keep leading.

    The caller must lock the file's directory.
    """

    def __init__(self, directory: Path, scope: resume.LeaseResumeScope, hooked: Iterable[str] = ()) -> None:
        """Set up the store in `directory`, without reading its file yet.

        `scope` identifies the boot, node and Redis servers for which the file is valid. `hooked` names the
        elections that run a command when the leadership is gained or lost.
        """
        self.hook_terms = dict.fromkeys(hooked, 0)
        """Per election, the term for which `on_gained` has run but `on_lost` has not, or 0."""
        self._path = directory / HOLDERS_FILE
        self._slots = DoubleBufferedFile(self._path, durably=False)
        self._scope = scope
        self._holders: dict[str, tuple[LeaseHolder, ...]] = {}

    def load(self) -> dict[str, tuple[LeaseHolder, ...]]:
        """Return the leases that this node held before the agent restarted, by election.

        A file written before a reboot, by another node or for other Redis servers is deleted.

        Raises:
            ConfigurationError: the file exists but cannot be read or deleted.
        """
        try:
            return self._load()
        except OSError as error:
            raise ConfigurationError(
                f"{self._path} cannot be read ({error.strerror}): it lists this node's leaderships; "
                "run the agent as the user that owns it, or remove it",
                is_temporary=is_disk_unwritable(error),
            ) from error

    def _load(self) -> dict[str, tuple[LeaseHolder, ...]]:
        try:
            text = self._slots.read()
        except FileNotFoundError:
            text = ""
        except UnicodeDecodeError:
            text = "not ours"
        self._holders = resume.resumable_holders(text, self._scope)
        self.hook_terms = resume.read_hook_terms(text, self._scope, self.hook_terms)
        if text and not self._holders:
            # Otherwise a later start with the old configuration could resume these stale holders (R5).
            self._path.unlink(missing_ok=True)
            if any(self.hook_terms.values()):
                # The leases are gone, but their `on_lost` hooks must still run, even after another crash.
                self._write()
        return dict(self._holders)

    def prepare(self) -> None:
        """Create the file after `load`, so that a takeover only has to overwrite it, which is faster."""
        with contextlib.suppress(OSError):  # `save` tries again, and its caller logs the error
            self._write()

    def save(self, election: str, holders: tuple[LeaseHolder, ...]) -> None:
        """Save the leases that a restarted agent may resume in an election, replacing earlier ones.

        Raises:
            OSError: the write failed; the file is unchanged.
        """
        before, self._holders = self._holders, {**self._holders, election: holders}
        try:
            self._write()
        except OSError:
            # The elector treats the write as failed, so a later write must not save these holders. It could
            # otherwise list a holder that is released without being erased first (R4).
            self._holders = before
            raise

    def save_hooks(self, election: str, term: int) -> None:
        """Save that the `on_lost` command still has to run for this leadership term.

        This lets a restarted agent match each `on_gained` with an `on_lost`. A `term` of 0 clears the entry.

        Raises:
            OSError: the file could not be rewritten.
        """
        self.hook_terms[election] = term
        self._write()

    def _write(self) -> None:
        self._slots.write(resume.encode_holder_file(self._scope, self._holders, self.hook_terms))

    def move(self, directory: str) -> None:
        """Save the leases again after their directory was recreated; `directory` is its new inode id.

        Raises:
            OSError: the file could not be written.
        """
        self._scope = changed(self._scope, directory=directory)
        self._write()


def boot_id() -> str:
    """Return the kernel's boot ID, or "" if it is unknown.

    Without a boot ID, a restarted agent cannot resume its leases.
    """
    return read_stripped(Path("/proc/sys/kernel/random/boot_id"))


def machine_id() -> str:
    """Return the machine id, falling back to the host name."""
    return read_stripped(Path("/etc/machine-id")) or os.uname().nodename


def directory_id(path: Path) -> str:
    """Return a directory's device and inode, which distinguish it from a copy."""
    status = path.stat()
    return f"{status.st_dev}:{status.st_ino}"


type TermWrittenCallback = Callable[[str, int, TermPersistenceError | None], None]
"""Called on the event loop with the election, the term, and the error if saving failed."""

DEFERRED_WRITE_DELAY_S = 0.2
"""The delay for saving observed terms: at a handover, the successor's write should go first."""


class BackgroundTermWriter:
    """A background thread that writes election terms to disk in order and reports each completed write."""

    def __init__(self, terms: TermStore, on_written: TermWrittenCallback) -> None:
        self._terms = terms
        self._on_written = on_written
        self._deferred: dict[str, int] = {}
        """Deferred terms that no claim is waiting for, by election."""
        self._timer: asyncio.TimerHandle | None = None
        self._queue: SimpleQueue[tuple[str, int] | None] = SimpleQueue()

    def start(self) -> None:
        """Start the writer thread. Call this and all other methods on the event loop."""
        loop = asyncio.get_running_loop()
        start_with_signals_blocked(
            threading.Thread(target=self._write_loop, args=(loop,), name="terms", daemon=True)
        )

    def save(self, election: str, term: int, *, immediately: bool) -> None:
        """Queue a term for writing, immediately or after a short delay."""
        if immediately:
            self._queue.put((election, term))
            return
        self._deferred[election] = term
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(DEFERRED_WRITE_DELAY_S, self.flush)

    def flush(self) -> None:
        """Pass all buffered election term numbers to the writer thread now, without the usual delay."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for item in self._deferred.items():
            self._queue.put(item)
        self._deferred.clear()

    def close(self) -> None:
        """Tell the writer thread to exit once it has saved all pending terms, and return immediately."""
        self.flush()
        self._queue.put(None)

    def _write_loop(self, loop: asyncio.AbstractEventLoop) -> None:
        while (item := self._queue.get()) is not None:
            failure = None
            try:
                self._terms.save(*item)
            except TermPersistenceError as error:
                failure = error
            try:
                loop.call_soon_threadsafe(self._on_written, *item, failure)
            except RuntimeError:
                return  # the loop is closed, so no caller needs the result
